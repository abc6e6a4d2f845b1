import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Client } from 'pg';
import type { BouncerPool } from '../../src/domain/routing/bouncer.js';
import { hasCode, type ErrorCode } from '../../src/domain/errors.js';
import { PgBouncer } from '../../src/adapters/pgbouncer/console.js';
import { eventually } from '../support/eventually.js';
import { startPgBouncer, type PgBouncerServer } from './pgbouncer-server.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

const soon = (): AbortSignal => AbortSignal.timeout(20_000);

function rejectsWith(work: Promise<unknown>, code: ErrorCode, text: RegExp): Promise<void> {
  return assert.rejects(work, (error) => {
    assert.ok(hasCode(error, code), String(error));
    assert.match(error.message, text);
    return true;
  });
}

describe("PgBouncer's console", () => {
  let postgres: PostgresServer;
  let server: PgBouncerServer;
  let bouncer: PgBouncer;

  const app = (host: string): string => `app = host=${host} port=${postgres.port} dbname=postgres`;
  /** Creates pgcm's client for the admin console of `server`. `options` overrides the defaults. */
  const as = (options: Partial<ConstructorParameters<typeof PgBouncer>[0]>): PgBouncer =>
    new PgBouncer({
      socketDir: server.folder,
      port: server.port,
      user: 'pgbouncer',
      password: '',
      database: 'pgbouncer',
      timeout: 10_000,
      ...options,
    });

  before(async () => {
    postgres = await startPostgres({ addresses: ['127.0.0.1', '127.0.0.2'] });
    server = await startPgBouncer({
      databases: app('127.0.0.1'),
      settings: 'stats_users = visitor\nserver_login_retry = 0.1',
    });
    bouncer = server.bouncer;
  });
  after(async () => {
    await server.stop();
    await postgres.stop();
  });

  it('switches a client to another PostgreSQL host without disconnecting it', async () => {
    const client = await server.connect('app');
    const where = async (): Promise<unknown> =>
      (await client.query<{ host: string }>('SELECT host(inet_server_addr()) AS host')).rows[0]?.host;
    assert.equal(await where(), '127.0.0.1');
    await bouncer.pause('all', soon());
    server.writeDatabases(app('127.0.0.2'));
    const waiting = where();
    await bouncer.reload(soon());
    await bouncer.resume(soon());
    assert.equal(await waiting, '127.0.0.2');
    await client.end();
    server.writeDatabases(app('127.0.0.1'));
    await bouncer.reload(soon());
  });

  for (const [name, begin] of Object.entries({
    pause: () => bouncer.pause('all', soon()),
    hold: () => bouncer.hold('all', soon()),
    holdAtOnce: () => bouncer.holdAtOnce(soon()),
  })) {
    it(`a RESUME that is still on its way does not end a later ${name}`, async () => {
      await bouncer.pause('all', soon());
      // The RESUME waits behind these questions, and a PAUSE has a connection of its own.
      const questions = Array.from({ length: 200 }, () => bouncer.pools(soon()));
      await Promise.all([...questions, bouncer.resume(soon()), begin()]);
      assert.equal(await bouncer.resume(soon()), 'resumed');
    });
  }

  const slowServers = async (): Promise<number> =>
    (await server.console('SHOW SERVERS')).filter((row) => row['database'] === 'slow').length;

  /**
   * Adds the database `slow` to PgBouncer. For this database, each login to PostgreSQL takes `seconds` seconds. Runs
   * `work` while the first login is in progress.
   */
  async function duringLogin(seconds: number, work: () => Promise<void>): Promise<void> {
    const slow = `slow = host=127.0.0.1 port=${postgres.port} dbname=postgres connect_query='SELECT pg_sleep(${seconds})'`;
    server.writeDatabases(`${app('127.0.0.1')}\n${slow}`);
    await bouncer.reload(soon());
    const first = Promise.allSettled([server.connect('slow')]);
    try {
      await eventually(async () => (await slowServers()) > 0);
      await work();
    } finally {
      await server.console('KILL slow');
      await first;
      await bouncer.resume(soon());
      server.writeDatabases(app('127.0.0.1'));
      await bouncer.reload(soon());
    }
  }

  it('a pause waits until PgBouncer has finished logging in to PostgreSQL, so that queries do not fail after the pause', () =>
    duringLogin(0.5, async () => {
      const writer = await server.connect('slow');
      const reader = await server.connect('slow');
      // The transaction occupies the only server connection, so PgBouncer must log in again for `reader`.
      await writer.query('BEGIN');
      const reading = reader.query('SELECT 1');
      await eventually(async () => (await slowServers()) === 2);
      await writer.query('COMMIT');
      await reading;
      await as({ loginWait: 10_000 }).untilNoLogins(['slow'], soon());
      await bouncer.pause(['slow'], soon());
      await bouncer.resume(soon());
      assert.equal((await writer.query('SELECT 1')).rowCount, 1);
    }));

  it('a login that hangs does not prevent a pause', () =>
    duringLogin(60, async () => {
      await bouncer.untilNoLogins('all', AbortSignal.timeout(10_000));
      await bouncer.pause('all', AbortSignal.timeout(10_000));
      assert.equal(await bouncer.resume(soon()), 'resumed');
    }));

  it('a pause does not wait for logins to databases that are not being paused', () =>
    duringLogin(60, async () => {
      const limit = AbortSignal.timeout(10_000);
      await as({ loginWait: 60_000 }).untilNoLogins(['app'], limit);
      await bouncer.pause(['app'], limit);
      assert.equal(await bouncer.resume(soon()), 'resumed');
    }));

  it('aborting a pause lets other clients continue immediately, and the transaction that blocked the pause can commit', async () => {
    const writer = await server.connect('app');
    const other = await server.connect('app');
    await writer.query('CREATE TABLE kept (id int)');
    await writer.query('BEGIN');
    await writer.query('INSERT INTO kept VALUES (1)');
    await rejectsWith(bouncer.pause('all', AbortSignal.timeout(100)), 'aborted', /PAUSE: interrupted/);
    assert.match(server.log(), /PAUSE command issued[^]*RESUME command issued/);
    await other.query('SELECT 1');
    await writer.query('COMMIT');
    assert.equal((await other.query('SELECT * FROM kept')).rowCount, 1);
    assert.equal(await bouncer.resume(soon()), 'was-not-paused');
    await writer.end();
    await other.end();
  });

  it('a pause waits for open transactions even if another console client has already sent PAUSE', async () => {
    const writer = await server.connect('app');
    await writer.query('BEGIN');
    await writer.query('SELECT 1');
    const left = new Client({
      host: server.folder,
      port: server.port,
      user: 'pgbouncer',
      database: 'pgbouncer',
    });
    left.on('error', () => undefined);
    await left.connect();
    left.query('PAUSE').catch(() => undefined);
    // A second PAUSE fails, which proves that PgBouncer has read the first one.
    await assert.rejects(server.console('PAUSE'), /already .*paused/);
    let done = false;
    const pause = bouncer.pause('all', soon()).then(() => (done = true));
    for (let look = 0; look < 5; look += 1) {
      await bouncer.databases(soon());
      assert.equal(done, false);
    }
    await writer.query('COMMIT');
    await pause;
    assert.equal(await bouncer.resume(soon()), 'resumed');
    await left.end();
    await writer.end();
  });

  it('pgcm closes its console connections, even after a failed command', async () => {
    const consoleConnections = async (): Promise<number> =>
      (await server.console('SHOW CLIENTS')).filter(({ database }) => database === 'pgbouncer').length;
    // pgcm keeps an idle console connection open for a while, to reuse it. So first wait until the connections of
    // earlier tests have closed. One connection always remains: the one that runs SHOW CLIENTS.
    await eventually(async () => (await consoleConnections()) === 1);
    const writer = await server.connect('app');
    await writer.query('BEGIN');
    for (let round = 0; round < 5; round += 1) {
      await bouncer.databases(soon());
      await bouncer.setting('server_login_retry', soon());
      await bouncer.set('server_login_retry', '0.1', soon());
      await bouncer.reload(soon());
      await bouncer.resume(soon());
      await assert.rejects(bouncer.pause('all', AbortSignal.timeout(20)));
      await assert.rejects(bouncer.set('no_such_setting', '1', soon()));
      await assert.rejects(as({ user: 'visitor' }).reload(soon()));
      await assert.rejects(as({ user: 'nobody' }).reload(soon()));
    }
    await writer.query('COMMIT');
    await writer.end();
    // PgBouncer can take a moment to notice a closed connection.
    await eventually(async () => (await consoleConnections()) === 1);
  });

  it('if PgBouncer is frozen, pgcm times out and closes its console connections', async () => {
    const impatient = as({ timeout: 50 });
    server.signal('SIGSTOP');
    await rejectsWith(impatient.databases(soon()), 'timed-out', /SHOW DATABASES.*: no answer within 50ms/);
    await rejectsWith(
      impatient.pause('all', soon()),
      'timed-out',
      /PAUSE: connecting: no answer within 50ms/,
    );
    server.signal('SIGCONT');
    await eventually(
      async () =>
        (await server.console('SHOW CLIENTS')).filter(({ database }) => database === 'pgbouncer').length ===
        1,
    );
    assert.equal(await bouncer.resume(soon()), 'was-not-paused');
  });

  it('during a pause, reports the number of waiting clients and the longest wait; also reports the pool mode', async () => {
    const client = await server.connect('app');
    await client.query('SELECT 1');
    const pool = async (): Promise<BouncerPool | undefined> =>
      (await bouncer.pools(soon())).find(({ database }) => database === 'app');
    assert.deepEqual(
      { ...(await pool()), longestWait: 0 },
      {
        ...{ database: 'app', user: 'postgres', poolMode: 'transaction' },
        ...{ clients: 1, clientsWaiting: 0, longestWait: 0, servers: 1 },
      },
    );
    await bouncer.pause(['app'], soon());
    const begun = performance.now();
    const waiting = client.query('SELECT 1');
    await eventually(async () => ((await pool())?.longestWait ?? 0) > 300);
    const seen = await pool();
    assert.ok(seen?.clientsWaiting === 1);
    // PgBouncer updates its clock only once in each iteration of its main loop. This makes the reported wait
    // slightly inexact, so allow 50 ms more than the real wait.
    assert.ok(seen.longestWait <= performance.now() - begun + 50, String(seen.longestWait));
    await bouncer.resume(soon());
    await waiting;
    await client.end();
  });

  it('pauses only the named databases, and quotes their names where needed', async () => {
    const other = `Other-2 = host=127.0.0.1 port=${postgres.port} dbname=postgres pool_mode=session`;
    server.writeDatabases(`${app('127.0.0.1')}\n${other}`);
    await bouncer.reload(soon());
    const [held, free] = [await server.connect('app'), await server.connect('Other-2')];
    await bouncer.pause(['app'], soon());
    const waiting = held.query('SELECT 1');
    assert.equal((await free.query('SELECT 1')).rowCount, 1);
    await bouncer.resume(soon());
    await waiting;
    await free.end();
    await bouncer.pause(['app', 'Other-2'], soon());
    assert.deepEqual(
      (await bouncer.databases(soon())).map(({ name, paused, poolMode }) => [name, paused, poolMode]).sort(),
      [
        ['Other-2', true, 'session'],
        ['app', true, undefined],
      ],
    );
    assert.equal(await bouncer.resume(soon()), 'resumed');
    assert.ok((await bouncer.databases(soon())).every(({ paused }) => !paused));
    await held.end();
    server.writeDatabases(app('127.0.0.1'));
    await bouncer.reload(soon());
  });

  it('if PgBouncer refuses a user, the error names the user and says what to change', async () => {
    await rejectsWith(
      as({ user: 'visitor' }).reload(soon()),
      'refused',
      /RELOAD: admin access needed; add visitor to admin_users/,
    );
    await rejectsWith(as({ user: 'nobody' }).reload(soon()), 'refused', /check pgbouncer-user \(nobody\)/);
    await rejectsWith(bouncer.set('no_such_setting', '1', soon()), 'refused', /no_such_setting/);
  });

  it('pgcm can log in with a password', async () => {
    for (const method of ['md5', 'scram-sha-256']) {
      const locked = await startPgBouncer({
        databases: app('127.0.0.1'),
        settings: `auth_type = ${method}`,
        password: 'secret',
      });
      const { folder: socketDir, port } = locked;
      assert.equal((await locked.bouncer.databases(soon())).length, 1);
      await rejectsWith(as({ socketDir, port, password: 'wrong' }).databases(soon()), 'refused', /password/);
      await rejectsWith(as({ socketDir, port, password: '' }).databases(soon()), 'refused', /password/);
      await locked.stop();
    }
  });

  it('if PgBouncer is unreachable, the error includes the socket path', async () => {
    await rejectsWith(
      as({ port: 1 }).databases(soon()),
      'unavailable',
      /PgBouncer at .*\.s\.PGSQL\.1: SHOW DATABASES: .*ENOENT.*check that this PgBouncer runs, .* unix_socket_dir = .* and listen_port = 1$/,
    );
    const wrong = as({
      socketDir: postgres.folder,
      port: postgres.port,
      user: 'postgres',
      database: 'postgres',
    });
    await rejectsWith(wrong.databases(soon()), 'unavailable', /SHOW DATABASES: unrecognized configuration/);
  });
});
