import assert from 'node:assert/strict';
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it, type TestContext } from 'node:test';
import { quoteText } from '../../src/adapters/postgres/settings/settings.js';
import { NO_ARCHIVE } from '../../src/domain/backup/backup.js';
import { killRestored } from '../../src/operations/restore/separate-server.js';
import { eventually } from '../support/eventually.js';
import { NativeCluster } from './native-cluster.js';
import type { NativeMember } from './native-member.js';
import { askOnce, clientOf } from './postgres-client.js';
import { becomeServerUser, serverFolder } from './server-process.js';

becomeServerUser();

const ROWS = `SELECT string_agg(name, ', ' ORDER BY name) FROM t`;
const patiently = { limit: 90_000, every: 200 };

async function pgcm(member: NativeMember, ...args: string[]): Promise<string> {
  const { status, stdout, stderr } = await member.pgcm(...args);
  assert.equal(status, 0, stdout + stderr);
  return stdout;
}

describe('from the backups of a cluster', () => {
  const folder = serverFolder('second-site');
  const [repository, kit] = [join(folder.path, 'repository'), join(folder.path, 'kit.json')];
  let source: NativeCluster;
  let primary: NativeMember;

  before(async () => {
    mkdirSync(repository);
    source = await NativeCluster.prepare();
    primary = await source.create();
    await source.primary();
    await primary.ask('CREATE TABLE t (name text)');
    await pgcm(primary, 'backup', 'setup', repository, '--verify-every', '0');
    await archive('in the backup');
    await pgcm(primary, 'backup', 'now');
    writeFileSync(kit, await pgcm(primary, 'backup', 'kit'));
  });
  after(async () => {
    await source.remove();
    folder.remove();
  });

  async function otherSite(t: TestContext): Promise<readonly [NativeCluster, NativeMember]> {
    const site = await NativeCluster.prepare();
    const host = site.add('far1');
    t.after(async () => {
      await host.stop();
      await killRestored(`${host.data}.pgcm-follow`);
      await site.remove();
    });
    return [site, host];
  }

  /** Commits a row. @returns the name of its segment, which is then complete */
  async function commit(member: NativeMember, row: string): Promise<string> {
    await member.ask(`INSERT INTO t VALUES ('${row}')`);
    return String(await member.ask('SELECT pg_walfile_name(pg_switch_wal())'));
  }

  const isArchived = (segment: string): boolean =>
    readdirSync(join(repository, 'archive'), { recursive: true, encoding: 'utf8' }).some(
      (file) => file.includes(`${segment}-`) && file.endsWith('.zst'),
    );

  async function archive(row: string): Promise<void> {
    const segment = await commit(primary, row);
    await eventually(() => isArchived(segment), patiently);
  }

  it('a clone gets every archived row, and archives nothing, despite ALTER SYSTEM in the source', async (t) => {
    const [site, clone] = await otherSite(t);
    // This value gets into the backup, and outranks every setting of pgcm.
    const command = String(await primary.ask('SHOW archive_command'));
    await primary.ask(`ALTER SYSTEM SET archive_command = ${quoteText(command)}`);
    await pgcm(primary, 'backup', 'now');
    await primary.ask('ALTER SYSTEM RESET archive_command');
    await archive('in the archive');
    await pgcm(clone, 'create', '--from-backup', kit, '--clone');
    clone.start();
    await site.primary();
    assert.equal(await clone.ask(ROWS), 'in the archive, in the backup');
    // A promotion pauses the archiver for a moment.
    await eventually(async () => (await clone.ask('SHOW archive_command')) !== '', patiently);
    assert.equal(await clone.ask('SHOW archive_command'), NO_ARCHIVE);
    const segment = await commit(clone, 'in the clone');
    const isDone = `SELECT last_archived_wal >= '${segment}' FROM pg_stat_archiver WHERE length(last_archived_wal) = 24`;
    await eventually(async () => (await clone.ask(isDone)) === true, patiently);
    assert.equal(isArchived(segment), false);
  });

  it('a delayed follower takes over with the rows that its delay has held back', async (t) => {
    const [site, follower] = await otherSite(t);
    // No backup is as old as the delay, so the follower begins with the first one.
    await pgcm(follower, 'follow', 'begin', '--from-backup', kit, '--delay', '1h');
    follower.start('follow', 'run');
    for (const row of ['delayed', 'delayed too']) await archive(row);
    const read = (): Promise<unknown> =>
      askOnce(clientOf({ host: join(follower.state, 'follower'), port: 5432 }), ROWS).catch(String);
    await eventually(async () => (await read()) === 'in the backup', patiently);

    const rows = await primary.ask(ROWS);
    await Promise.all([primary.crash(), follower.stop()]);
    // Without --force, the command first watches whether the source stays silent.
    await pgcm(follower, 'create', '--from-backup', kit, '--force');
    follower.start();
    await site.primary();
    assert.equal(await follower.ask(ROWS), rows);
    const segment = await commit(follower, 'after the takeover');
    await eventually(() => isArchived(segment), patiently);
  });
});
