import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { refreshClone } from '../../src/cli/backup/refresh-clone.js';
import type { CommandContext } from '../../src/cli/context.js';
import { run } from '../../src/cli/run.js';
import { NO_ARCHIVE } from '../../src/domain/backup/backup.js';
import { newSecrets, writeSecrets } from '../../src/setup/certificates/cluster-secrets.js';
import { isScramHashOf } from '../../src/util/crypto/scram.js';
import { eventually } from '../support/eventually.js';
import { forever } from './etcd-support.js';
import { NativeCluster } from './native-cluster.js';
import { POSTGRES_PORT, type NativeMember } from './native-member.js';
import { becomeServerUser, serverFolder } from './server-process.js';
import { SetupHost } from './setup-host.js';

becomeServerUser();

const ROWS = `SELECT string_agg(name, ', ' ORDER BY name) FROM t`;
const HASHES = `SELECT string_agg(rolpassword, ' ' ORDER BY rolname) FROM pg_authid WHERE rolname IN ('replicator', 'Shop', 'tester')`;
const PASSPHRASE = 'only-production-has-this';
const patiently = { limit: 90_000, every: 50 };

async function pgcm(member: NativeMember, ...args: string[]): Promise<string> {
  const { status, stdout, stderr } = await member.pgcm(...args);
  assert.equal(status, 0, stdout + stderr);
  return stdout;
}

