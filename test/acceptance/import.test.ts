import assert from 'node:assert/strict';
import { it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { AS_POSTGRES, DIRECT, InstalledImport, PSQL } from '../../bench/import/site.js';
import { statements, upgradeCases } from '../../bench/upgrade.js';
import { eventually } from '../support/eventually.js';
import { untilWell } from './installed-cluster.js';
import { bootReadmeCluster } from './readme-disks.js';

/** The copy of `slow` waits while the cluster has the role `waiting`. */
const SLOW = `create function passes() returns bool language plpgsql as $$ begin
    while exists (select from pg_roles where rolname = 'waiting') loop perform pg_sleep(0.1); end loop; return true; end $$;
  create table slow (id int primary key check (passes()), pad text); insert into slow select generate_series(1, 400), repeat('x', 100000);`;

const WRITE = `until [ -e /run/stop ]; do echo 'insert into t3 default values; insert into t4 default values;'; sleep 0.02; done | ${PSQL} ${DIRECT}`;

const MIGRATION = `set lock_timeout = '5s'; alter table t3 add token uuid default gen_random_uuid(); alter table slow add note text;
  create table added (id int primary key); insert into added values (1); drop table t5;`;

it('one import survives a migration, a network break and a power loss, goes back, and ends with equal dumps', async (t) => {
  const hosts = await bootReadmeCluster('t-import');
  t.after(() => hosts.end());
  const site = new InstalledImport(hosts, (line) => t.diagnostic(line), t.signal);
  const inCluster = (sql: string): Promise<string> => site.run('pg01', `runuser -u postgres -- ${PSQL}`, sql);
  await site.createSource(statements(upgradeCases.small) + SLOW);
  await site.timed('pgcm config set wal_level=logical --restart && pgcm failover --to pg01');
  await inCluster('create role waiting');

  async function disturb(): Promise<void> {
    const sleeps = `select 1 from pg_stat_activity where wait_event = 'PgSleep'`;
    await eventually(async () => (await inCluster(sleeps)) !== '', { limit: 90_000, every: 1_000 });
    await hosts.cut('app1');
    // The migration needs the lock of a copy that pgcm cannot reach.
    await Promise.all([site.run('app1', `${PSQL} ${DIRECT}`, MIGRATION), delay(60_000)]);
    await hosts.heal('app1');
    await inCluster('drop role waiting');
  }
  async function survive(): Promise<void> {
    await Promise.all([site.copy('pg02'), disturb()]);
    await hosts.kill('pg01');
    await eventually(
      async () => /may lack changes/.test((await hosts.run('pg02', 'pgcm status --json')).stdout),
      { limit: 150_000, every: 3_000 },
    );
    await hosts.start('pg01');
    await eventually(
      async () =>
        (await inCluster('select status from pg_stat_wal_receiver').catch(String)).startsWith('streaming'),
      { limit: 120_000, every: 1_000 },
    );
    await site.copy();
  }
  await Promise.all([site.run('app1', WRITE), survive().finally(() => site.run('app1', 'touch /run/stop'))]);

  for (let move = 0; move < 3; move += 1) {
    await untilWell(hosts, 'app1');
    await site.move();
  }
  // Replication does not carry the sequence that the client has used since the switch.
  const dump = (host: string, port: number): Promise<string> =>
    site.run(
      host,
      AS_POSTGRES,
      `pg_dump -p ${port} app | grep -vE '^(--|.(un)?restrict|SELECT .*t2_id_seq)' | sort | md5sum`,
    );
  const { errors, lost } = await site.finish();
  assert.deepEqual({ errors, lost }, { errors: 0, lost: 0 });
  await untilWell(hosts, 'app1');
  assert.equal(await dump('pg01', 5432), await dump('app1', 5499));
});
