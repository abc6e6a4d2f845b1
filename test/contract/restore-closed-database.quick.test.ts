import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { Row } from '../../src/adapters/postgres/client/connection.js';
import { detachDatabases } from '../../src/operations/restore/clone.js';
import { disableSubscriptions } from '../../src/operations/restore/logical.js';
import { startPostgres } from './postgres-server.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

const SUBSCRIPTION =
  'SELECT datallowconn, subenabled, subslotname FROM pg_subscription JOIN pg_database d ON d.oid = subdbid';

for (const [what, subslotname] of [
  ['a restore', 'feed'],
  ['a clone', null],
] as const)
  it(`${what} disables the subscription of a database that allows no connections, and leaves it closed`, async (t) => {
    const server = await startPostgres({ settings: { max_logical_replication_workers: '0' } });
    t.after(() => server.stop());
    const query = async (sql: string, _?: AbortSignal, database?: string): Promise<readonly Row[]> => {
      const client = await server.connect(database);
      return (await client.query<Row>(sql).finally(() => client.end())).rows;
    };
    await query('CREATE DATABASE "old ""shop"');
    await query(
      `CREATE SUBSCRIPTION feed CONNECTION 'host=${server.folder}' PUBLICATION feed WITH (connect = false); ALTER SUBSCRIPTION feed ENABLE`,
      t.signal,
      'old "shop',
    );
    await query(
      'ALTER DATABASE "old ""shop" ALLOW_CONNECTIONS false; ALTER DATABASE postgres SET default_transaction_read_only = on',
    );
    await (what === 'a clone'
      ? detachDatabases({ query }, t.signal)
      : disableSubscriptions({ query }, t.signal));
    assert.deepEqual(await query(SUBSCRIPTION), [{ datallowconn: false, subenabled: false, subslotname }]);
    assert.deepEqual(await query('SELECT datname FROM pg_database WHERE NOT datallowconn ORDER BY 1'), [
      { datname: 'old "shop' },
      { datname: 'template0' },
    ]);
  });
