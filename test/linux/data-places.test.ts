import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, rm, writeFile } from 'node:fs/promises';
import { basename } from 'node:path';
import { afterEach, beforeEach, it } from 'node:test';
import { replaceData } from '../../src/adapters/postgres/data/replace-data.js';
import {
  dropData,
  dropOtherPlaces,
  dropRetired,
  expectFolder,
  placeFor,
  moveWalOut,
  retire,
} from '../../src/adapters/postgres/disk/places.js';
import { unfinishedWork } from '../../src/adapters/postgres/data/state-files.js';
import { mayCreateData } from '../../src/domain/permits/old-data.js';
import { MemberDisk } from '../fakes/member-disk.js';
import { recordSyncs } from '../support/syncs.js';
import { mayReplace } from '../support/permits.js';
import { DATA_DIRECTORY_VARIABLE, findProcesses } from '../../src/adapters/postgres/process/processes.js';

export const needsRealTime = 'scripts stand in for the programs of PostgreSQL';

const never = new AbortController().signal;
let disk: MemberDisk;
beforeEach(() => void (disk = new MemberDisk()));
afterEach(() => disk.remove());

const place = (data: string, part = 'pg_tblspc/9'): Promise<string> =>
  placeFor(disk.options, disk.at(data), part, disk.at('fast'));

it('a place is never one that exists, or that other data has', async () => {
  disk.put('fast/pgcm-1/table');
  assert.deepEqual([await place('a'), await place('a')], [disk.at('fast/pgcm-2'), disk.at('fast/pgcm-2')]);
  disk.remove('fast/pgcm-2');
  assert.equal(await place('b'), disk.at('fast/pgcm-3'));
  await assert.rejects(expectFolder(disk.options, disk.at('c'), 'x', disk.at('fast/pgcm-1')), /in the way/);
});

for (const owner of ['data', 'data.pgcm-kept-a', 'data.pgcm-v14-6'])
  it(`a place that ${owner} has taken over stays`, async () => {
    for (const drop of [dropOtherPlaces, dropData]) {
      const [taken, free] = [basename(await place('side')), basename(await place('side', 'pg_wal'))];
      disk.link(`${owner}/pg_tblspc/${taken}`, `fast/${taken}`);
      await drop(disk.options, disk.at('side'), []);
      assert.deepEqual([disk.has(`fast/${taken}`), disk.has(`fast/${free}`)], [true, false]);
      assert.notEqual(basename(await place('side')), taken);
    }
  });

it('live data is not deleted, neither by its name nor through a link', async () => {
  disk.put('side/PG_VERSION', '15');
  disk.link('side/global', 'data/global');
  disk.link('side/pg_tblspc/9', 'fast');
  disk.put('other/PG_15_1/table');
  disk.put('foreign/PG_VERSION', '15');
  disk.link('foreign/pg_tblspc/9', 'other');
  disk.link('link', 'foreign');
  for (const name of ['side', 'data', 'link']) await dropRetired(disk.options, disk.at(name));
  assert.ok(
    disk.hasTables &&
      disk.has('data/global/pg_control') &&
      disk.has('other/PG_15_1/table') &&
      !disk.has('side'),
  );
});

it('old data takes only its own files with it', async () => {
  disk.put('side/PG_VERSION', '15\n');
  const [own, others] = [
    ['slow/PG_15_1/table', 'wal/00000001', 'fast/pgcm-7'],
    ['slow/PG_14_1/table', 'slow/20260101', 'wal/PG_15_1', 'wal/dump'],
  ];
  for (const path of [...own, ...others]) disk.put(`${path}/file`);
  disk.link('side/pg_tblspc/7', 'fast/pgcm-7');
  disk.link('side/pg_tblspc/8', 'slow');
  disk.link('side/pg_wal', 'wal');
  await dropRetired(disk.options, disk.at('side'));
  assert.deepEqual(
    [...own, ...others, 'slow/pgcm-1'].filter((path) => disk.has(path)),
    others,
  );
});

it('nothing is deleted in the middle of an exchange', async () => {
  for (const path of ['side/table', 'state/exchange.json']) disk.put(path);
  await assert.rejects(dropData(disk.options, disk.at('side')), { code: 'conflict' });
  assert.ok(disk.has('side/table'));
});

it('an exchange that a crash has interrupted is finished before a new copy begins', async () => {
  disk.put('data.pgcm-new/base/new');
  disk.put(
    'state/exchange.json',
    JSON.stringify({ aside: disk.at('data.pgcm-old'), next: disk.at('data.pgcm-new') }),
  );
  await assert.rejects(
    replaceData(disk.options, mayReplace, () => Promise.reject(new Error('failed')), never),
    /failed/,
  );
  assert.ok(disk.has('data/base/new'));
});

