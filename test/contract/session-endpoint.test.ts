import assert from 'node:assert/strict';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import type { Client } from 'pg';
import { LocalPostgres } from '../../src/adapters/postgres/client/postgres.js';
import { eventually, stays } from '../support/eventually.js';
import { EndpointHost } from './endpoint-host.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

const OLD = '127.0.0.1';
const NEW = '127.0.0.2';

async function valueOf(client: Client, expression: string): Promise<unknown> {
  return (await client.query<{ value: unknown }>(`SELECT ${expression} AS value`)).rows[0]?.value;
}
const whereIs = (client: Client): Promise<unknown> => valueOf(client, 'host(inet_server_addr())');

/** Says whether the server has closed the connection. */
function watch(client: Client): () => boolean {
  let isClosed = false;
  client.on('end', () => (isClosed = true));
  return () => isClosed;
}

let postgres: PostgresServer;
before(async () => {
  postgres = await startPostgres({ addresses: [OLD, NEW] });
});
after(() => postgres.stop());

for (const version of ['new', 'old'] as const) {
  describe(`the session endpoint with the ${version} PgBouncer`, () => {
    let host: EndpointHost;
    beforeEach(async () => {
      const to = `host={{.Host}} port=${postgres.port}`;
      const databases = `* = ${to}\nalias = ${to} dbname=postgres pool_mode=transaction pool_size=1`;
      host = await EndpointHost.start(version, databases, OLD);
    });
    afterEach(() => host.stop());

    const session = async (): Promise<Client> => {
      const client = await host.connect('session');
      await whereIs(client);
      return client;
    };
    const pause = async (): Promise<void> => {
      host.request({});
      await eventually(() => host.state?.pause.kind === 'paused');
    };
    const close = async (): Promise<void> => {
      host.request({ closeSessions: true });
      await eventually(() => host.state?.pause.kind === 'paused' && host.state.pause.closesSessions === true);
    };
    const move = (): void => host.request({ phase: 'release', release: host.routes.put(NEW) });
    /** A new session, which must wait until `meanwhile` has begun. */
    const reconnect = async (meanwhile: () => void): Promise<Client> => {
      let isServed = false;
      const connecting = session().finally(() => (isServed = true));
      await stays(() => !isServed, 400);
      meanwhile();
      return await connecting;
    };

    it('gives each client its own backend, whatever the template says about pooling', async () => {
      const [one, other] = [
        await host.connect('session', { database: 'alias' }),
        await host.connect('session', { database: 'alias' }),
      ];
      assert.equal(await valueOf(one, 'pg_try_advisory_lock(1)'), true);
      assert.equal(await valueOf(other, 'pg_try_advisory_lock(1)'), false);
      const heard = new Promise((resolve) => one.once('notification', ({ payload }) => resolve(payload)));
      await one.query('LISTEN jobs');
      await other.query(`NOTIFY jobs, 'hello'`);
      assert.equal(await heard, 'hello');
      await one.end();
      await eventually(async () => (await valueOf(other, 'pg_try_advisory_lock(1)')) === true);
    });

    it('serves a new database at once, and lets it be dropped after its last client', async () => {
      const admin = await session();
      await admin.query(`CREATE DATABASE fresh_${version}`);
      const client = await host.connect('session', { database: `fresh_${version}` });
      assert.equal(await valueOf(client, 'current_database()'), `fresh_${version}`);
      await client.end();
      await admin.query(`DROP DATABASE fresh_${version}`);
    });

    it('keeps the sessions if the switchover is given up, and if the proxy restarts', async () => {
      const client = await session();
      const pid = await valueOf(client, 'pg_backend_pid()');
      await pause();
      assert.deepEqual(host.state?.backends?.sessions, [pid]);
      assert.equal(await whereIs(client), OLD);
      assert.equal(await whereIs(await reconnect(() => host.request({ phase: 'abort' }))), OLD);
      await host.stopProxy();
      await host.startProxy();
      await stays(async () => (await valueOf(client, 'pg_backend_pid()')) === pid, 1_000);
    });

    it('lets an open transaction end, closes each session once, and makes the reconnect wait for the new primary', async () => {
      const [idle, open] = [await session(), await session()];
      const [isIdleClosed, isOpenClosed] = [watch(idle), watch(open)];
      const prepared = { name: 'one', text: 'SELECT $1::int', values: [1] };
      await open.query(prepared);
      await open.query('BEGIN');
      await pause();
      await close();
      await eventually(isIdleClosed);
      await open.query(prepared);
      assert.equal((await open.query('COMMIT')).command, 'COMMIT');
      await eventually(isOpenClosed);
      const again = await reconnect(move);
      const pid = await valueOf(again, 'pg_backend_pid()');
      assert.equal(await whereIs(again), NEW);
      await again.query('SELECT pg_advisory_lock(2)');
      assert.equal(await valueOf(await session(), 'pg_try_advisory_lock(2)'), false);
      await stays(async () => (await valueOf(again, 'pg_backend_pid()')) === pid, 700);
    });

    it('lets PostgreSQL end a session as in a shutdown, but only while it is idle', async () => {
      const [idle, open, running, direct] = [
        await session(),
        await session(),
        await session(),
        await postgres.connect(),
      ];
      const codeOf = (client: Client): Promise<unknown> =>
        new Promise((resolve) =>
          client.once('error', (error: Error) => resolve('code' in error && error.code)),
        );
      const codes = Promise.all([codeOf(idle), codeOf(open)]);
      const busy = [await valueOf(open, 'pg_backend_pid()'), await valueOf(running, 'pg_backend_pid()')];
      await direct.query('SELECT pg_advisory_lock(3)');
      await open.query('BEGIN');
      const blocked = running.query('SELECT pg_advisory_xact_lock(3)');
      await eventually(
        async () => (await valueOf(direct, '(SELECT NOT bool_and(granted) FROM pg_locks)')) === true,
      );
      await pause();
      const login = { user: 'postgres', database: 'postgres', password: undefined, timeout: 10_000 };
      const primary = new LocalPostgres({ socketDir: postgres.folder, port: postgres.port, ...login });
      const pids = host.state?.backends?.sessions ?? [];
      const end = (idleFor: number): Promise<readonly number[]> =>
        primary.endSessions({ pids, idleFor, timeout: 50 }, new AbortController().signal);
      assert.equal((await end(60_000)).length, 3);
      assert.deepEqual(new Set(await end(10)), new Set(busy));
      assert.equal((await open.query('COMMIT')).command, 'COMMIT');
      await end(10);
      assert.deepEqual(await codes, ['57P01', '57P01']);
      await direct.query('SELECT pg_advisory_unlock(3)');
      await direct.end();
      await blocked;
      assert.equal(await whereIs(await reconnect(move)), NEW);
    });

    it('holds new sessions while the primary is lost, and closes the old ones when there is a new primary', async () => {
      const isClosed = watch(await session());
      host.lost = OLD;
      await eventually(() => host.state?.hold.kind === 'held');
      const again = await reconnect(() => host.routes.put(NEW));
      assert.equal(await whereIs(again), NEW);
      await eventually(isClosed);
    });

    it('does not keep the pooled clients from moving if its PgBouncer hangs or is down', async () => {
      const pooled = await host.connect('pooled');
      host.processes.get('session')?.signal('SIGSTOP');
      await pause();
      move();
      assert.equal(await whereIs(pooled), NEW);
      await host.processes.get('session')?.end('SIGKILL');
      await eventually(() => /check that this PgBouncer runs/.test(host.errorOf('session') ?? ''));
      await host.startEndpoint('session');
      assert.equal(await whereIs(await session()), NEW);
    });

    it('takes settings from session.local.ini, refuses clients beyond the limit, and names a wrong line', async () => {
      const client = await session();
      host.write(
        'session.local.ini',
        '\uFEFF[pgbouncer]\r\n; few\r\nmax_client_conn = 2\r\npool_mode = statement\r\n',
      );
      const isRefused = (): Promise<boolean> =>
        host.connect('session').then(
          (one) => one.end().then(() => false),
          (error: unknown) => /no more connections allowed/.test(String(error)),
        );
      await eventually(isRefused, { every: 200 });
      await eventually(() => host.state?.endpoints?.[0]?.fullAt === 2);
      await client.query('BEGIN');
      host.write('session.local.ini', 'max_client_conn 200\n');
      await eventually(() => /session\.local\.ini:1: .*NAME = VALUE/.test(host.errorOf('session') ?? ''));
      await client.query('COMMIT');
    });

    it('says whether the pooled endpoint can prepare statements', async () => {
      await eventually(() => host.state?.bouncers.length === 1);
      assert.equal(host.state?.preparesStatements, version === 'old' ? false : undefined);
    });

    if (version === 'old') return;

    it('closes a session that is never idle, between two of its transactions', async () => {
      const busy = await session();
      const admin = await postgres.connect();
      await admin.query('CREATE TABLE work (id serial)');
      let done = 0;
      const working = (async () => {
        for (; ; done += 1) await busy.query('INSERT INTO work DEFAULT VALUES; SELECT pg_sleep(0.2)');
      })();
      const failed = assert.rejects(working, /admin forced disconnect/);
      await pause();
      await close();
      await failed;
      assert.equal(await valueOf(admin, '(SELECT last_value::int FROM work_id_seq)'), done);
      await admin.end();
    });

    it('disconnects the clients that lost their backend to a proxy that died while closing', async () => {
      const client = await session();
      const isClosed = watch(client);
      await host.stopProxy();
      const admin = await host.connect('session', { user: 'pgbouncer', database: 'pgbouncer' });
      for (const command of [`SET pool_mode='transaction'`, 'RECONNECT']) await admin.query(command);
      await whereIs(client);
      await host.startProxy();
      await eventually(isClosed);
    });

    it('applies default_transaction_read_only from the connection string, and refuses what it cannot apply', async () => {
      const reader = await host.connect('session', { options: '-c default_transaction_read_only=on' });
      assert.equal(await valueOf(reader, `current_setting('transaction_read_only')`), 'on');
      await assert.rejects(
        host.connect('session', { statement_timeout: 5 }),
        /unsupported startup parameter/,
      );
    });
  });
}
