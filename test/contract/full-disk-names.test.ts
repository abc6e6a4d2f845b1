import assert from 'node:assert/strict';
import { chmodSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { UnwritableNames, type ReplicationSession } from '../../src/domain/replication/replication.js';
import { barrierAround, listOf } from '../../src/domain/replication/synchronous-names.js';
import { PostgresReplication } from '../../src/adapters/postgres/replication/replication.js';
import { forever } from './etcd-support.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

describe('changing synchronous_standby_names when no new file can be made', () => {
  let server: PostgresServer;
  let session: ReplicationSession;
  let data: string;
  let file: string;

  const ask = async (sql: string): Promise<unknown> => {
    const client = await server.connect();
    const { rows } = await client.query<{ value: unknown }>(sql).finally(() => client.end());
    return rows[0]?.value;
  };
  const inUse = (): Promise<unknown> => ask(`SELECT current_setting('synchronous_standby_names') AS value`);

  before(async () => {
    server = await startPostgres();
    data = String(await ask(`SELECT current_setting('data_directory') AS value`));
    file = join(data, 'postgresql.auto.conf');
    await ask(`ALTER SYSTEM SET cluster_name = 'grüße'`);
    const local = { socketDir: server.folder, port: server.port, user: 'postgres', database: 'postgres' };
    session = await new PostgresReplication({ ...local, password: '', timeout: 5_000 }).connect(forever);
    await session.lock(forever);
    chmodSync(data, 0o500);
  });
  after(async () => {
    session.close();
    chmodSync(data, 0o700);
    await server.stop();
  });

  it('works any number of times, and the file does not grow', async () => {
    const sizes = new Set<number>();
    for (const round of [1, 2, 3]) {
      for (const names of [barrierAround(['pg02']), listOf([`pg0${round}`]), '']) {
        await session.setNames(names, forever);
        assert.equal(await inUse(), names);
      }
      sizes.add(statSync(file).size);
    }
    assert.equal(sizes.size, 1);
  });

  it('keeps the other settings, and ALTER SYSTEM removes the extra lines later', async () => {
    chmodSync(data, 0o700);
    await session.setNames(listOf(['pg03']), forever);
    chmodSync(data, 0o500);
    const lines = `SELECT array_agg(setting ORDER BY name) AS value FROM pg_file_settings WHERE sourcefile LIKE '%.auto.conf'`;
    assert.deepEqual(await ask(lines), ['grüße', listOf(['pg03'])]);
  });

  it("fails with PostgreSQL's own error if the file is read-only too", async () => {
    chmodSync(file, 0o400);
    await assert.rejects(
      session.setNames('', forever),
      (error) => error instanceof UnwritableNames && /auto\.conf\.tmp.*Permission denied/.test(error.message),
    );
    assert.equal(await inUse(), listOf(['pg03']));
  });
});
