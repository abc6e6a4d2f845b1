import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { sessionUses } from '../../src/adapters/postgres/checkup/session-uses.js';
import { withConnection } from '../../src/adapters/postgres/client/connection.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

describe('what PostgreSQL shows of clients that need a session', () => {
  let postgres: PostgresServer;
  before(async () => {
    postgres = await startPostgres();
  });
  after(() => postgres.stop());

  const cases: readonly (readonly [feature: string | undefined, ...statements: string[]])[] = [
    ['advisory-lock', 'SELECT pg_advisory_lock(1)', 'SELECT 1'],
    ['listen', '/* app:jobs */ listen "jobs"'],
    ['setting', 'SET search_path TO other'],
    ['setting', 'SET SESSION statement_timeout = 5000'],
    ['setting', `SET app.tenant = '5'`],
    ['prepare', 'PREPARE one AS SELECT 1'],
    ['cursor', 'DECLARE c NO SCROLL CURSOR\nWITH HOLD FOR SELECT 1'],
    ['temporary-table', 'CREATE TEMP TABLE t ()'],
    ['dump', `SET application_name = 'pg_dump'`, 'BEGIN'],
    [undefined, 'BEGIN', 'SELECT pg_advisory_xact_lock(2)'],
    [undefined, 'BEGIN', 'SET LOCAL search_path TO other'],
    [undefined, `SET TIME ZONE 'UTC'`],
    [undefined, 'SET client_min_messages TO warning'],
    [undefined, `SELECT 'listen'`],
  ];
  for (const [feature, ...statements] of cases) {
    it(`finds ${feature ?? 'nothing'} after ${JSON.stringify(statements)}`, async () => {
      const client = await postgres.connect();
      try {
        const { rows } = await client.query<{ pid: number }>('SELECT pg_backend_pid() AS pid');
        for (const statement of statements) await client.query(statement);
        const { folder: socketDir, port } = postgres;
        const login = {
          socketDir,
          port,
          user: 'postgres',
          database: 'postgres',
          password: undefined,
          timeout: 10_000,
        };
        const uses = await withConnection(login, 10_000, new AbortController().signal, sessionUses);
        const found = uses.filter(({ pid }) => pid === rows[0]?.pid).map((use) => [use.feature, use.user]);
        assert.deepEqual(found, feature === undefined ? [] : [[feature, 'postgres']]);
      } finally {
        await client.end();
      }
    });
  }
});
