import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { afterEach, beforeEach, it } from 'node:test';
import { copy } from '../../src/adapters/postgres/data/copy.js';
import { exchangeData } from '../../src/adapters/postgres/disk/exchange.js';
import { returnFiles, shelterFiles } from '../../src/adapters/postgres/disk/own-files.js';
import { untilDropped } from '../../src/adapters/postgres/disk/places.js';
import { MemberDisk, pg01 } from '../fakes/member-disk.js';
import { mayReplace } from '../support/permits.js';

const never = new AbortController().signal;
const LARGE = 'own'.repeat(1_000_000);
const FILES = {
  'shop.dump': LARGE,
  'dumps/monday/3001.dat': LARGE,
  'export.csv': 'own',
  'feeds/a.csv': 'own',
};

let disk: MemberDisk;
beforeEach(() => {
  disk = new MemberDisk();
  for (const [path, content] of Object.entries(FILES)) disk.put(`data/${path}`, content);
});
afterEach(() => untilDropped(disk.options).then(() => disk.remove()));

const run = (discards = false): Promise<void> =>
  copy(disk.options, pg01, () => undefined, never, mayReplace, discards);

const read = (path: string): string | undefined =>
  disk.has(`data/${path}`) ? readFileSync(disk.at(`data/${path}`), 'utf8') : undefined;

function assertKept(): void {
  const lost = Object.entries(FILES).filter(([path, content]) => read(path) !== content);
  assert.deepEqual(
    lost.map(([path]) => path),
    [],
  );
  assert.ok(!disk.has('data.pgcm-files'));
}

for (const discards of [false, true])
  it(`a copy keeps dumps and exports${discards ? ', despite --discard-data' : ''}`, async () => {
    disk.program('pg_basebackup', 'cd "$2"; mkdir base; touch PG_VERSION; printf source >shop.dump');
    await run(discards);
    assertKept();
    assert.deepEqual([read('shop.dump.1'), read('base/table')], [undefined, undefined]);
  });

it('they outlast a failed copy that has given up the old data', async () => {
  disk.program('pg_basebackup', 'exit 1');
  await assert.rejects(run(true));
  disk.program('pg_basebackup', 'cd "$2"; mkdir base; touch PG_VERSION');
  await run();
  assertKept();
});

it('a restore does not leave them with the old data, which --discard deletes', async () => {
  disk.put('data.pgcm-restore/PG_VERSION');
  await exchangeData(disk.options, {
    aside: disk.at('data.pgcm-kept-a'),
    next: disk.at('data.pgcm-restore'),
  });
  assertKept();
});

it("after an interrupted rewind, a file of the source does not replace the member's", async () => {
  await shelterFiles(disk.options);
  disk.put('data/export.csv', 'source');
  await run();
  assertKept();
});

it('outside of a repair, their return overwrites nothing', async () => {
  await shelterFiles(disk.options);
  disk.put('data/export.csv', 'newer');
  await returnFiles(disk.options, 'keep-both');
  assert.deepEqual([read('export.csv'), read('export.csv.1')], ['newer', 'own']);
});
