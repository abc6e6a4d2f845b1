import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { DEPARTURE } from '../../src/adapters/pgbackrest/heartbeats.js';
import { eventually } from '../support/eventually.js';
import { BackedUp, ROWS } from './native-backed-up.js';
import { NativeCluster } from './native-cluster.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

describe('a restore to latest', () => {
  let site: BackedUp;
  let archived: unknown;
  before(async () => {
    site = await BackedUp.start();
    mkdirSync(site.repository);
    await site.pgcm(0, 'backup', 'setup', site.repository, '--verify-every', '0');
    await site.until('there is a backup', ({ backups }) => backups.length > 0);
  });
  after(() => {
    execFileSync('chmod', ['-R', 'u+w', site.folder]);
    return site.remove();
  });

  const chmodArchive = (mode: string): unknown =>
    execFileSync('chmod', ['-R', mode, join(site.repository, 'archive')]);

  it('on a new host is refused after the cluster has left the repository', async (t) => {
    const [kit, other] = [join(site.folder, 'kit.json'), join(site.folder, 'other')];
    writeFileSync(kit, await site.pgcm(0, 'backup', 'kit'));
    const fresh = await NativeCluster.prepare();
    t.after(() => fresh.remove());
    const first = fresh.add();
    const hasLeft = (): boolean => existsSync(join(site.repository, DEPARTURE));
    mkdirSync(other);
    for (const leave of [['setup', other], ['off']]) {
      await site.pgcm(0, 'backup', ...leave);
      await eventually(hasLeft, { limit: 60_000 });
      // Recent WAL would be reason enough.
      execFileSync('find', [site.repository, '-exec', 'touch', '-c', '-d', 'yesterday', '{}', '+']);
      const { status, stderr } = await first.pgcm('create', '--from-backup', kit);
      assert.equal(status, 3, stderr);
      assert.match(stderr, /turned off its backups to this repository/);
      await site.pgcm(0, 'backup', 'setup', site.repository);
      await eventually(() => !hasLeft(), { limit: 60_000 });
    }
    await site.pgcm(0, 'backup', 'now');
  });

  it('waits for an archiver that sleeps after its failures', async () => {
    chmodArchive('a-w');
    await site.mark();
    const repaired = delay(35_000).then(() => chmodArchive('u+w'));
    const [restored] = await Promise.all([site.askCopy('latest'), repaired]);
    archived = await site.sql(ROWS);
    assert.equal(restored, archived);
  });

  it('is refused without a primary, until the loss is accepted', async () => {
    chmodArchive('a-w');
    await site.mark();
    for (const member of site.cluster.members) await member.crash();
    const restore = ['restore', '--to', 'latest'];
    await eventually(
      async () =>
        !(await site.cluster.etcd.etcdctl(['get', '--prefix', '/pgcm/'])).match(/"primary_of":[1-9]/),
      { limit: 60_000, every: 500 },
    );
    const folder = join(site.folder, 'refused');
    for (const more of [['--into', folder], ['--yes'], ['--yes', '--force']])
      assert.match(await site.pgcm(3, ...restore, ...more), /has no primary.*add --accept-loss/);
    assert.ok(!existsSync(folder));
    assert.equal(await site.askCopy('latest', ROWS, '--accept-loss'), archived);
  });
});
