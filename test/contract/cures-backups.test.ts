import assert from 'node:assert/strict';
import { chmodSync, readdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, beforeEach, describe, it, type TestContext } from 'node:test';
import { cures, type AdviceSite } from '../support/advice.js';
import { Receiver } from '../support/receiver.js';
import { onCluster } from './advice-sites.js';
import { BackedUp, ROWS } from './native-backed-up.js';
import { operatedCluster, type OperatedCluster } from './native-operated.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

describe('the advice about backups and bad pages', () => {
  let hosts: BackedUp;
  let site: AdviceSite;
  before(async () => {
    hosts = await BackedUp.start();
    site = onCluster(hosts.cluster);
    await hosts.sql('CREATE TABLE t AS SELECT generate_series(1, 1000) AS n');
    // Otherwise autovacuum sets hint bits at some time, and a checkpoint writes the good page over a bad one.
    await hosts.sql('VACUUM (FREEZE, ANALYZE) t');
    await hosts.pgcm(0, 'backup', 'setup', hosts.repository, '--verify-every', '0');
    await hosts.pgcm(0, 'backup', 'wait');
  });
  after(() => hosts.remove());
  let isLost = false;
  beforeEach(() => isLost || hosts.cluster.isComplete());

  const restores = async (): Promise<void> =>
    assert.equal(await hosts.askCopy('latest'), await hosts.sql(ROWS));

  it(
    'a kit that is only on the hosts',
    cures('kit-not-stored', () => Promise.resolve({ site })),
  );

  it(
    'a cluster that is not live yet',
    cures('steps-before-going-live', async (t: TestContext) => {
      const receiver = new Receiver();
      const url = await receiver.start();
      t.after(() => receiver.stop());
      const byHand = async (): Promise<void> => {
        const primary = await hosts.cluster.primary();
        await primary.crash();
        await hosts.cluster.primary(primary);
        primary.start();
        await hosts.cluster.isComplete();
      };
      return { site, byHand, fill: { URL: url }, check: () => hosts.pgcm(0, 'notify', 'off') };
    }),
  );

  it(
    'a backup that could not be written',
    cures('last-backup-failed', async () => {
      const folder = join(hosts.repository, 'backup/pgcm');
      chmodSync(folder, 0o500);
      await hosts.pgcm(5, 'backup', 'now');
      return { site, byHand: () => chmodSync(folder, 0o700) };
    }),
  );

  it(
    'a repository that is not mounted',
    cures('backup-repository-fails', async () => {
      await hosts.mark();
      const away = join(hosts.folder, 'away');
      renameSync(hosts.repository, away);
      await hosts.pgcm(5, 'backup', 'now');
      return { site, byHand: () => renameSync(away, hosts.repository), check: restores };
    }),
  );

  it(
    'a verification that could not read the backup',
    cures('last-verification-failed', async () => {
      const { label } = (await hosts.state())?.backups.at(-1) ?? assert.fail();
      const folder = join(hosts.repository, 'backup/pgcm', label);
      const files = readdirSync(folder).map((name) => join(folder, name));
      for (const file of files) chmodSync(file, 0);
      await hosts.pgcm(5, 'backup', 'verify');
      return { site, byHand: () => files.forEach((file) => chmodSync(file, 0o700)) };
    }),
  );

  it(
    'a bad page on the primary',
    cures('member-has-bad-page', async () => {
      await hosts.sql('CHECKPOINT');
      const primary = await hosts.cluster.primary();
      const file = join(primary.data, String(await hosts.sql(`SELECT pg_relation_filepath('t')`)));
      writeFileSync(file, readFileSync(file).fill(0x55, 4_096, 4_608));
      // PostgreSQL has the good page in its buffers, so only a copy of the files meets the bad one.
      assert.notEqual((await primary.pgcm('rebuild', 'pg03')).status, 0);
      await hosts.cluster.isComplete();
      const check = async (): Promise<void> => {
        for (const member of hosts.cluster.members)
          assert.equal(await member.ask('SELECT sum(n)::int FROM t'), 500_500);
      };
      return { site, check };
    }),
  );

  it(
    'a backup that has copied a bad page',
    cures('backup-has-bad-page', async () => {
      await hosts.sql('CHECKPOINT');
      const file = join(
        (await hosts.cluster.primary()).data,
        String(await hosts.sql(`SELECT pg_relation_filepath('t')`)),
      );
      const good = readFileSync(file);
      writeFileSync(file, Buffer.from(good).fill(0x55, 4_096, 4_608));
      await hosts.pgcm(0, 'backup', 'now', '--full');
      const check = async (): Promise<void> =>
        assert.equal(await hosts.askCopy('latest', 'SELECT sum(n)::int FROM t'), 500_500);
      return { site, byHand: () => writeFileSync(file, good), check };
    }),
  );

  it(
    'what a restore keeps',
    cures(['data-kept-from-restore', 'expiry-held-after-restore'], async () => {
      await hosts.pgcm(0, 'restore', '--to', (await hosts.mark()).time, '--yes');
      return { site };
    }),
  );

  describe('in a new cluster from these backups', () => {
    let restored: OperatedCluster;
    before(async () => {
      const kit = join(hosts.folder, 'kit.json');
      await hosts.pgcm(0, 'backup', 'now');
      writeFileSync(kit, (await hosts.cluster.member('pg01').pgcm('backup', 'kit')).stdout);
      isLost = true;
      await Promise.all(hosts.cluster.members.map((member) => member.crash()));
      restored = await operatedCluster('', undefined, {
        members: 2,
        creation: ['--from-backup', kit, '--force'],
      });
    });
    after(() => restored.remove());

    it(
      'a retention that is not confirmed',
      cures('expiry-held-by-kit', async () => {
        assert.equal((await restored.cluster.member('pg01').pgcm('backup', 'wait')).status, 0);
        return { site: onCluster(restored.cluster) };
      }),
    );

    it(
      'notifications that are off',
      cures('notify-off-since-restore', async (t: TestContext) => {
        const receiver = new Receiver();
        t.after(() => receiver.stop());
        return { site: onCluster(restored.cluster), take: [0], fill: { URL: await receiver.start() } };
      }),
    );
  });
});
