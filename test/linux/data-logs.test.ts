import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { afterEach, beforeEach, it } from 'node:test';
import { copy } from '../../src/adapters/postgres/data/copy.js';
import { returnLogs, shelterLogs } from '../../src/adapters/postgres/disk/own-logs.js';
import { untilDropped } from '../../src/adapters/postgres/disk/places.js';
import { MemberDisk, pg01 } from '../fakes/member-disk.js';
import { mayReplace } from '../support/permits.js';

const never = new AbortController().signal;
let disk: MemberDisk;
beforeEach(() => void (disk = new MemberDisk()));
afterEach(() => untilDropped(disk.options).then(() => disk.remove()));

const run = (discards = false): Promise<void> =>
  copy(disk.options, pg01, () => undefined, never, mayReplace, discards);

/** The first file is the one that the source's collector uses. */
function sourceHas(...paths: readonly string[]): void {
  const files = paths.map((path) => `mkdir -p "$(dirname ${path})"; printf source >${path}`);
  const current = `echo 'stderr ${paths[0] ?? ''}' >current_logfiles`;
  disk.program('pg_basebackup', ['cd "$2"; mkdir base; touch PG_VERSION', ...files, current].join('\n'));
}

const contentOf = (...paths: readonly string[]): readonly (string | undefined)[] =>
  paths.map((path) => (disk.has(`data/${path}`) ? readFileSync(disk.at(`data/${path}`), 'utf8') : undefined));

for (const folder of ['log', 'audit/server', '.'])
  for (const discards of [false, true])
    it(`a copy keeps the logs in "${folder}", and brings no others${discards ? ', despite --discard-data' : ''}`, async () => {
      const [same, own, foreign] = [`${folder}/mon.log`, `${folder}/sun.csv`, `${folder}/tue.json`];
      for (const path of [same, own]) disk.put(`data/${path}`, 'own');
      disk.put('data/current_logfiles', `stderr ${same}\n`);
      sourceHas(same, foreign, 'feeds/prices.csv');
      await run(discards);
      assert.deepEqual(contentOf(same, own, foreign, 'feeds/prices.csv'), [
        'own',
        'own',
        undefined,
        'source',
      ]);
      assert.deepEqual([disk.has('data.pgcm-logs'), disk.has('data/postgresql.conf')], [false, true]);
    });

it('a new member gets no logs, but keeps configuration that lies among them', async () => {
  disk.remove('data');
  sourceHas('site/mon.log', 'site/server.key', 'log/old.log', 'startup.log');
  await run();
  assert.deepEqual(
    [readdirSync(disk.at('data/site')), readdirSync(disk.at('data/log'))],
    [['server.key'], []],
  );
  assert.ok(!disk.has('data/startup.log'));
});

it('the logs outlast a failed copy that has given up the old data', async () => {
  disk.put('data/log/mon.log', 'own');
  disk.program('pg_basebackup', 'exit 1');
  await assert.rejects(run(true));
  sourceHas('log/mon.log');
  await run();
  assert.deepEqual(contentOf('log/mon.log'), ['own']);
});

it("after an interrupted rewind, the source's logs are not taken for the member's", async () => {
  disk.put('data/log/mon.log', 'own');
  await shelterLogs(disk.options, 'rewind');
  for (const name of ['mon', 'tue']) disk.put(`data/log/${name}.log`, 'source');
  sourceHas('log/wed.log');
  await run();
  assert.deepEqual(contentOf('log/mon.log', 'log/tue.log', 'log/wed.log'), ['own', undefined, undefined]);
});

it('logs outside the data directory are not touched, also behind a link', async () => {
  for (const path of ['linked/mon.log', 'outside/mon.log']) disk.put(path);
  disk.link('data/log', 'linked');
  disk.put(
    'data/current_logfiles',
    `stderr log/mon.log\ncsvlog ${disk.at('outside/mon.log')}\njsonlog base/x\n`,
  );
  await shelterLogs(disk.options, 'rewind');
  assert.deepEqual(readdirSync(disk.at('data.pgcm-logs/files')), []);
  await returnLogs(disk.options);
  assert.ok(disk.has('linked/mon.log') && disk.has('outside/mon.log') && disk.hasTables);
});
