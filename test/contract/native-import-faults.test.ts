import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { Client } from 'pg';
import { eventually } from '../support/eventually.js';
import { ImportSite, untilItBlocks, Writer } from './import-site.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

type Side = 'source' | 'cluster';

/** An open transaction with one of these makes pgcm wait at a known step. */
const STOPS = {
  copy: ['source', 'app', 'LOCK still'],
  commit: ['cluster', 'app', 'LOCK still IN SHARE MODE'],
  opening: ['cluster', 'postgres', 'GRANT TEMP ON DATABASE app TO pgcm_proxy'],
} as const;

/** The copy of `still` waits while the cluster has the role `waiting`. */
const SCHEMA = `CREATE FUNCTION passes() RETURNS bool LANGUAGE plpgsql AS $$ BEGIN
    WHILE EXISTS (SELECT FROM pg_roles WHERE rolname = 'waiting') LOOP PERFORM pg_sleep(0.1); END LOOP; RETURN true; END $$;
  CREATE TABLE still (id serial PRIMARY KEY CHECK (passes())); INSERT INTO still DEFAULT VALUES;
  CREATE TABLE wide (id int PRIMARY KEY, pad text); INSERT INTO wide SELECT generate_series(1, 400), repeat('x', 100000)`;

/** Longer than a request to etcd may take, and than a lease lasts. */
const OUTAGE = 15_000;

