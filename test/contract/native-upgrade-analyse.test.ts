import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Client } from 'pg';
import { analyseDatabase } from '../../src/operations/upgrade/analyse.js';
import { eventually } from '../support/eventually.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

describe('ANALYZE after an upgrade', () => {
  let server: PostgresServer;
  let client: Client;
  before(async () => {
    server = await startPostgres({ settings: { autovacuum: 'off' } });
    client = await server.connect();
  });
  after(async () => {
    await client.end();
    await server.stop();
  });

  const analyse = (): Promise<void> => {
    const login = { socketDir: server.folder, port: server.port, user: 'postgres', database: 'postgres' };
    return analyseDatabase(
      { ...login, password: undefined, timeout: 60_000 },
      new AbortController().signal,
      3,
    );
  };
  const analysed = async (): Promise<string> => {
    await client.query('SELECT pg_stat_clear_snapshot()');
    const { rows } = await client.query<{ tablename: string }>(
      "SELECT tablename FROM pg_stats WHERE schemaname = 'public' ORDER BY 1",
    );
    return rows.map(({ tablename }) => tablename).join();
  };

  it('goes on beside a table that is busy, and follows tables that are dropped or renamed', async () => {
    await client.query(`CREATE TABLE "a; b" AS SELECT 1 AS n; CREATE MATERIALIZED VIEW m AS SELECT 1 AS n;
      CREATE TABLE gone AS SELECT generate_series(1, 9000) AS n; CREATE TABLE old AS TABLE gone;
      CREATE TABLE p (n int) PARTITION BY LIST (n); CREATE TABLE p1 PARTITION OF p DEFAULT; INSERT INTO p VALUES (1)`);
    await client.query('BEGIN; DROP TABLE gone; ALTER TABLE old RENAME TO renamed');
    const done = analyse();
    await eventually(async () => (await analysed()) === 'a; b,m,p,p1');
    await client.query('COMMIT');
    await done;
    assert.equal(await analysed(), 'a; b,m,p,p1,renamed');
  });

  it('reports the error of a table', async () => {
    await client.query(`CREATE FUNCTION f(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN 1; END';
      CREATE INDEX ON renamed (f(n));
      CREATE OR REPLACE FUNCTION f(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN 1 / 0; END'`);
    await assert.rejects(analyse(), (error: Error) => (error.cause as { code: string }).code === '22012');
  });
});
