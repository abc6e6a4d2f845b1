import assert from 'node:assert/strict';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import type { Client } from 'pg';
import { parseAddress } from '../../src/domain/address.js';
import type { Entitlement } from '../../src/domain/replication/entitlement.js';
import { events } from '../../src/domain/events.js';
import { listOf } from '../../src/domain/replication/synchronous-names.js';
import { formatPosition, parsePosition } from '../../src/domain/replication/wal-position.js';
import { EtcdEntitlementStore } from '../../src/adapters/etcd/stores/cluster/entitlement-store.js';
import { PostgresReplication } from '../../src/adapters/postgres/replication/replication.js';
import { ReplicationManager } from '../../src/member/replication/replication-manager.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { EtcdServers } from './etcd-server.js';
import { closeClients, connect, forever } from './etcd-support.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';
import { receiveWal, type WalReceiver } from './wal-receiver.js';

const KEY = '/pgcm/entitlement';

/**
 * The replication manager chooses the synchronous standbys of the primary. Terms (more in docs/developers/architecture.md):
 * - The record: a key in etcd. It names the primary, its timeline, and the members that may be promoted.
 * - To entitle a standby: to add it to the members that may be promoted. From then on, commits wait for this standby.
 * - The barrier: a value of `synchronous_standby_names` that no standby can fulfil. While it is set, all commits wait.
 */
