import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, rmSync, statSync, symlinkSync, utimesSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, it } from 'node:test';
import { ForkingDiskProbe } from '../../src/adapters/postgres/checkup/disk-probe.js';

const data = mkdtempSync(join(tmpdir(), 'pgcm ä="$x\n'));
for (const name of ['pg_wal', 'pg_tblspc']) mkdirSync(join(data, name));
const probe = new ForkingDiskProbe({ data, state: data, etcd: join(data, 'missing') });
after(() => {
  probe.close();
  rmSync(data, { recursive: true });
});

it('lists each file system once, with a new tablespace', async () => {
  const main = { path: data, holds: ['data', 'wal', 'state'] };
  assert.deepEqual(await probe.volumes(), [main]);
  symlinkSync('/proc', join(data, 'pg_tblspc', '16384'));
  assert.deepEqual(await probe.volumes(), [main, { path: '/proc', holds: ['tablespace'] }]);
});

it('writes without leaving a file, and does not blame the disk for a missing folder', async () => {
  const wal = join(data, 'pg_wal');
  utimesSync(wal, 0, 0);
  assert.ok(Number(await probe.write(wal)) > 0);
  assert.ok(statSync(wal).mtimeMs > 0);
  assert.deepEqual(readdirSync(wal), []);
  assert.equal(await probe.write(join(data, 'missing')), 'untried');
});

it('calls that hang block neither another disk nor the threads of this process', async () => {
  // Opening a named pipe hangs until it has a writer.
  const pipes = [1, 2, 3, 4, 5, 6].map((number) => join(data, `pipe${number}`));
  execFileSync('mkfifo', pipes);
  const hanging = pipes.map((pipe) => probe.write(pipe));
  const first = await Promise.race([...hanging, probe.write(data).then(() => 'the healthy disk')]);
  await Promise.all([...pipes.map((pipe) => writeFile(pipe, '')), ...hanging]);
  assert.equal(first, 'the healthy disk');
});
