import { after, before, describe, it } from 'node:test';
import { eventually } from '../support/eventually.js';
import { NativeCluster } from './native-cluster.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

describe('a member that was down for longer than its replication slot lasts', () => {
  let cluster: NativeCluster;
  before(async () => {
    cluster = await NativeCluster.start(2);
  });
  after(() => cluster.remove());

  async function comesBack(): Promise<void> {
    const [primary, standby] = [cluster.member('pg01'), cluster.member('pg02')];
    await standby.crash();
    await primary.ask('CREATE TABLE IF NOT EXISTS t (n int)');
    const needed = String(await primary.ask('SELECT pg_walfile_name(restart_lsn) FROM pg_replication_slots'));
    for (const name of ['max_slot_wal_keep_size', 'wal_keep_size'])
      await primary.ask(`ALTER SYSTEM SET ${name} = 0`);
    await primary.ask('SELECT pg_reload_conf()');
    const isGone = async (): Promise<boolean> => {
      for (const sql of ['INSERT INTO t VALUES (1)', 'SELECT pg_switch_wal()', 'CHECKPOINT'])
        await primary.ask(sql);
      return (await primary.ask(`SELECT count(*)::int FROM pg_ls_waldir() WHERE name = '${needed}'`)) === 0;
    };
    await eventually(isGone, { limit: 60_000, what: 'the primary has removed the WAL of the slot' });
    await primary.ask('ALTER SYSTEM RESET max_slot_wal_keep_size');
    await primary.ask('SELECT pg_reload_conf()');

    const count = 'SELECT count(*)::int FROM t';
    const rows = await primary.ask(count);
    standby.start();
    const hasAll = async (): Promise<boolean> => (await standby.ask(count).catch(() => 0)) === rows;
    await eventually(hasAll, { limit: 180_000, every: 500 });
    await cluster.isComplete();
  }

  it('comes back by itself', comesBack);

  it('comes back by itself if it has a restore_command, but the archive lacks the WAL', async () => {
    await cluster.member('pg02').ask(`ALTER SYSTEM SET restore_command = 'false'`);
    await comesBack();
  });
});