describe('the replication manager with real servers', () => {
  let servers: EtcdServers;
  let primary: PostgresServer;
  let client: Client;
  let store: EtcdEntitlementStore;
  let log: FakeLog;
  let cleanups: (() => Promise<unknown>)[];

  before(async () => {
    servers = await EtcdServers.start();
  });
  after(() => servers.stop());

  beforeEach(async () => {
    cleanups = [];
    log = new FakeLog();
    primary = await startPostgres({
      settings: {
        wal_receiver_status_interval: '1s',
        wal_sender_timeout: '5s',
        checkpoint_completion_target: '0.9',
      },
    });
    cleanups.push(() => primary.stop());
    client = await primary.connect();
    cleanups.push(() => client.end());
    await client.query('CREATE TABLE t (n int)');
    store = new EtcdEntitlementStore(connect(servers), { pollInterval: 60_000, getTimeout: 3_000 }, log);
  });
  afterEach(async () => {
    for (const cleanup of cleanups.reverse()) await cleanup();
    closeClients();
    await servers.etcdctl(['del', KEY]);
  });

  const manage = ({ wanted = 1, strict = false, user = 'postgres' } = {}): (() => Promise<void>) => {
    const stop = new AbortController();
    const manager = new ReplicationManager({
      store: new EtcdEntitlementStore(connect(servers), { pollInterval: 60_000, getTimeout: 3_000 }, log),
      replication: new PostgresReplication({
        ...{ socketDir: primary.folder, port: primary.port, user, database: 'postgres' },
        ...{ password: '', timeout: 2_000 },
      }),
      role: { timeline: 1, now: () => undefined },
      seen: () => Promise.resolve(undefined),
      localName: () => Promise.resolve('pg01'),
      addressOf: (member) => (/^pg0\d$/.test(member) ? parseAddress('127.0.0.1') : undefined),
      ...{ wanted, strict, log },
    });
    const running = manager.run(stop.signal);
    const end = async (): Promise<void> => {
      stop.abort();
      await running;
    };
    cleanups.push(end);
    return end;
  };

  const confirm = async (parts: Partial<Entitlement> = {}): Promise<void> => {
    const { rows } = await client.query<{ system: string }>(
      'SELECT system_identifier::text AS system FROM pg_control_system()',
    );
    const record: Entitlement = {
      ...{ system: rows[0]?.system ?? '', counter: 1, primary: 'pg01', timeline: 1, claim: undefined },
      ...{ entitled: new Map([['pg01', 0x1000000n]]), highest: 1 },
      ...parts,
    };
    assert.equal((await store.write(record, 0n, forever)).kind, 'made');
  };

  const record = async (): Promise<Entitlement> => {
    const reading = await store.read(forever);
    assert.ok(reading.kind === 'record');
    return reading.record;
  };

  const standby = async (name: string, slot?: string, statusInterval?: number): Promise<WalReceiver> => {
    const receiver = await receiveWal(primary, name, { slot, statusInterval });
    cleanups.push(() => receiver.end());
    return receiver;
  };

  const names = async (): Promise<string | undefined> => {
    const { rows } = await client.query<{ names: string }>(
      `SELECT current_setting('synchronous_standby_names') AS names`,
    );
    return rows[0]?.names;
  };

  const entitles = (...members: readonly string[]): Promise<void> =>
    eventually(
      async () => {
        const entitled = [...(await record()).entitled.keys()];
        return entitled.join() === ['pg01', ...members].join() && (await names()) === listOf(members);
      },
      {
        limit: 20_000,
        what: `the record and synchronous_standby_names contain these standbys: ${members.join() || 'none'}`,
      },
    );

  it('entitles a standby when it connects, and removes it from the record when it disconnects', async (t) => {
    await confirm();
    manage();
    const came = performance.now();
    const receiver = await standby('pg02');
    await entitles('pg02');
    t.diagnostic(`starting and entitling the standby took ${Math.round(performance.now() - came)} ms`);
    await client.query('INSERT INTO t VALUES (1)');
    const went = performance.now();
    await receiver.end();
    await entitles();
    t.diagnostic(
      `the disconnected standby was removed from the record after ${Math.round(performance.now() - went)} ms`,
    );
    await client.query('INSERT INTO t VALUES (2)');
    assert.equal((await record()).counter, 3);
    t.diagnostic(JSON.stringify(log.of(events.entitlementChange)));
    assert.deepEqual(log.of(events.entitlementError), []);
  });

  it('replaces a lost standby, and never entitles a standby that lacks an acknowledged commit', async (t) => {
    // The manager sets the barrier while it replaces a standby. Afterwards, commits must continue at once, and not
    // wait for a standby's next periodic status report. To expose such a wait, make idle standbys report once a minute.
    await client.query(`ALTER SYSTEM SET wal_receiver_status_interval = '60s'`);
    await client.query('SELECT pg_reload_conf()');
    await confirm();
    manage();
    const [load, watch] = [await writes(primary), await invariant(primary, store)];
    cleanups.push(
      () => load.end(),
      () => watch.end(),
    );
    const receivers = new Map([
      ['pg02', await standby('pg02', 'pg02', 60)],
      ['pg03', await standby('pg03', 'pg03', 60)],
    ]);
    await eventually(async () => (await record()).entitled.size === 2);
    const waits: number[] = [];
    for (let turn = 0; turn < 5; turn += 1) {
      const entitled = [...(await record()).entitled.keys()].find((name) => name !== 'pg01');
      assert.ok(entitled !== undefined);
      await eventually(async () => (await streaming(client)) === 2);
      const went = performance.now();
      await receivers.get(entitled)?.end();
      const other = entitled === 'pg02' ? 'pg03' : 'pg02';
      await entitles(other);
      const { count } = load;
      await eventually(() => load.count > count + 30);
      waits.push(Math.round(performance.now() - went));
      receivers.set(entitled, await standby(entitled, entitled, 60));
    }
    t.diagnostic(
      `replacing a lost standby and then making 30 commits took ${waits.join(', ')} ms. In total, the test made ${load.count} commits, and checked the entitled standbys ${watch.looks} times`,
    );
    assert.equal(log.of(events.entitlementChange).filter(({ plan }) => plan === 'shrink').length, 0);
    await load.end();
    await watch.end();
    assert.ok(watch.looks > 50);
    assert.deepEqual(watch.broken, []);
  });

  it('under load, entitles the first standby without the barrier, and only with every acknowledged commit', async (t) => {
    await confirm();
    manage();
    const load = await writes(primary);
    const watch = await invariant(primary, store);
    cleanups.push(
      () => load.end(),
      () => watch.end(),
    );
    for (let turn = 0; turn < 5; turn += 1) {
      const receiver = await standby('pg02');
      await entitles('pg02');
      const { looks } = watch;
      await eventually(() => watch.looks > looks + 10);
      await receiver.end();
      await entitles();
    }
    const blocked = log.of(events.entitlementChange).flatMap((line) => line['commits_waited_ms'] ?? []);
    t.diagnostic(`the barrier blocked commits for ${JSON.stringify(blocked)} ms`);
    assert.ok(blocked.includes(0));
    assert.deepEqual(watch.broken, []);
  });

  it('with sync-standbys = 2, entitles up to two of the connected standbys', async () => {
    await confirm();
    manage({ wanted: 2 });
    const [load, watch] = [await writes(primary), await invariant(primary, store)];
    cleanups.push(
      () => load.end(),
      () => watch.end(),
    );
    const pg02 = await standby('pg02');
    await entitles('pg02');
    const pg03 = await standby('pg03');
    await entitles('pg02', 'pg03');
    await standby('pg04');
    await eventually(async () => (await streaming(client)) === 3);
    await pg03.end();
    await entitles('pg02', 'pg04');
    await pg02.end();
    await entitles('pg04');
    await load.end();
    await watch.end();
    assert.deepEqual(watch.broken, []);
  });

  it('does not entitle a standby until the checkpointer has reloaded synchronous_standby_names', async () => {
    const { rows } = await client.query<{ pid: number }>(
      `SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'`,
    );
    const checkpointer = rows[0]?.pid ?? assert.fail('the primary has no checkpointer');
    process.kill(checkpointer, 'SIGSTOP');
    cleanups.push(() => Promise.resolve(process.kill(checkpointer, 'SIGCONT')));
    await confirm();
    manage();
    await standby('pg02');
    await eventually(async () => (await names())?.includes('"pg02"') === true);
    // pg_stat_replication already shows pg02 as synchronous. But commits do not wait for pg02 until the checkpointer
    // has reloaded the setting.
    await eventually(async () => {
      const { rows: states } = await client.query<{ sync_state: string }>(
        'SELECT sync_state FROM pg_stat_replication',
      );
      return states[0]?.sync_state === 'sync';
    });
    await client.query('INSERT INTO t VALUES (1)');
    assert.deepEqual([...(await record()).entitled.keys()], ['pg01']);
    process.kill(checkpointer, 'SIGCONT');
    await entitles('pg02');
  });

  it('keeps the standby in the record if its walsender exits because the postmaster was killed', async () => {
    await confirm();
    manage();
    await standby('pg02');
    await entitles('pg02');
    const orphan = await primary.connect();
    cleanups.push(() => orphan.end());
    await orphan.query(`CREATE FUNCTION seen_after(seconds float8) RETURNS int LANGUAGE plpgsql AS $$
      BEGIN
        WHILE clock_timestamp() < statement_timestamp() + seconds * interval '1 s' LOOP END LOOP;
        RETURN (SELECT count(*) FROM pg_stat_get_wal_senders() AS w WHERE w.pid IS NOT NULL);
      END $$`);
    const before = await record();
    const seen = orphan.query<{ seen_after: number }>('SELECT seen_after(1.5)');
    await new Promise((resolve) => setTimeout(resolve, 300));
    primary.signal('SIGKILL');
    assert.equal((await seen).rows[0]?.seen_after, 0);
    assert.deepEqual(await record(), before);
  });

  it('terminates the walsender of a frozen standby, so that commits continue long before wal_sender_timeout', async (t) => {
    await client.query(`ALTER SYSTEM SET wal_sender_timeout = '60s'`);
    await client.query('SELECT pg_reload_conf()');
    await confirm();
    manage();
    const receiver = await standby('pg02');
    await entitles('pg02');
    receiver.process.signal('SIGSTOP');
    const since = performance.now();
    await client.query('INSERT INTO t VALUES (1)');
    const waited = performance.now() - since;
    t.diagnostic(`a commit waited ${Math.round(waited)} ms`);
    assert.ok(waited > 1_500 && waited < 10_000, `the commit waited ${waited} ms`);
    assert.equal(log.of(events.walsenderEnded).length, 1);
    assert.deepEqual([...(await record()).entitled.keys()], ['pg01']);
  });

  it('with sync-mode = strict, commits wait as long as no standby is connected', async () => {
    await confirm();
    manage({ strict: true });
    const receiver = await standby('pg02');
    await entitles('pg02');
    await receiver.end();
    await eventually(async () => (await names()) === 'FIRST 1000 (pgcm_barrier)');
    const waiting = await primary.connect();
    cleanups.push(() => waiting.end());
    let done = false;
    const commit = waiting.query('INSERT INTO t VALUES (1)').then(() => (done = true));
    await new Promise((resolve) => setTimeout(resolve, 300));
    assert.equal(done, false);
    await standby('pg02');
    await commit;
    await entitles('pg02');
  });

  it('after an interrupted promotion, updates the record and then removes the leftover barrier', async () => {
    await setNames(client, 'FIRST 1000 (pgcm_barrier)');
    await confirm();
    manage();
    await entitles();
    assert.equal((await record()).counter, 2);
  });

  it('works as a non-superuser with the privileges listed in docs/pacemaker.md', async () => {
    await client.query(`CREATE ROLE pgcm_replication LOGIN IN ROLE pg_monitor, pg_signal_backend;
      GRANT ALTER SYSTEM ON PARAMETER synchronous_standby_names TO pgcm_replication;
      GRANT EXECUTE ON FUNCTION pg_reload_conf() TO pgcm_replication`);
    await confirm();
    manage({ user: 'pgcm_replication' });
    const receiver = await standby('pg02');
    await entitles('pg02');
    await receiver.end();
    await entitles();
    assert.deepEqual(log.of(events.entitlementError), []);
  });

  it('terminates another session that holds the advisory lock for synchronous_standby_names', async () => {
    const predecessor = await primary.connect();
    cleanups.push(() => predecessor.end());
    await predecessor.query('SELECT pg_advisory_lock(1885823853)');
    await confirm();
    manage();
    await standby('pg02');
    await entitles('pg02');
    await assert.rejects(predecessor.query('SELECT 1'));
  });

  it('keeps a lost standby in synchronous_standby_names while etcd is down, so commits wait', async () => {
    await confirm();
    manage();
    const receiver = await standby('pg02');
    await entitles('pg02');
    servers.member(0).freeze();
    let done = false;
    const waiting = await primary.connect();
    cleanups.push(() => waiting.end());
    try {
      await receiver.end();
      void waiting.query('INSERT INTO t VALUES (1)').then(() => (done = true));
      await new Promise((resolve) => setTimeout(resolve, 1_500));
      assert.equal(done, false);
      assert.equal(await names(), listOf(['pg02']));
    } finally {
      servers.member(0).thaw();
    }
    await eventually(() => done, { limit: 30_000, what: 'the waiting commit was acknowledged' });
    await entitles();
  });

  it('changes nothing if there is no record, or if the record names another primary', async () => {
    const end = manage();
    await standby('pg02');
    await new Promise((resolve) => setTimeout(resolve, 400));
    await end();
    await confirm({ primary: 'pg09', entitled: new Map([['pg09', 1n]]) });
    const again = manage();
    await new Promise((resolve) => setTimeout(resolve, 400));
    await again();
    assert.equal(await names(), '');
    const { rows } = await client.query("SELECT FROM pg_stat_activity WHERE application_name = 'pgcm'");
    assert.equal(rows.length, 0);
    assert.equal((await record()).counter, 1);
  });

  it('does not entitle a standby that has an unknown name, or that uses the replication slot of another standby', async () => {
    await confirm();
    manage();
    await standby('stranger');
    await standby('pg03', 'pg02');
    await eventually(() => log.of(events.standbyRefused).length === 2);
    await new Promise((resolve) => setTimeout(resolve, 300));
    assert.deepEqual([...(await record()).entitled.keys()], ['pg01']);
    assert.equal(await names(), '');
  });
});

