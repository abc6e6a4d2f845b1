import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { Row } from '../../src/adapters/postgres/client/connection.js';
import { detachDatabases } from '../../src/operations/restore/clone.js';
import { startPostgres } from './postgres-server.js';
import { becomeServerUser } from './server-process.js';

export const needsPackages = 'test/contract/import-extensions.txt';

becomeServerUser();

it("a clone turns off the jobs of pg_cron, also in a read-only database, and leaves the application's alone", async (t) => {
  const server = await startPostgres({ settings: { shared_preload_libraries: 'pg_cron' } });
  t.after(() => server.stop());
  const query = async (sql: string, _?: AbortSignal, database?: string) => {
    const client = await server.connect(database);
    return (await client.query<Row>(sql).finally(() => client.end())).rows;
  };
  await query(`CREATE EXTENSION pg_cron; SELECT cron.schedule('0 0 1 1 *', 'SELECT'); CREATE TABLE job AS SELECT true AS active;
    ALTER DATABASE postgres SET default_transaction_read_only = on`);
  const notes = await detachDatabases({ query }, t.signal);
  assert.match(notes.join('\n'), /scheduled jobs of: pg_cron in postgres/);
  assert.deepEqual(await query('SELECT c.active AS cron, j.active AS own FROM cron.job c, public.job j'), [
    { cron: false, own: true },
  ]);
});