it('the data of a running server is not replaced', async (test) => {
  disk.program('postgres', 'echo; read line');
  const server = spawn(disk.at('bin/postgres'), { cwd: disk.at('data') });
  test.after(() => server.kill());
  await once(server.stdout, 'data');
  disk.put('data/postmaster.pid', `${server.pid}\n${disk.at('data')}\n`);
  await assert.rejects(
    replaceData(disk.options, mayReplace, () => Promise.resolve(), never),
    /still runs/,
  );
  assert.ok(disk.hasTables);
});

it('WAL moves to its own disk with its content', async () => {
  disk.put('side/pg_wal/segment');
  await moveWalOut(disk.at('side'), await place('side', 'pg_wal'), never);
  assert.ok(disk.has('side/pg_wal/segment') && disk.has('fast/pgcm-1/segment'));
});

it('WAL stays where it is if its new disk cannot flush it', async (test) => {
  const path = process.env['PATH'];
  test.after(() => void (process.env['PATH'] = path));
  process.env['PATH'] = `${disk.at('bin')}:${path}`;
  disk.program('sync', 'echo "cannot flush $2" >&2; exit 1');
  disk.put('side/pg_wal/segment');
  await assert.rejects(
    moveWalOut(disk.at('side'), await place('side', 'pg_wal'), never),
    /cannot flush .*pgcm-1/,
  );
  disk.remove('fast');
  assert.ok(disk.has('side/pg_wal/segment'));
});

it('kept tables survive a power loss: their place, its note, the move and the link are flushed in turn', async (test) => {
  const synced = await recordSyncs(test);
  await retire(disk.options, disk.at('data'), []);
  assert.deepEqual(synced, ['fast', 'data', 'places', 'pgcm-1', 'fast', 'pg_tblspc']);
  assert.ok(disk.hasTables);
});

it('a deletion that fails leaves nothing that looks like complete data', async () => {
  disk.control(1, 'side');
  disk.link('loop', 'loop');
  disk.link('state/places/side/9', 'loop/pgcm-1');
  await assert.rejects(dropData(disk.options, disk.at('side')), { code: 'ELOOP' });
  assert.deepEqual([disk.has('side/global'), disk.has('side/global/pg_control')], [true, false]);
});

it('no data goes under the mount point of a missing volume', async () => {
  const { stateDirectory } = disk.options;
  const copy = (data: string): Promise<void> =>
    replaceData(
      { ...disk.options, dataDirectory: disk.at(data) },
      mayReplace,
      () => Promise.reject(new Error('begun')),
      never,
    );
  await mkdir(stateDirectory, { recursive: true });
  await writeFile(`${stateDirectory}/volume`, `${disk.at('volume')}\n`);
  await assert.rejects(copy('volume/data'), /volume is not mounted/);
  assert.equal(disk.has('volume'), false);
  await assert.rejects(copy('moved/data'), /begun/);
  disk.put('volume/data/PG_VERSION');
  await assert.rejects(copy('volume/data'), /begun/);
});

it('data that cannot be moved as a whole is not replaced', async () => {
  disk.put('data/inner/PG_15_1/table');
  disk.link('data/pg_tblspc/8', 'data/inner');
  await assert.rejects(
    replaceData(disk.options, mayReplace, () => assert.fail('the copy has begun'), never),
    /Move that directory out of the data directory/,
  );
  assert.ok(disk.hasTables);
});

for (const permit of [mayReplace, mayCreateData(true, undefined) ?? assert.fail()])
  it(`an interrupted exchange counts as a first attempt only in a new cluster: ${permit.act}`, async () => {
    const isNew = permit !== mayReplace;
    if (isNew) disk.remove('data');
    const fill = (folder: string) => rm(folder, { recursive: true });
    await assert.rejects(replaceData(disk.options, permit, fill, never), { code: 'ENOENT' });
    assert.equal((await unfinishedWork(disk.options)) === 'create', isNew);
  });

it('a program that an earlier pgcm has left at work on the data is ended first', async (test) => {
  disk.program('pg_rewind', 'echo; read line');
  const left = spawn(disk.at('bin/pg_rewind'), { env: { [DATA_DIRECTORY_VARIABLE]: disk.at('data') } });
  test.after(() => left.kill());
  await once(left.stdout, 'data');
  await replaceData(
    disk.options,
    mayReplace,
    async () => assert.deepEqual(await findProcesses(disk.at('data')), []),
    never,
  );
});