async function setNames(client: Client, names: string): Promise<void> {
  await client.query(`ALTER SYSTEM SET synchronous_standby_names = '${names}'`);
  await client.query('SELECT pg_reload_conf()');
}

async function streaming(client: Client): Promise<number> {
  const { rows } = await client.query(`SELECT FROM pg_stat_replication WHERE state = 'streaming'`);
  return rows.length;
}

/** The highest WAL position of all commits that were acknowledged to a client. */
let acknowledged = 0n;

/** Starts clients that write as fast as they can. */
async function writes(server: PostgresServer): Promise<{ readonly count: number; end(): Promise<void> }> {
  acknowledged = 0n;
  let count = 0;
  const stop = new AbortController();
  const stopped = (): boolean => stop.signal.aborted;
  const clients = await Promise.all([server.connect(), server.connect(), server.connect()]);
  const running = clients.map(async (one) => {
    while (!stopped()) {
      await one.query('BEGIN');
      await one.query('INSERT INTO t VALUES (1)');
      const { rows } = await one.query<{ at: string }>('SELECT pg_current_wal_insert_lsn()::text AS at');
      await one.query('COMMIT');
      const at = parsePosition(rows[0]?.at ?? '') ?? assert.fail('PostgreSQL returned no WAL position');
      if (at > acknowledged) acknowledged = at;
      count += 1;
    }
    await one.end();
  });
  return {
    get count() {
      return count;
    },
    end: async () => {
      stop.abort();
      await Promise.all(running);
    },
  };
}