describe('the refresh of a clone', () => {
  const folder = serverFolder('refresh');
  const path = (name: string): string => join(folder.path, name);
  let source: NativeCluster;
  let staging: NativeCluster;
  let production: NativeMember;
  let clone: NativeMember;

  /** `pgcm init`, without its need for root and the package. @returns the exit status, and then the output */
  async function refresh(
    member: NativeMember,
    flags: string[] = [],
    kit = 'kit',
    signal = forever,
  ): Promise<string> {
    const host = new SetupHost(member.folder, member.state);
    await writeSecrets(
      host,
      newSecrets('15', {
        dataDirectory: member.data,
        configFile: '',
        port: POSTGRES_PORT,
        socketDir: member.folder,
      }),
    );
    let said = '';
    const output = { isTerminal: false, write: (text: string) => void (said += text) };
    const init = () =>
      Promise.resolve({ run: (context: CommandContext<'init'>) => refreshClone(context, host) });
    const args = [
      'init',
      '--from-backup',
      path(kit),
      '--clone',
      '--discard-data',
      '--config-file',
      member.configFile,
    ];
    const status = await run([...args, ...flags], {}, { stdout: output, stderr: output }, signal, {
      init,
    } as Parameters<typeof run>[4]);
    return `${status} ${said}`;
  }

  async function archive(row: string): Promise<void> {
    await production.ask(`INSERT INTO t VALUES ('${row}')`);
    const segment = String(await production.ask('SELECT pg_walfile_name(pg_switch_wal())'));
    await eventually(
      () => stored().some((file) => file.includes(`${segment}-`) && file.endsWith('.zst')),
      patiently,
    );
  }

  const stored = () => readdirSync(path('repository'), { recursive: true, encoding: 'utf8' });
  const untilRestoring = ({ data }: NativeMember) =>
    eventually(() => existsSync(`${data}.pgcm-restore`), patiently);

  /** Also checks that no other data, and no key of production, is left. */
  async function assertRows(rows: string): Promise<void> {
    for (const member of staging.members) {
      assert.equal(await member.ask(ROWS), rows);
      assert.deepEqual(
        readdirSync(dirname(member.data)).filter((name) => /\.pgcm-(kept|restore)/.test(name)),
        [],
      );
      assert.equal(spawnSync('grep', ['-rlF', PASSPHRASE, member.state], { encoding: 'utf8' }).stdout, '');
    }
  }

  before(async () => {
    for (const name of ['repository', 'own', 'empty']) mkdirSync(path(name));
    writeFileSync(path('passphrase'), PASSPHRASE);
    [source, staging] = [await NativeCluster.prepare(), await NativeCluster.prepare()];
    production = await source.create();
    await source.primary();
    await production.ask('CREATE TABLE t (name text)');
    await production.ask(`CREATE ROLE "Shop" LOGIN PASSWORD 'of production'`);
    await pgcm(
      production,
      'backup',
      'setup',
      path('repository'),
      '--passphrase-file',
      path('passphrase'),
      '--verify-every',
      '0',
    );
    await pgcm(production, 'backup', 'now');
    writeFileSync(path('kit'), await pgcm(production, 'backup', 'kit'));
    clone = staging.add();
    await pgcm(clone, 'create', '--from-backup', path('kit'), '--clone');
    clone.start();
    await staging.primary();
    await clone.ask(`INSERT INTO t VALUES ('staging')`);
    await clone.ask(`CREATE ROLE tester LOGIN PASSWORD 'of staging'`);
  });
  after(async () => {
    await Promise.all([source.remove(), staging.remove()]);
    folder.remove();
  });

  async function assertNewPassword(role: string): Promise<void> {
    const lines = readFileSync(join(clone.state, 'clone-passwords'), 'utf8').split('\n');
    const password = lines.findLast((line) => line.startsWith(`${role}:`))?.slice(role.length + 1);
    const hash = String(await clone.ask(`SELECT rolpassword FROM pg_authid WHERE rolname = '${role}'`));
    assert.deepEqual(
      [isScramHashOf(password ?? '', hash), isScramHashOf('of production', hash)],
      [true, false],
    );
  }

  it('begins with new passwords', () => assertNewPassword('Shop'));

  it('is refused in production, even with --force', async () => {
    assert.match(await refresh(production, ['--force']), /^1 .*not marked as a clone/s);
  });

  it('changes nothing in a dry run, or with an empty, unreadable or damaged repository', async () => {
    assert.match(await refresh(clone, ['--dry-run', '--json']), /^0 .*"result":"planned"/s);
    assert.match(await refresh(clone, ['--repository', path('empty')]), /^1 .*is empty/s);
    writeFileSync(path('wrong'), readFileSync(path('kit'), 'utf8').replace(PASSPHRASE, 'wrong'));
    assert.match(await refresh(clone, [], 'wrong'), /^1 .*passphrase/s);
    const bundle = join(
      path('repository'),
      stored().find((one) => one.endsWith('F/bundle')) ?? assert.fail(),
    );
    renameSync(bundle, path('bundle'));
    const said = await refresh(clone);
    renameSync(path('bundle'), bundle);
    assert.match(said, /^1 .*could not restore/s);
    await assertRows('staging');
  });

  it('keeps the data if pgcm is killed during the restore', async () => {
    const said = refresh(clone);
    await untilRestoring(clone);
    await clone.stop('SIGKILL');
    clone.start();
    assert.match(await said, /^1 .*was interrupted/s);
    await assertRows('staging');
  });

  it("outlives its command, detaches the new data, and keeps the clone's passwords", async () => {
    await production.ask(`CREATE ROLE later LOGIN PASSWORD 'of production'`);
    await production.ask(
      `CREATE SUBSCRIPTION orders CONNECTION 'host=/nonexistent' PUBLICATION orders WITH (connect = false)`,
    );
    await archive('first');
    const [hashes, command] = [await clone.ask(HASHES), new AbortController()];
    const interrupted = refresh(clone, [], 'kit', command.signal);
    await untilRestoring(clone);
    command.abort();
    assert.match(await interrupted, /The operation goes on/);
    assert.match(
      await refresh(clone),
      /^0 .*An earlier refresh.*for these roles: later\..*old data is deleted/s,
    );
    await assertRows('first');
    assert.equal(await clone.ask(HASHES), hashes);
    await assertNewPassword('later');
    assert.equal(await clone.ask('SELECT subslotname IS NULL FROM pg_subscription'), true);
    assert.equal(await clone.ask(`SELECT to_regrole('pgcm_proxy') IS NOT NULL`), true);
    await eventually(async () => (await clone.ask('SHOW archive_command')) === NO_ARCHIVE, patiently);
  });

  it("admits the clone's proxies without its command, although production has no role for them", async () => {
    const proxy = `SELECT rolpassword FROM pg_authid WHERE rolname = 'pgcm_proxy' AND has_function_privilege(oid, 'pgcm.clients()', 'EXECUTE')`;
    // As in a clone of 0.6.0.
    await clone.ask(
      `ALTER ROLE pgcm_proxy LOGIN PASSWORD 'shared'; GRANT EXECUTE ON FUNCTION pgcm.clients() TO pgcm_proxy`,
    );
    const [hash, command] = [await clone.ask(proxy), new AbortController()];
    assert.match(String(hash), /^SCRAM/);
    await clone.ask(`INSERT INTO t VALUES ('staging')`);
    const interrupted = refresh(clone, [], 'kit', command.signal);
    await untilRestoring(clone);
    command.abort();
    await interrupted;
    // A dry run waits for the earlier refresh.
    assert.match(await refresh(clone, ['--dry-run']), /^0 /);
    await assertRows('first');
    assert.equal(await clone.ask(proxy), hash);
  });

  it('works from a standby of a clone with backups, after production has raised a limit', async () => {
    const [second, third] = [staging.add(), staging.add()];
    for (const member of [second, third]) member.start();
    await staging.isComplete();
    await pgcm(clone, 'backup', 'setup', path('own'), '--verify-every', '0');
    await pgcm(clone, 'backup', 'now');
    writeFileSync(path('own-kit'), await pgcm(clone, 'backup', 'kit'));
    assert.match(await refresh(clone, [], 'own-kit'), /^1 .*own backups/s);
    await clone.ask(`INSERT INTO t VALUES ('staging')`);
    await pgcm(production, 'config', 'set', 'max_locks_per_transaction=99', '--restart', '--force');
    await archive('second');
    const histories = () => stored().filter((one) => /\d\.history$/.test(one));
    const before = histories();
    assert.match(await refresh(second), /^0 /);
    await staging.isComplete();
    await assertRows('first, second');
    await pgcm(second, 'backup', 'now');
    await pgcm(second, 'backup', 'verify');
    assert.deepEqual(histories(), before);
  });

  it('refuses the repository of another database', async (t) => {
    const other = await NativeCluster.start(1);
    t.after(() => other.remove());
    await pgcm(other.member('pg01'), 'backup', 'setup', path('empty'), '--verify-every', '0');
    writeFileSync(path('other-kit'), await pgcm(other.member('pg01'), 'backup', 'kit'));
    assert.match(await refresh(clone, [], 'other-kit'), /^1 .*another database/s);
  });
});
