import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { eventually } from '../support/eventually.js';
import { BackedUp, ROWS } from './native-backed-up.js';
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
