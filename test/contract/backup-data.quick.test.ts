import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { PgBackRest } from '../../src/adapters/pgbackrest/pgbackrest.js';
import { ARCHIVE_COMMAND, type BackupPolicy } from '../../src/domain/backup/backup.js';
import { EMPTY_SPEC } from '../../src/domain/operations/spec.js';
import { mayExpire } from '../../src/domain/permits/expiry.js';
import { LocalBackups, type TaskParts } from '../../src/operations/backup/local.js';
import { Flush } from '../../src/operations/backup/flush.js';
import { optionsOf, startPostgres, type PostgresServer } from './postgres-server.js';
import { becomeServerUser, serverFolder } from './server-process.js';

becomeServerUser();
const { signal } = new AbortController();

describe('the backups of one server without daemons', () => {
  const folder = serverFolder('backups');
  const path = join(folder.path, 'repository');
  const policy = { isOn: true, keep: '1', scratch: '' } as BackupPolicy;
  const labels: string[] = [];
  let server: PostgresServer;
  let tool: PgBackRest;
  let backups: LocalBackups;
  /** A segment from before the first backup. */
  let earliest: string;
  const hasEarliest = () =>
    readdirSync(path, { recursive: true }).some((one) => one.includes(`/${earliest}-`));

  async function ask(text: string): Promise<string> {
    const client = await server.connect();
    const { rows } = await client.query<unknown[]>({ text, rowMode: 'array' }).finally(() => client.end());
    return String(rows[0]?.[0]);
  }
  async function flush(): Promise<void> {
    const request = new Flush('', backups);
    while ((await request.follow(signal)) !== undefined);
  }
  const backUp = async (isFull: boolean) =>
    labels.push(await backups.backUp(isFull, () => undefined, signal));
  const verify = (label?: string) => backups.verify(policy, label, () => undefined, signal);

  before(async () => {
    server = await startPostgres({
      settings: { archive_mode: 'on', archive_command: ARCHIVE_COMMAND.replace('STATE', folder.path) },
    });
    const options = optionsOf(server, folder.path);
    const record = { timeline: 1, system: await ask('SELECT system_identifier FROM pg_control_system()') };
    const read = () => Promise.resolve({ kind: 'record', record });
    backups = new LocalBackups(options, { record: { read } } as unknown as TaskParts);
    tool = new PgBackRest(options);
    await tool.configure({ id: 'r', options: { path }, authority: '' }, policy);
    await tool.createStanza(signal);
    await ask('CREATE TABLE goods AS SELECT 1 AS id');
    earliest = await ask('SELECT pg_walfile_name(pg_switch_wal())');
    await flush();
    for (const isFull of [true, true, false]) await backUp(isFull);
    writeFileSync(
      join(server.data, await ask(`SELECT pg_relation_filepath('goods')`)),
      Buffer.alloc(8_192, 255),
    );
    await backUp(true);
  });
  after(async () => {
    await server.stop();
    folder.remove();
  });

  it('a backup with a bad page fails its verification', async () => {
    await assert.rejects(verify(), /pg_amcheck on pg01 rejects the data/);
  });

  it('the WAL from before the first backup stays while no backup expires', async () => {
    const { allBackups } = await tool.inventory(signal);
    const spec = { ...EMPTY_SPEC, backup: { ...policy, keep: '3' } };
    const evidence = { allBackups, ranges: [], newest: labels[2], firstBackupAt: allBackups[0]?.endedAt };
    await backups.expire(mayExpire({ spec }, evidence) ?? assert.fail(), signal);
    assert.equal(hasEarliest(), true);
    const afterInterruption = mayExpire({ spec }, { ...evidence, firstBackupAt: new Date(0).toISOString() });
    assert.equal(afterInterruption?.scope.includesWal, true);
  });

  it('an expiry deletes only what its permit names, and an older backup then still passes', async () => {
    const { allBackups } = await tool.inventory(signal);
    const permit =
      mayExpire({ spec: { ...EMPTY_SPEC, backup: policy } }, { allBackups, ranges: [], newest: labels[2] }) ??
      assert.fail();
    await assert.rejects(tool.removeBackup(permit, labels[1] ?? '', signal), /has not expired/);
    await backups.expire(permit, signal);
    assert.equal(hasEarliest(), false);
    await tool.removeBackup(permit, labels[0] ?? '', signal);
    assert.deepEqual(
      (await tool.inventory(signal)).allBackups.map(({ label }) => label),
      labels.slice(1),
    );
    assert.equal(await verify(labels[2]), labels[2]);
  });

  it('a verification fails if its replay ends in the last segment, or before it', async () => {
    await ask('CREATE TABLE later AS SELECT generate_series(1, 1000)');
    const name = await ask('SELECT pg_walfile_name(pg_current_wal_lsn())');
    await flush();
    const fetched = join(folder.path, name);
    await tool.fetch(name, fetched, await ask('SHOW data_directory'), signal);
    const stored =
      readdirSync(path, { recursive: true })
        .map(String)
        .find((one) => one.includes(`/${name}-`)) ?? assert.fail();
    rmSync(join(path, stored));
    writeFileSync(join(path, stored.replace(/\.zst$/, '')), readFileSync(fetched).fill(0, 32_768, 36_864));
    await assert.rejects(verify(labels[2]), new RegExp(`${name} is damaged`));
    // A segment without records ends the replay as a missing one does, but nothing waits for its arrival.
    writeFileSync(join(path, stored.replace(/\.zst$/, '')), Buffer.alloc(2 ** 24));
    await assert.rejects(verify(labels[2]), /the archive has a gap/);
  });

  it('an administrator can apply the plain retention with pgBackRest', async () => {
    execFileSync('pgbackrest', [`--config=${folder.path}/pgbackrest.conf`, '--stanza=pgcm', 'expire']);
    assert.equal((await tool.inventory(signal)).allBackups[0]?.label, labels[3]);
  });
});
