import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, it } from 'node:test';
import { NativeCluster } from './native-cluster.js';
import type { NativeMember } from './native-member.js';
import { manySavepoints, powerCut, roles, until } from './native-mistakes.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

describe('members that accept no connections, because a transaction with many savepoints was open', () => {
  let cluster: NativeCluster;
  afterEach(() => cluster.remove());

  async function begin(count: number) {
    cluster = await NativeCluster.start(count);
    const found = await roles(cluster);
    await found.primary.ask('CREATE TABLE t (n int)');
    await manySavepoints(cluster, found.primary);
    await found.primary.ask('INSERT INTO t VALUES (1)');
    return found;
  }
  const allHave = (count: number, members: readonly NativeMember[]) =>
    until(cluster, `every member has ${count} rows`, async () => {
      const counts = await Promise.all(members.map((one) => one.ask('SELECT count(*)::int FROM t')));
      return counts.every((one) => one === count);
    });

  it('after a power cut, one of them is promoted, and the others follow it', async () => {
    await begin(3);
    await powerCut(cluster);
    for (const member of cluster.members) member.start();
    await (await cluster.primary()).ask('INSERT INTO t VALUES (2)');
    await allHave(2, cluster.members);
  });

  // A standby that has restarted cannot prove that it never had the row.
  for (const hasRestarted of [false, true])
    it(`a standby that has WAL from beyond the fork is repaired ${hasRestarted ? 'with consent' : 'unasked'}`, async () => {
      const { primary, standby, third } = await begin(3);
      await until(cluster, 'the standby has proved that its WAL is complete', () =>
        Promise.resolve(existsSync(join(standby.state, 'proven-run'))),
      );
      // With pgcm stopped, nobody replaces the lost standby. So only the third member gets the next row.
      await Promise.all(cluster.members.map((member) => member.stop('SIGKILL')));
      if (hasRestarted) await standby.crash();
      else {
        await standby.ask("ALTER SYSTEM SET primary_conninfo = ''");
        await standby.ask('SELECT pg_reload_conf()');
        await until(cluster, 'the stream has ended', async () => !(await standby.streams()));
      }
      const client = primary.client();
      await client.connect();
      await client.query('SET synchronous_commit = local; INSERT INTO t VALUES (-1)');
      await allHave(2, [third]);
      await Promise.all([primary.crash(), third.crash()]);
      standby.start();
      await (await cluster.primary()).ask('INSERT INTO t SELECT generate_series(2, 3)');
      primary.start();
      third.start();
      for (const member of hasRestarted ? [primary, third] : []) {
        await member.logs(/has 1 commit that the cluster lacks/);
        assert.equal((await member.pgcm('recover-data', 'give-up')).status, 0);
      }
      await allHave(3, cluster.members);
      assert.equal(await third.ask('SELECT min(n) FROM t'), 1);
    });
});
