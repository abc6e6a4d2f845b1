import assert from 'node:assert/strict';
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import { PgBackRest } from '../../src/adapters/pgbackrest/pgbackrest.js';
import { FOR_HOST, Room } from '../../src/adapters/postgres/disk/room.js';
import { ARCHIVE_COMMAND, type BackupPolicy } from '../../src/domain/backup/backup.js';
import { Flush } from '../../src/operations/backup/flush.js';
import { LocalBackups, type TaskParts } from '../../src/operations/backup/local.js';
import { folderGround } from '../../src/operations/restore/ground.js';
import { recover } from '../../src/operations/restore/recover.js';
import { findRoute } from '../../src/operations/restore/route.js';
import { killRestored, SeparateServer } from '../../src/operations/restore/separate-server.js';
import { eventually } from '../support/eventually.js';
import { optionsOf, startPostgres } from './postgres-server.js';
import { becomeServerUser, serverFolder } from './server-process.js';

becomeServerUser();

it('a restore keeps the transactions that were prepared before, during and after the backup', async (t) => {
  const { signal } = t;
  const folder = serverFolder('prepared');
  const gate = join(folder.path, 'gate');
  const ground = folderGround(join(folder.path, 'copy'));
  const source = await startPostgres({
    settings: {
      max_prepared_transactions: '5',
      archive_mode: 'on',
      archive_command: `while [ -e ${gate} ]; do sleep 0.05; done; ${ARCHIVE_COMMAND.replace('STATE', folder.path)}`,
    },
  });
  t.after(async () => {
    await killRestored(ground.data);
    await source.stop();
    folder.remove();
  });
  const ask = async (text: string): Promise<string> => {
    const client = await source.connect();
    const { rows } = await client.query<unknown[]>({ text, rowMode: 'array' }).finally(() => client.end());
    return String(rows[0]?.[0]);
  };
  const prepare = async (name: string): Promise<void> => {
    const client = await source.connect();
    await client
      .query(`BEGIN; INSERT INTO t VALUES (0); PREPARE TRANSACTION '${name}'`)
      .finally(() => client.end());
  };
  const options = optionsOf(source, folder.path);
  const record = { timeline: 1, system: await ask('SELECT system_identifier FROM pg_control_system()') };
  const read = () => Promise.resolve({ kind: 'record', record });
  const backups = new LocalBackups(options, { record: { read } } as unknown as TaskParts);
  const tool = new PgBackRest(options);
  const policy = { isOn: true, keep: '1', scratch: '' } as BackupPolicy;
  await tool.configure(
    { id: 'r', options: { path: join(folder.path, 'repository') }, authority: '' },
    policy,
  );
  await tool.createStanza(signal);
  await ask('CREATE TABLE t (id int)');
  await prepare('a');

  // pgBackRest lists the files only when the segment before its checkpoint is archived.
  writeFileSync(gate, '');
  const checkpoint = () => ask('SELECT checkpoint_lsn FROM pg_control_checkpoint()');
  const earlier = await checkpoint();
  const backup = backups.backUp(true, () => undefined, signal);
  await eventually(async () => (await checkpoint()) !== earlier);
  for (const name of ['b', 'c', 'd']) await prepare(name);
  await ask('CHECKPOINT');
  rmSync(gate);
  await backup;
  await prepare('e');
  const flush = new Flush('', backups);
  while ((await flush.follow(signal)) !== undefined);

  const server = new SeparateServer(options, ground.data, join(folder.path, 'copy'));
  const route = await findRoute(tool, { kind: 'end' }, signal);
  const room = new Room('the restore', options.member, FOR_HOST);
  await recover(
    { options, tool, route, server, ground, room, as: 'copy', onProgress: () => undefined },
    signal,
  );
  assert.deepEqual(
    await server.query(`SELECT string_agg(gid, '' ORDER BY gid) AS names FROM pg_prepared_xacts`, signal),
    [{ names: 'abcde' }],
  );
});