describe('pgcm import, when something dies', () => {
  let site: ImportSite;
  let writer: Writer | undefined;
  before(async () => {
    site = await ImportSite.start();
    await site.createDatabase('app', SCHEMA);
    await site.allowWayBack();
  });
  after(async () => {
    await writer?.stop();
    await site.remove();
  });

  const patiently = (check: () => boolean | Promise<boolean>): Promise<unknown> =>
    eventually(check, { limit: 90_000, every: 50 });

  function stopAt(step: keyof typeof STOPS): Promise<Client> {
    const [side, database, statement] = STOPS[step];
    return site.session(side, database, `BEGIN; ${statement}`);
  }

  /** Causes a fault while the source is closed, and the cluster is not open yet. */
  async function switchWith(
    step: 'commit' | 'opening',
    status: number | readonly number[],
    fault: (stop: Client) => Promise<unknown>,
  ): Promise<string> {
    const client = site.client('pooled', 'app');
    await client.connect();
    await client.query('BEGIN');
    const { length } = site.process('pgbouncer').output;
    const disturb = async (): Promise<void> => {
      await patiently(() => site.process('pgbouncer').output.includes('PAUSE', length));
      const stop = await stopAt(step);
      await client.query('INSERT INTO still DEFAULT VALUES; COMMIT');
      await client.end();
      await untilItBlocks(stop);
      await patiently(async () => (await site.openSides('app')).length === 0);
      await fault(stop).finally(() => stop.end());
    };
    return (await Promise.all([site.pgcm(status, 'import', 'switch', '--max-pause=2m'), disturb()]))[0];
  }

  async function clientsUse(side: Side): Promise<void> {
    await writer?.goesOn();
    assert.deepEqual(await writer?.lostOn(side), []);
    assert.deepEqual([await site.sideOf('pooled', 'app'), await site.openSides('app')], [side, [side]]);
  }

  async function killPgcm(): Promise<void> {
    const primary = await site.cluster.primary();
    await primary.stop('SIGKILL');
    primary.start();
  }

  async function failOver(): Promise<void> {
    const primary = await site.cluster.primary();
    await primary.crash();
    await site.cluster.primary(primary);
    primary.start();
  }

  /** Causes a fault while a table is copied. */
  async function copyWith(status: number, fault: () => Promise<unknown>): Promise<string> {
    await site.sql('cluster', 'postgres', 'CREATE ROLE waiting');
    const disturb = async (): Promise<void> => {
      const sleeps = `SELECT true FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND datname = 'app'`;
      await patiently(async () => (await site.sql('cluster', 'postgres', sleeps)) === true);
      await fault().finally(() => site.sql('cluster', 'postgres', 'DROP ROLE waiting'));
    };
    return (await Promise.all([site.pgcm(status, 'import', 'copy', ...site.from()), disturb()]))[0];
  }

  async function crashSource(): Promise<void> {
    await site.process('source').end('SIGQUIT');
    await site.startSource();
  }

  it('removes a copy that is cancelled', async () => {
    await copyWith(5, () => site.pgcm(0, 'cancel', 'import'));
    assert.deepEqual(
      [await site.traces('source', 'app'), await site.traces('cluster', 'postgres')],
      [[], []],
    );
  });

  it('completes a copy during which the source crashes, and keeps only one slot there', async () => {
    await copyWith(0, crashSource);
    await site.becomesEqual('app');
    assert.equal(await site.sql('source', 'app', 'SELECT count(*) FROM pg_replication_slots'), '1');
  });

  it('keeps the finished tables if a repeated copy is cancelled, but not if the import is', async () => {
    await site.sql('source', 'app', 'ALTER TABLE still ADD note text');
    await copyWith(5, async () => {
      const [id] = /\b[0-9a-f]{8}\b/.exec(await site.pgcm(0, 'operations')) ?? assert.fail();
      await site.pgcm(0, 'cancel', id);
    });
    assert.equal(await site.sql('source', 'app', 'SELECT count(*) FROM pg_replication_slots'), '1');
    assert.match(await copyWith(5, () => site.pgcm(0, 'cancel', 'import')), /Bringing 1 of the 4 tables/);
    assert.deepEqual(await site.traces('source', 'app'), []);
  });

  it('does not begin a copy again because etcd was away', async () => {
    const said = await copyWith(0, async () => {
      await site.cluster.etcd.killAll();
      await delay(OUTAGE);
      await site.cluster.etcd.startAll();
    });
    assert.equal(said.match(/copying app/gi)?.length, 1, said);
    await site.pgcm(0, 'cancel', 'import');
  });

  it('completes a copy during which the cluster fails over', async () => {
    await copyWith(0, failOver);
    await site.becomesEqual('app');
    await site.pgcm(0, 'cancel', 'import');
    await site.cluster.isComplete();
  });

  it('completes a copy whose command and whose daemon were killed', async () => {
    await site.killCommand(await stopAt('copy'), ['import', 'copy', ...site.from()], killPgcm);
    writer = new Writer(site, 'app');
    await clientsUse('source');
  });

  it('undoes a switch whose daemon is killed before the commit', async () => {
    assert.match(await switchWith('commit', 4, killPgcm), /The clients stay on the source/);
    await clientsUse('source');
    assert.deepEqual(writer?.errors, []);
  });

  it('undoes a switch that is cancelled in the pause', async () => {
    await switchWith('commit', 5, () => site.pgcm(0, 'cancel', 'import'));
    await clientsUse('source');
    assert.deepEqual(writer?.errors, []);
  });

  it('opens no side while etcd is lost in the pause, and one side afterwards', async (t) => {
    const said = await switchWith('commit', [0, 4, 5], async (stop) => {
      await site.cluster.etcd.killAll();
      await stop.query('COMMIT');
      await delay(OUTAGE);
      const open = await site.openSides('app');
      await site.cluster.etcd.startAll();
      assert.deepEqual(open, []);
    });
    t.diagnostic(said);
    const hasSwitched = /clients use the cluster/.test(said);
    await clientsUse(hasSwitched ? 'cluster' : 'source');
    assert.deepEqual(writer?.errors, []);
    await site.cluster.isComplete();
    if (hasSwitched) await site.pgcm(0, 'import', 'back');
  });

  it('undoes a switch during which the source crashes', async () => {
    const said = await switchWith('commit', 4, crashSource);
    assert.match(said, /The clients stay on the source/);
    await clientsUse('source');
  });

  it('undoes a switch during which the cluster fails over', async () => {
    assert.match(await switchWith('commit', 4, failOver), /The clients stay on the source/);
    await clientsUse('source');
    await site.cluster.isComplete();
    const [former] = site.cluster.others(await site.cluster.primary());
    await patiently(async () => (await former?.ask('SHOW wal_receiver_timeout')) === '5s');
  });

  it('completes a switch after whose commit the cluster fails over, and says that the way back is lost', async () => {
    assert.match(await switchWith('opening', 5, failOver), /the clients use the cluster now/);
    await clientsUse('cluster');
    assert.match(await site.pgcm(3, 'import', 'back'), /there is no way back/);
  });

  it('finishes without the source only with --force', async () => {
    await site.process('source').end('SIGINT');
    assert.match(await site.pgcm(5, 'import', 'finish'), /--force/);
    await site.pgcm(0, 'import', 'finish', '--force');
    assert.deepEqual(await site.traces('cluster', 'app'), []);
    await clientsUse('cluster');
  });
});
