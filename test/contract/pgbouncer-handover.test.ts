import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, afterEach, before, describe, it } from 'node:test';
import { handOverPort } from '../../src/adapters/pgbouncer/port-handover.js';
import { startPgBouncer, type PgBouncerServer } from './pgbouncer-server.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';
import { ServerProcess } from './server-process.js';
import { pgbouncerProgram } from './binaries.js';
import { eventually } from '../support/eventually.js';

const never = new AbortController().signal;

describe('a PgBouncer that hands its port to a new process', () => {
  let postgres: PostgresServer;
  let old: PgBouncerServer;
  let next: ServerProcess | undefined;
  before(async () => (postgres = await startPostgres()));
  after(() => postgres.stop());
  afterEach(async () => {
    await next?.end('SIGKILL');
    await old.stop();
  });

  const start = async (version: 'new' | 'old', settings: string): Promise<void> => {
    old = await startPgBouncer({
      version,
      settings,
      databases: `app = host=127.0.0.1 port=${postgres.port} dbname=postgres`,
    });
  };
  const handOver = (onFree: () => void): Promise<void> =>
    handOverPort(
      {
        socketDir: old.folder,
        port: old.port,
        user: 'pgbouncer',
        password: 'secret',
        database: 'pgbouncer',
        timeout: 10_000,
      },
      onFree,
      never,
    );
  const pid = (): string => readFileSync(join(old.folder, 'pgbouncer.pid'), 'utf8');

  for (const shares of [1, 0]) {
    it(`ends its transaction while the new one serves, with so_reuseport = ${shares}`, async () => {
      await start('new', `so_reuseport = ${shares}`);
      const [first, client] = [pid(), await old.connect('app')];
      await client.query('BEGIN');
      const ended = handOver(() => (next = new ServerProcess(pgbouncerProgram('new'), [old.iniFile])));
      await eventually(() => old.log().includes('WAIT_FOR_SERVERS'), { limit: 30_000 });
      const other = await old.connect('app');
      await other.query('SELECT 1');
      await client.query('SELECT 1');
      await client.query('COMMIT');
      await ended;
      await eventually(() => !old.running);
      await other.query('SELECT 1');
      await other.end();
      assert.notEqual(pid(), first);
      assert.notEqual((await old.bouncer.databases(never)).length, 0);
    });
  }

  it('a version that cannot do so is left as it is', async () => {
    await start('old', 'so_reuseport = 1');
    await assert.rejects(
      handOver(() => assert.fail()),
      /1\.18.* cannot hand over its port/,
    );
    assert.ok(old.running && existsSync(old.socket) && pid() !== '');
  });
});
