import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { newClient } from '../../src/adapters/postgres/client/login.js';
import { finishingStatements } from '../../src/domain/routing/session-settings.js';
import { eventually } from '../support/eventually.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

const SHOWN = `SELECT concat_ws(', ', current_setting('default_transaction_isolation'),
  current_setting('statement_timeout'), current_setting('idle_session_timeout')) AS settings`;

describe("a proxy's session in a database with defaults", () => {
  let primary: PostgresServer;
  let standby: PostgresServer;
  before(async () => {
    primary = await startPostgres();
    standby = await startPostgres({ standbyOf: primary });
    const [writer, reader] = [await primary.connect(), await standby.connect()];
    await writer.query(`CREATE ROLE probe LOGIN;
      ALTER DATABASE postgres SET default_transaction_isolation = serializable;
      ALTER DATABASE postgres SET statement_timeout = '1min';
      ALTER DATABASE postgres SET idle_session_timeout = '2min'`);
    await eventually(async () => (await reader.query('TABLE pg_db_role_setting')).rows.length > 0);
    await Promise.all([writer.end(), reader.end()]);
  });
  after(async () => {
    await standby.stop();
    await primary.stop();
  });

  it('has no timeouts, and works on a standby', async (test) => {
    for (const { port } of [standby, primary]) {
      const login = { host: '127.0.0.1', port, user: 'probe', database: 'postgres', password: '' };
      const session = newClient({ ...login, mayBePooled: true });
      test.after(() => session.close());
      await session.connect();
      assert.deepEqual((await session.client.query(SHOWN)).rows, [{ settings: 'read committed, 0, 0' }]);
    }
  });

  it('changes no backend but the one that has answered its login', async (test) => {
    const client = await primary.connect();
    test.after(() => client.end());
    await client.query(finishingStatements(-2_147_483_648));
    assert.deepEqual((await client.query(SHOWN)).rows, [{ settings: 'serializable, 1min, 2min' }]);
  });
});
