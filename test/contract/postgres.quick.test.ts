import assert from 'node:assert/strict';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import { hasCode } from '../../src/domain/errors.js';
import { LocalPostgres } from '../../src/adapters/postgres/client/postgres.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

const never = new AbortController().signal;

describe('the local PostgreSQL of a node', () => {
  let server: PostgresServer;
  let postgres: LocalPostgres;

  const connect = (timeout: number): LocalPostgres =>
    new LocalPostgres({
      socketDir: server.folder,
      port: server.port,
      user: 'postgres',
      database: 'postgres',
      password: '',
      timeout,
    });

  before(async () => {
    server = await startPostgres();
  });
  after(() => server.stop());
  beforeEach(() => {
    postgres = connect(10_000);
  });
  afterEach(() => postgres.close());

  it('probe() reports the timeline of a primary, and that the primary accepts writes', async () => {
    assert.deepEqual(await postgres.state(never), { inRecovery: false });
    assert.deepEqual(await postgres.probe(never), { inRecovery: false, timeline: 1, takesWrites: true });
  });

  it('takes a primary with default_transaction_read_only for a promoted server, so that no switchover waits', async () => {
    const client = await server.connect();
    await client.query('ALTER ROLE ALL SET default_transaction_read_only = on');
    try {
      assert.deepEqual(await postgres.probe(never), { inRecovery: false, timeline: 1, takesWrites: true });
    } finally {
      await client.query('ALTER ROLE ALL RESET default_transaction_read_only');
      await client.end();
    }
  });

  it('reuses one connection, and reconnects if the server closes it', async () => {
    const client = await server.connect();
    const connections = async (): Promise<unknown> =>
      (await client.query("SELECT pid FROM pg_stat_activity WHERE application_name = 'pgcm'")).rows;
    try {
      await postgres.state(never);
      const first = await connections();
      await postgres.state(never);
      assert.deepEqual(await connections(), first);
      await client.query(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'pgcm'",
      );
      // The next query may still use the closed connection and fail. The query after it uses a new connection.
      await postgres.state(never).catch(() => undefined);
      assert.deepEqual(await postgres.state(never), { inRecovery: false });
      assert.notDeepEqual(await connections(), first);
    } finally {
      await client.end();
    }
  });

  it('a query to a frozen server times out, and later queries get correct answers', async () => {
    const impatient = connect(200);
    await impatient.state(never);
    const backend = await backendPid();
    process.kill(backend, 'SIGSTOP');
    try {
      await assert.rejects(impatient.state(never), (error) => hasCode(error, 'timed-out'));
    } finally {
      process.kill(backend, 'SIGCONT');
    }
    assert.deepEqual(await impatient.state(never), { inRecovery: false });
    impatient.close();
  });

  /** The pid of the backend that serves the connection of pgcm. */
  async function backendPid(): Promise<number> {
    const client = await server.connect();
    try {
      const { rows } = await client.query<{ pid: number }>(
        "SELECT pid FROM pg_stat_activity WHERE application_name = 'pgcm' ORDER BY backend_start DESC LIMIT 1",
      );
      return rows[0]?.pid ?? assert.fail('pgcm has no connection');
    } finally {
      await client.end();
    }
  }

  it('does not use TLS on the unix socket, even with PGSSLMODE=require', async () => {
    process.env['PGSSLMODE'] = 'require';
    try {
      assert.deepEqual(await postgres.state(never), { inRecovery: false });
    } finally {
      delete process.env['PGSSLMODE'];
    }
  });

  it('if nothing answers, the error names the socket and the port', async () => {
    const nowhere = new LocalPostgres({
      socketDir: server.folder,
      port: 1,
      user: 'postgres',
      database: 'postgres',
      password: '',
      timeout: 2_000,
    });
    await assert.rejects(
      nowhere.state(never),
      (error) => hasCode(error, 'unavailable') && error.message.includes(`${server.folder}, port 1`),
    );
  });
});
