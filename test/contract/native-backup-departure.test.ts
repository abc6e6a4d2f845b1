import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import { DEPARTURE } from '../../src/adapters/pgbackrest/heartbeats.js';
import { eventually } from '../support/eventually.js';
import { NativeCluster } from './native-cluster.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

it('no new cluster is made from a repository while its cluster has moved its backups, or turned them off', async (t) => {
  const folder = mkdtempSync('/tmp/pgcm-departure-');
  const [kit, first, second] = [join(folder, 'kit.json'), join(folder, 'first'), join(folder, 'second')];
  const [old, fresh] = [await NativeCluster.prepare(), await NativeCluster.prepare()];
  t.after(async () => {
    await Promise.all([old.remove(), fresh.remove()]);
    rmSync(folder, { recursive: true });
  });
  const [primary, newcomer] = [old.add(), fresh.add()];
  const pgcm = async (...args: string[]): Promise<string> => {
    const { status, stdout, stderr } = await primary.pgcm(...args);
    assert.equal(status, 0, stdout + stderr);
    return stdout;
  };
  const hasLeft = (): boolean => existsSync(join(first, DEPARTURE));
  async function requireRefusal(): Promise<void> {
    await eventually(hasLeft, { limit: 60_000 });
    // Recent WAL would be reason enough.
    execFileSync('find', [first, '-exec', 'touch', '-c', '-d', 'yesterday', '{}', '+']);
    const { status, stderr } = await newcomer.pgcm('create', '--from-backup', kit);
    assert.equal(status, 3, stderr);
    assert.match(stderr, /turned off its backups to this repository/);
  }

  for (const repository of [first, second]) mkdirSync(repository);
  await pgcm('create');
  primary.start();
  await old.primary();
  await pgcm('backup', 'setup', first, '--verify-every', '0');
  await pgcm('backup', 'now');
  writeFileSync(kit, await pgcm('backup', 'kit'));

  await pgcm('backup', 'off');
  await requireRefusal();
  await pgcm('backup', 'setup');
  await eventually(() => !hasLeft(), { limit: 60_000 });
  await pgcm('backup', 'setup', second);
  await requireRefusal();
});
