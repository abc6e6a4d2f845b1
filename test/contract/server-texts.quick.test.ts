import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { withConnection } from '../../src/adapters/postgres/client/connection.js';
import { describeError } from '../../src/domain/errors.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';
import { withoutStatements } from '../../src/util/text/postgres-texts.js';

describe("PostgreSQL's errors", () => {
  let postgres: PostgresServer;
  before(async () => {
    postgres = await startPostgres();
  });
  after(() => postgres.stop());

  const errorOf = (sql: string) =>
    withConnection(
      {
        socketDir: postgres.folder,
        port: postgres.port,
        user: 'postgres',
        password: undefined,
        database: 'postgres',
        timeout: 60_000,
      },
      60_000,
      AbortSignal.timeout(60_000),
      (connection) => connection.query(sql),
    ).then(() => assert.fail(`no error: ${sql}`), describeError);

  it('show a value to the administrator, and to nobody else', async () => {
    for (const sql of [
      `SELECT to_date('2030-xyzzy', 'YYYY-Mon')`,
      `SELECT to_tsquery('xyzzy & &')`,
      `SELECT date_part('xyzzy', now())`,
      `SELECT '<xyzzy'::jsonpath, 1 xyzzy xyzzy`,
      `SELECT set_config('work_mem', 'xyzzy', true)`,
      `DO $$ BEGIN RAISE 'Gehalt von xyzzy › ist zu hoch'; END $$`,
      `DO $$ BEGIN RAISE 'xyzzy' USING ERRCODE = 'disk_full'; END $$`,
      `DO $$ BEGIN ASSERT false, 'xyzzy'; END $$`,
      `DO $$ BEGIN EXECUTE 'SELECT ' || 'xyzzy'; END $$`,
    ]) {
      const error = await errorOf(sql);
      assert.match(error, /xyz/);
      assert.doesNotMatch(withoutStatements(error), /xyz|hoch/, sql);
    }
  });

  it("keep PostgreSQL's words if they quote only names", async () => {
    for (const [sql, words] of [
      ['TABLE orders', /relation "orders" does not exist/],
      ['BEGIN READ ONLY; CREATE TABLE t ()', /cannot execute CREATE TABLE in a read-only transaction/],
      ['SET statement_timeout = 1; DO $$ BEGIN PERFORM pg_sleep(60); END $$', /statement timeout/],
    ] as const)
      assert.match(withoutStatements(await errorOf(sql)), words);
  });
});