/**
 * Checks this rule in a loop: if a standby is entitled and connected, it has every acknowledged commit. Each check
 * counts only the commits that were acknowledged before the check began.
 */
async function invariant(
  server: PostgresServer,
  store: EtcdEntitlementStore,
): Promise<{ readonly looks: number; readonly broken: readonly string[]; end(): Promise<void> }> {
  const client = await server.connect();
  const broken: string[] = [];
  let looks = 0;
  const stop = new AbortController();
  const stopped = (): boolean => stop.signal.aborted;
  const running = (async () => {
    while (!stopped()) {
      const at = acknowledged;
      const reading = await store.read(forever);
      const { rows } = await client.query<{ name: string; flushed: string | null }>(
        'SELECT application_name AS name, flush_lsn::text AS flushed FROM pg_stat_replication',
      );
      for (const { name, flushed } of rows) {
        if (reading.kind !== 'record' || !reading.record.entitled.has(name) || flushed === null) continue;
        const has = parsePosition(flushed) ?? 0n;
        if (has < at)
          broken.push(
            `${name} has flushed only ${flushed}, but ${formatPosition(at)} was already acknowledged`,
          );
      }
      looks += 1;
    }
    await client.end();
  })();
  return {
    get looks() {
      return looks;
    },
    broken,
    end: async () => {
      stop.abort();
      await running;
    },
  };
}
