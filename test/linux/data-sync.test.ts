import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { afterEach, beforeEach, it } from 'node:test';
import { copy } from '../../src/adapters/postgres/data/copy.js';
import { untilDropped } from '../../src/adapters/postgres/disk/places.js';
import { canSyncAtOnce, isSyncfsSafe } from '../../src/adapters/postgres/disk/sync.js';
import { startSync } from '../../src/adapters/postgres/process/start-sync.js';
import { MemberDisk, pg01 } from '../fakes/member-disk.js';
import { mayReplace } from '../support/permits.js';

const never = new AbortController().signal;
const { PATH = '' } = process.env;
let disk: MemberDisk;
/** It depends on this machine. */
let isSafe: boolean;
beforeEach(async () => {
  disk = new MemberDisk();
  isSafe = await canSyncAtOnce([disk.at('data')]);
  process.env['PATH'] = `${disk.at('bin')}:${PATH}`;
});
afterEach(async () => {
  process.env['PATH'] = PATH;
  await untilDropped(disk.options);
  disk.remove();
});

const run = (): Promise<void> => copy(disk.options, pg01, () => undefined, never, mayReplace);

it('syncfs is trusted only on local file systems, and if the kernel reports its errors', () => {
  const [ext4, btrfs, fuse, nfs] = [0xef53, 0x9123683e, 0x65735546, 0x6969];
  assert.ok(isSyncfsSafe('6.1.0-18-amd64', [ext4, btrfs]) && isSyncfsSafe('5.17-rc1', [ext4]));
  for (const kernel of ['5.14.0-427.el9', '4.19.0', '']) assert.ok(!isSyncfsSafe(kernel, [ext4]));
  for (const type of [fuse, nfs]) assert.ok(!isSyncfsSafe('6.12.0', [ext4, type]));
});

it('a copy is synced once, and the old data stays if that fails', async () => {
  disk.program('pg_basebackup', `echo "$*" >${disk.at('flags')}; touch "$2/PG_VERSION"`);
  disk.program('sync', 'echo "Input/output error" >&2; exit 1');
  await (isSafe ? assert.rejects(run(), /to its disks.*Input\/output error/) : run());
  assert.deepEqual(
    [readFileSync(disk.at('flags'), 'utf8').includes('--no-sync'), disk.hasTables],
    [isSafe, isSafe],
  );
});

it('the progress of a copy reaches its total when the sync begins, whatever the estimate was', async () => {
  const reports = ['5/9 kB (55%), 0/2', '9/9 kB (100%), 1/2', '10/12 kB (83%), 2/2'];
  const isSyncing: boolean[] = [];
  // Each report waits until the one before has been seen.
  const script = reports.map(
    (one, n) => `echo '${one} tablespaces' >&2; until [ -e ${disk.at(`seen${n + 1}`)} ]; do sleep 0.01; done`,
  );
  disk.program('pg_basebackup', [...script, 'touch "$2/PG_VERSION"'].join('\n'));
  await copy(
    disk.options,
    pg01,
    ({ copied, total }) => disk.put(`seen${isSyncing.push(copied === total)}`),
    never,
    mayReplace,
  );
  assert.deepEqual(isSyncing, [false, false, true]);
});

it('a copy does not wait for the deletion of the old data, but the next copy does', async () => {
  for (let n = 0; n < 500; n += 1) disk.put(`data/base/${n}`);
  await run();
  assert.ok(disk.has('data.pgcm-old') && disk.has('data/base/new'));
  disk.control(1);
  await run();
  await untilDropped(disk.options);
  assert.ok(!disk.has('data.pgcm-old') && disk.has('data/base/new'));
});

it("a start syncs whole file systems, unless one of the administrator's files chooses a method", async () => {
  disk.put('data/postgresql.conf', "#recovery_init_sync_method = fsync\ninclude_dir 'conf.d'\n");
  disk.put('data/conf.d/loop.conf', "include '../postgresql.conf'\ninclude_if_exists 'missing'\n");
  assert.deepEqual(await startSync(disk.options), isSafe ? { recovery_init_sync_method: 'syncfs' } : {});
  disk.put('data/conf.d/site.conf', 'recovery_init_sync_method = fsync\n');
  assert.deepEqual(await startSync(disk.options), {});
});
