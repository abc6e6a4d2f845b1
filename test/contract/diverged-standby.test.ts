import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import type { Client } from 'pg';
import { parseAddress } from '../../src/domain/address.js';
import { events } from '../../src/domain/events.js';
import { EtcdEntitlementStore } from '../../src/adapters/etcd/stores/cluster/entitlement-store.js';
import { PostgresReplication } from '../../src/adapters/postgres/replication/replication.js';
import { ReplicationManager } from '../../src/member/replication/replication-manager.js';
import { FakeLog } from '../fakes/log.js';
import { eventually, stays } from '../support/eventually.js';
import { EtcdServers } from './etcd-server.js';
import { closeClients, connect, forever } from './etcd-support.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';
import { Relay } from './relay.js';

/**
 * The protocol message with which a standby ends streaming. The diverged standby sends it about 1 ms after it starts to
 * stream, so polling rarely sees this standby. While the relay holds the message back, the standby stays visible.
 */
const COPY_DONE = 'c\0\0\0\x04';

/**
 * The old primary's last WAL records reached the standby pg03, but not the standby pg02. Then pg02 was promoted. Now
 * pg03 keeps reconnecting to pg02, and each connection lasts only a few milliseconds. PostgreSQL shows pg03 as
 * "streaming". But pg_stat_replication reveals the problem: the flush_lsn of pg03 is ahead of its sent_lsn.
 */
