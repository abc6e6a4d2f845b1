import assert from 'node:assert/strict';
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import type { Client } from 'pg';
import { hasCode } from '../../src/domain/errors.js';
import { KeptConnection } from '../../src/adapters/postgres/client/kept-connection.js';
import { WalDisk } from '../../src/adapters/postgres/client/wal-disk.js';
import { eventually } from '../support/eventually.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

const never = new AbortController().signal;
const LONG = 60_000;

describe("the check of the primary's disk", () => {
  let postgres: PostgresServer;
  let client: Client;
  let connection: KeptConnection;
  before(async () => {
    postgres = await startPostgres({ settings: { autovacuum: 'off', fsync: 'on' } });
    client = await postgres.connect();
    const login = { user: 'postgres', database: 'postgres', password: '', timeout: LONG };
    connection = new KeptConnection(
      { socketDir: postgres.folder, port: postgres.port, ...login },
      () => undefined,
    );
  });
  after(async () => {
    connection.close();
    await client.end();
    await postgres.stop();
  });

  const valueOf = async (expression: string): Promise<number> =>
    Number((await client.query<{ value: unknown }>(`SELECT ${expression} AS value`)).rows[0]?.value);
  const nextId = (): Promise<number> => valueOf('pg_snapshot_xmax(pg_current_snapshot())');

  it('writes to the disk of an idle server, but commits nothing', async () => {
    const writtenAt = (): number => statSync(join(postgres.data, 'pg_wal')).mtimeMs;
    const [disk, id, time] = [new WalDisk(connection), await nextId(), writtenAt()];
    for (let round = 0; round < 5; round += 1) await disk.check(LONG, never);
    assert.equal(await nextId(), id);
    assert.notEqual(writtenAt(), time);
  });

  it('lets a commit decide if it cannot write to the folder', async () => {
    const elsewhere = new WalDisk({
      query: async (...given) =>
        (await connection.query(...given)).map((row) => ({ ...row, data: join(postgres.folder, 'missing') })),
    });
    const id = await nextId();
    await elsewhere.check(LONG, never);
    assert.equal(await nextId(), id + 1);
  });

  it('notices that commits hang, although the disk takes other writes', async () => {
    const disk = new WalDisk(connection);
    const hangs = (): Promise<boolean> =>
      disk.check(1_000, never).then(
        () => false,
        (error: unknown) => hasCode(error, 'timed-out'),
      );
    // With commit_delay, a backend sleeps while it has the lock for writing WAL.
    const [holder, waiter] = [await postgres.connect(), await postgres.connect()];
    const { rows } = await holder.query<{ pid: number }>('SELECT pg_backend_pid() AS pid');
    const pid = rows[0]?.pid ?? assert.fail();
    const commit = `SELECT pg_logical_emit_message(true, '', '')`;
    await holder.query('SET commit_delay = 100000; SET commit_siblings = 0');
    const commits = [
      holder.query(`DO $$ BEGIN LOOP PERFORM (${commit}); COMMIT; END LOOP; END $$`).catch(() => undefined),
    ];
    try {
      await eventually(async () => {
        process.kill(pid, 'SIGSTOP');
        commits.push(waiter.query(commit));
        await hangs();
        if (await hangs()) return true;
        process.kill(pid, 'SIGCONT');
        return false;
      });
    } finally {
      process.kill(pid, 'SIGCONT');
      process.kill(pid, 'SIGINT');
    }
    await Promise.all(commits);
    await Promise.all([holder.end(), waiter.end()]);
    await eventually(async () => !(await hangs()));
  });
});
