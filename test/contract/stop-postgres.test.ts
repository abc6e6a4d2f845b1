import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { it } from 'node:test';
import { promisify } from 'node:util';
import { programFile } from '../../src/util/files/package-root.js';
import { BINARIES } from './binaries.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';
import { serverIdentity } from './server-process.js';

async function run(file: string, args: readonly string[]): Promise<string> {
  return (await promisify(execFile)(file, args, { ...serverIdentity(), env: {}, cwd: '/' })).stdout;
}

const stopPostgres = ({ data, folder, port }: PostgresServer, ...more: readonly string[]): Promise<string> =>
  run(process.execPath, [
    ...[programFile(), 'stop-postgres', '--postgres-data-dir', data],
    ...['--postgres-socket-dir', folder, '--postgres-port', String(port), ...more],
  ]);

const control = ({ data }: PostgresServer): Promise<string> => run(join(BINARIES, 'pg_controldata'), [data]);

it('pgcm stop-postgres shuts down cleanly despite an open transaction, and can be repeated', async (t) => {
  const server = await startPostgres();
  t.after(() => server.stop());
  await (await server.connect()).query('BEGIN; CREATE TABLE open (id int)');
  assert.equal(await stopPostgres(server), `PostgreSQL in ${server.data} has stopped\n`);
  assert.match(await control(server), /cluster state: +shut down$/m);
  assert.match(await stopPostgres(server), /does not run/);
});

it('pgcm stop-postgres also stops a server to which it cannot log in', async (t) => {
  const server = await startPostgres();
  t.after(() => server.stop());
  assert.match(
    await stopPostgres(server, '--replication-user', 'unknown'),
    /without a checkpoint.*\n.*has stopped/,
  );
  assert.match(await control(server), /cluster state: +shut down$/m);
});