describe('a standby with WAL that the new primary lacks', () => {
  let servers: EtcdServers;
  let primary: PostgresServer;
  let standby: PostgresServer;
  let client: Client;
  /** The diverged standby connects to the primary through this relay. */
  let relay: Relay;
  let cleanups: (() => Promise<unknown>)[];

  before(async () => {
    servers = await EtcdServers.start();
  });
  after(() => servers.stop());

  beforeEach(async () => {
    cleanups = [];
    const old = await startPostgres();
    cleanups.push(() => old.stop());
    const last = await old.connect();
    cleanups.push(() => last.end());
    primary = await startPostgres({ standbyOf: old });
    cleanups.push(() => primary.stop());
    standby = await startPostgres({
      standbyOf: old,
      settings: { wal_retrieve_retry_interval: '100ms', logging_collector: 'on', log_filename: 'attempts' },
    });
    cleanups.push(() => standby.stop());
    const has = async (server: PostgresServer): Promise<void> => {
      const at = String(await valueOf(last, 'SELECT pg_current_wal_flush_lsn()'));
      await eventually(
        async () => (await ask(server, `SELECT pg_last_wal_replay_lsn() >= '${at}'`)) === true,
      );
    };
    // A standby asks for WAL from the beginning of its current WAL file. If that file begins after the timelines
    // forked, the new primary refuses the request. This test needs the request to be accepted. So the fork and the
    // INSERT below must be in the same WAL file. There is enough room, because the base backup has just made PostgreSQL
    // start a new WAL file.
    await last.query('CREATE TABLE t (n int)');
    await has(primary);
    await primary.promote();
    await last.query('INSERT INTO t SELECT generate_series(1, 50000)');
    await has(standby);
    await old.end('SIGQUIT');
    client = await primary.connect();
    cleanups.push(() => client.end());
    await client.query(`SELECT pg_create_physical_replication_slot('pg03')`);
    relay = await Relay.to(`tcp://127.0.0.1:${primary.port}`);
    cleanups.push(() => relay.close());
  });
  afterEach(async () => {
    for (const cleanup of cleanups.reverse()) await cleanup();
    closeClients();
    await servers.etcdctl(['del', '/pgcm/entitlement']);
  });

  /**
   * Waits until the diverged standby has made `count` more attempts to stream from the primary. Each attempt fails. The
   * callback `meanwhile` runs repeatedly during the wait.
   */
  const attempts = async (count: number, meanwhile: () => Promise<void>): Promise<void> => {
    const log = join(standby.data, 'log', 'attempts');
    const made = (): number => readFileSync(log, 'utf8').split('forked off').length;
    const before = made();
    await eventually(
      async () => {
        await meanwhile();
        return made() >= before + count;
      },
      {
        limit: 60_000,
        every: 0,
        what: `the diverged standby has tried to follow the primary ${count} more times`,
      },
    );
  };

  it('acknowledges commits without receiving them, so this standby must not be in synchronous_standby_names', async () => {
    await client.query(`ALTER SYSTEM SET synchronous_standby_names = 'FIRST 1 (pg03)'`);
    await client.query('SELECT pg_reload_conf()');
    await eventually(async () => (await valueOf(client, 'SHOW synchronous_standby_names')) !== '');
    await follow(standby, relay, 'pg03');
    await client.query('CREATE TABLE only_here (n int)');
    assert.equal(await ask(standby, `SELECT to_regclass('only_here')::text`), null);
    // pgcm can detect the divergence, because the standby reports more WAL than the primary has sent.
    relay.holdFrom(COPY_DONE);
    await eventually(
      async () =>
        (await valueOf(client, 'SELECT bool_and(flush_lsn > sent_lsn) FROM pg_stat_replication')) === true,
    );
  });

  it('is kept out of the entitlement record until it is rebuilt', async () => {
    const log = new FakeLog();
    const store = new EtcdEntitlementStore(
      connect(servers),
      { pollInterval: 60_000, getTimeout: 20_000 },
      log,
    );
    const system = String(await valueOf(client, 'SELECT system_identifier::text FROM pg_control_system()'));
    const record = {
      ...{ system, counter: 1, primary: 'pg02', timeline: 2, claim: undefined, highest: 2 },
      entitled: new Map([['pg02', 0x1000000n]]),
    };
    assert.equal((await store.write(record, 0n, forever)).kind, 'made');
    const entitled = async (): Promise<string> => {
      const reading = await store.read(forever);
      assert.ok(reading.kind === 'record');
      return [...reading.record.entitled.keys()].sort().join();
    };
    const stop = new AbortController();
    const running = new ReplicationManager({
      store,
      replication: new PostgresReplication({
        ...{ socketDir: primary.folder, port: primary.port, user: 'postgres', database: 'postgres' },
        ...{ password: '', timeout: 2_000 },
      }),
      role: { timeline: 2, now: () => undefined },
      seen: () => Promise.resolve(undefined),
      localName: () => Promise.resolve('pg02'),
      addressOf: () => parseAddress('127.0.0.1'),
      ...{ wanted: 2, strict: false, log },
    }).run(stop.signal);
    cleanups.push(() => {
      stop.abort();
      return running;
    });

    const isKeptOut = async (): Promise<void> => {
      assert.equal(await entitled(), 'pg02');
      assert.equal(await valueOf(client, 'SHOW synchronous_standby_names'), '');
    };
    const refusals = (): number =>
      log.of(events.standbyRefused).filter((line) => line['standby'] === 'pg03').length;
    const deliver = relay.holdFrom(COPY_DONE);
    await follow(standby, relay, 'pg03');
    await eventually(() => refusals() > 0);
    await stays(() => isKeptOut().then(() => true), 500);
    deliver();
    await attempts(20, isKeptOut);

    await client.query(`SELECT pg_create_physical_replication_slot('pg01')`);
    const healthy = await startPostgres({ standbyOf: primary });
    cleanups.push(() => healthy.stop());
    await follow(healthy, primary, 'pg01');
    await eventually(async () => (await entitled()) === 'pg01,pg02');
    await attempts(10, async () => assert.equal(await entitled(), 'pg01,pg02'));

    await standby.end('SIGQUIT');
    const rebuilt = await startPostgres({ standbyOf: primary });
    cleanups.push(() => rebuilt.stop());
    await follow(rebuilt, primary, 'pg03');
    await eventually(async () => (await entitled()) === 'pg01,pg02,pg03');
    assert.equal(refusals(), 1, 'the refusal must be logged once');
    assert.deepEqual(log.of(events.entitlementError), []);
  });
});

/** Makes `server` stream from `primary` over TCP, like a standby on another host. */
async function follow(
  server: PostgresServer,
  primary: { readonly port: number },
  name: string,
): Promise<void> {
  const conninfo = `host=127.0.0.1 port=${primary.port} user=postgres application_name=${name}`;
  await ask(server, `ALTER SYSTEM SET primary_conninfo = '${conninfo}'`);
  await ask(server, `ALTER SYSTEM SET primary_slot_name = '${name}'`);
  await ask(server, 'SELECT pg_reload_conf()');
}

async function ask(server: PostgresServer, sql: string): Promise<unknown> {
  const client = await server.connect();
  try {
    return await valueOf(client, sql);
  } finally {
    await client.end();
  }
}

async function valueOf(client: Client, sql: string): Promise<unknown> {
  const { rows } = await client.query<Record<string, unknown>>(sql);
  return Object.values(rows[0] ?? {})[0];
}
