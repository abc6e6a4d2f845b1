import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import {
  closeSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  rmdirSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { readKit } from '../../src/cli/backup/kit.js';
import { isScramHashOf } from '../../src/util/crypto/scram.js';
import { eventually } from '../support/eventually.js';
import { NativeCluster } from './native-cluster.js';
import { spawnPgcm, type NativeMember } from './native-member.js';
import { becomeServerUser, serverFolder } from './server-process.js';

becomeServerUser();

const patiently = { limit: 90_000, every: 100 };

describe('backups with the default settings', () => {
  const folder = serverFolder('logins');
  const at = (name: string): string => join(folder.path, name);
  let cluster: NativeCluster;
  let host: NativeMember;
  let [good, kit] = ['', ''];

  async function pgcm(status: number, ...args: string[]): Promise<string> {
    const said = await host.pgcm(...args);
    assert.equal(said.status, status, said.stdout + said.stderr + cluster.story());
    return said.stdout + said.stderr;
  }
  const handed = (): string[] => readdirSync(host.folder).filter((name) => name.startsWith('pgcm-kit-'));
  const isEncrypted = (name: string): boolean =>
    readFileSync(join(at(name), 'backup/pgcm/backup.info'), 'latin1').startsWith('Salted__');
  const isNoted = async (): Promise<boolean> =>
    (await host.pgcm('status', '--json')).stdout.includes('kit-not-stored');

  /** Each test role that can log in, with its password. */
  async function logins(member = host): Promise<string[]> {
    const sql = `SELECT json_object_agg(rolname, rolpassword) FROM pg_authid WHERE rolcanlogin AND rolname ~ '^shop'`;
    return Object.entries((await member.ask(sql)) as Record<string, string>)
      .map(
        ([role, hash]) =>
          `${role}:${['leaked', 'tea', 'second', 'third'].find((one) => isScramHashOf(one, hash))}`,
      )
      .sort();
  }

  before(async () => {
    for (const name of ['plain', 'first', 'interrupted', 'last', 'second']) mkdirSync(at(name));
    cluster = await NativeCluster.prepare();
    host = await cluster.create();
    await cluster.primary();
  });
  after(async () => {
    await cluster.remove();
    folder.remove();
  });

  it('are encrypted unless the user declines, and an unencrypted repository stays usable', async () => {
    await pgcm(0, 'backup', 'setup', at('plain'), '--encrypt=false', '--verify-every', '0');
    await pgcm(0, 'backup', 'setup', at('plain'), '--keep-backups', '3');
    assert.deepEqual([isEncrypted('plain'), await isNoted()], [false, false]);
    await pgcm(0, 'backup', 'setup', at('first'));
    assert.equal(isEncrypted('first'), true);
    assert.match(await pgcm(3, 'backup', 'setup', at('plain')), /--encrypt=false/);
  });

  it('have written the kit if the setup is interrupted, and leave none for a repository that was never used', async () => {
    const earlier = handed();
    await pgcm(3, 'backup', 'setup', at('plain/backup/pgcm/backup.info'));
    await pgcm(0, 'backup', 'setup', at('interrupted'), '--dry-run');
    assert.deepEqual(handed(), earlier);

    const child = spawnPgcm(['backup', 'setup', at('interrupted'), '--config-file', host.configFile], host);
    child.stdout.on(
      'data',
      (text: Buffer) => /testing the repository/i.test(String(text)) && child.kill('SIGKILL'),
    );
    assert.deepEqual(await once(child, 'close'), [null, 'SIGKILL']);
    const file = join(host.folder, handed().find((name) => !earlier.includes(name)) ?? assert.fail());
    const written = readFileSync(file, 'utf8');
    await eventually(async () => (await host.pgcm('backup', 'kit')).stdout === written, patiently);
    await eventually(async () => (await host.pgcm('backup', 'setup', '--dry-run')).status === 0, patiently);

    rmSync(file);
    assert.ok((await pgcm(0, 'backup', 'setup', at('interrupted'))).includes(file));
    assert.equal(readFileSync(file, 'utf8'), written);

    // A move is refused while the old kit cannot be written, and writes it otherwise.
    rmSync(file);
    mkdirSync(file);
    await pgcm(3, 'backup', 'setup', at('second'));
    rmdirSync(file);
    assert.ok((await pgcm(0, 'backup', 'setup', at('last'))).includes(file));
    assert.equal(readFileSync(file, 'utf8'), written);
  });

  it('hand over their kit, with a note until it is stored', async () => {
    const earlier = handed();
    const said = await pgcm(0, 'backup', 'setup', at('second'));
    const file = join(host.folder, handed().find((name) => !earlier.includes(name)) ?? assert.fail(said));
    kit = readFileSync(file, 'utf8');
    const passphrase = (await readKit(file)).repository.options['cipher-pass'] ?? assert.fail();
    assert.deepEqual(
      [said.includes(file), said.includes(passphrase), statSync(file).mode & 0o777],
      [true, false, 0o600],
    );
    assert.equal(await pgcm(0, 'backup', 'kit'), kit);
    await pgcm(0, 'backup', 'setup', '--keep-backups', '4');
    const output = openSync(at('no-kit.json'), 'w');
    const args = [host.program, 'backup', 'kit', '--stored', '--config-file', host.configFile];
    const env = { PATH: host.path, HOME: host.folder };
    const { status } = spawnSync(process.execPath, args, {
      stdio: ['ignore', output, 'pipe'],
      env,
      cwd: '/',
    });
    closeSync(output);
    assert.deepEqual([status, await isNoted(), statSync(file).isFile()], [3, true, true]);
    await pgcm(0, 'backup', 'kit', '--stored');
    assert.deepEqual([await isNoted(), handed()], [false, earlier]);
  });

  it("keep today's logins in a restore, and in its undo", async () => {
    await host.ask(
      `CREATE TABLE t AS SELECT 1 AS n; CREATE ROLE shop LOGIN PASSWORD 'leaked'; CREATE ROLE shop_leaver LOGIN PASSWORD 'tea'`,
    );
    await pgcm(0, 'backup', 'now');
    good = String(await host.ask(`SELECT to_json(clock_timestamp()) #>> '{}' FROM pg_sleep(1.5)`));
    await host.ask(`DELETE FROM t; ALTER ROLE shop NOLOGIN PASSWORD NULL; DROP ROLE shop_leaver;
      CREATE ROLE shop_2 LOGIN PASSWORD 'second' IN ROLE shop`);
    const said = await pgcm(0, 'restore', '--to', good, '--yes');
    assert.match(said, /: shop\.\n.*: shop_2\.\n.*: shop_leaver\.\n/);
    assert.deepEqual([await logins(), await host.ask('TABLE t')], [['shop_2:second'], 1]);

    await host.ask(`DROP ROLE shop_2; ALTER ROLE shop LOGIN PASSWORD 'third'`);
    await pgcm(0, 'restore', '--undo', '--yes');
    assert.deepEqual([await logins(), await host.ask('SELECT count(*)::int FROM t')], [['shop:third'], 0]);
    assert.doesNotMatch(
      JSON.stringify(host.log) + (await cluster.etcd.etcdctl(['get', '--prefix', '/'])),
      /SCRAM-SHA/,
    );
    await pgcm(0, 'backup', 'now');
    await pgcm(0, 'backup', 'verify');
  });

  it('keep the last logins when the server is dead, and in a new cluster from an earlier time', async (t) => {
    // A new pgcm process saves the roles at once.
    const saved = (): number => statSync(join(at('second'), 'pgcm-site.json')).mtimeMs;
    await host.stop();
    const old = saved();
    host.start();
    await eventually(() => saved() > old, patiently);

    const fresh = await NativeCluster.prepare();
    t.after(() => fresh.remove());
    await host.crash();
    writeFileSync(join(host.data, 'global/1260'), Buffer.alloc(8_192, 0xff));
    host.start();
    await eventually(
      async () => (await host.pgcm('restore', '--discard', '--dry-run')).stdout.includes('primary'),
      patiently,
    );
    await pgcm(0, 'restore', '--to', good, '--yes', '--accept-loss');
    assert.deepEqual([await logins(), await host.ask('TABLE t')], [['shop:third'], 1]);

    await host.crash();
    writeFileSync(at('kit'), kit);
    const first = fresh.add();
    const { status, stderr } = await first.pgcm(
      'create',
      '--from-backup',
      at('kit'),
      '--to',
      good,
      '--force',
    );
    assert.equal(status, 0, stderr);
    first.start();
    await fresh.primary();
    assert.deepEqual([await logins(first), await first.ask('TABLE t')], [['shop:third'], 1]);
  });
});
