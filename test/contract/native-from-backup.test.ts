import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import {
  appendFileSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import { Client } from 'pg';
import { SITE_RECORD } from '../../src/operations/backup/site-record.js';
import { eventually } from '../support/eventually.js';
import { NativeCluster } from './native-cluster.js';
import type { NativeMember } from './native-member.js';
import { becomeServerUser } from './server-process.js';
import { requireNoSuccessor } from '../../src/operations/backup/successor.js';

becomeServerUser();

async function pgcm(member: NativeMember, status: number, ...args: string[]): Promise<string> {
  const result = await member.pgcm(...args);
  assert.equal(result.status, status, result.stdout + result.stderr + member.lastLines());
  return result.stdout || result.stderr;
}

async function admits(member: NativeMember, user: string): Promise<boolean> {
  const client = new Client({
    host: member.address,
    port: member.client().port,
    user,
    password: 'x',
    database: 'postgres',
  });
  try {
    await client.connect();
    return true;
  } catch (error) {
    assert.match(String(error), /pg_hba.conf/);
    return false;
  } finally {
    await client.end();
  }
}

describe('a new cluster from the backups of an old one', () => {
  const folder = mkdtempSync('/tmp/pgcm-backups-');
  const [repository, kit, etc] = [join(folder, 'repository'), join(folder, 'kit.json'), join(folder, 'etc')];
  const [record, pristine] = [join(repository, SITE_RECORD), join(folder, 'pristine')];
  let [old, fresh] = [] as unknown as [NativeCluster, NativeCluster];
  let [primary, first] = [] as unknown as [NativeMember, NativeMember];

  before(async () => {
    for (const one of [repository, etc]) mkdirSync(one);
    old = await NativeCluster.prepare();
    primary = old.add();
    primary.configure('sync-mode = "strict"');
    await pgcm(primary, 0, 'create');
    // The file in the data directory stays, is in each backup, and admits everybody.
    const [hba, usual] = [join(etc, 'hba'), readFileSync(join(primary.data, 'pg_hba.conf'), 'utf8')];
    writeFileSync(hba, usual);
    appendFileSync(join(primary.data, 'postgresql.conf'), `hba_file = '${hba}'\n`);
    primary.start();
    old.add().start();
    await old.isComplete();
    for (const role of ['shop', 'fired', 'visitor'])
      await primary.ask(`CREATE ROLE ${role} LOGIN PASSWORD 'x'`);
    await pgcm(primary, 0, 'config', 'set', 'max_wal_size=900TB');
    // The tests read pgcm's own files in the repository.
    await pgcm(primary, 0, 'backup', 'setup', repository, '--verify-every', '0', '--encrypt=false');
    await pgcm(primary, 0, 'backup', 'now');
    writeFileSync(kit, await pgcm(primary, 0, 'backup', 'kit'));
    await old.member('pg02').crash();
    writeFileSync(join(etc, 'banned'), 'fired\n');
    writeFileSync(hba, `host all @banned all reject\n${usual}`);
    await eventually(async () => (await old.report(old.member('pg02'))) === undefined, { limit: 60_000 });
    await pgcm(primary, 0, 'config', 'set', 'hba=host all visitor all reject', '--force');
    await eventually(() => /visitor.*fired/.test(readFileSync(record, 'utf8')));
    execFileSync('cp', ['-a', repository, pristine]);
  });
  after(async () => {
    await old.remove();
    rmSync(folder, { recursive: true });
  });
  beforeEach(async () => {
    fresh = await NativeCluster.prepare();
    first = fresh.add();
  });
  afterEach(() => fresh.remove());

  /** As after a quiet day, or with a wrong clock. */
  const dateFiles = (date: string): unknown =>
    execFileSync('find', [repository, '-exec', 'touch', '-c', '-d', date, '{}', '+']);

  async function loseOldCluster(): Promise<void> {
    await primary.crash();
    for (const one of [repository, etc]) rmSync(one, { recursive: true, force: true });
    execFileSync('cp', ['-a', pristine, repository]);
  }

  it('is refused while the old one lives, even if that is idle and has no primary', async () => {
    await primary.crash();
    renameSync(primary.data, `${primary.data}-away`);
    primary.start();
    dateFiles('yesterday');
    const { status, stderr } = await first.pgcm('create', '--from-backup', kit);
    assert.equal(status, 3, stderr);
    assert.match(stderr, /has just written to the repository, so it may still run/);
  });

  it('is noticed by the old one after --force', async () => {
    assert.doesNotMatch(JSON.stringify(primary.log), /another cluster/);
    await pgcm(first, 0, 'create', '--from-backup', kit, '--force');
    first.start();
    await primary.logs(/another cluster writes to the repository/);
  });

  it('needs no --force once the old one is silent, and has its last rules and its sync-mode', async () => {
    await loseOldCluster();
    dateFiles('tomorrow');
    assert.match(await pgcm(first, 0, 'create', '--from-backup', kit), /commits wait for a standby/);
    const files = {
      readText: (name: string) => Promise.resolve(readFileSync(join(repository, name), 'utf8')),
    };
    const { signal } = new AbortController();
    first.start();
    fresh.add().start();
    await fresh.isComplete();
    assert.match(await pgcm(first, 0, 'config', 'list'), /^sync-mode = "strict"[^]*visitor all reject/m);
    for (const member of fresh.members) {
      const admitted = await Promise.all(['shop', 'fired', 'visitor'].map((user) => admits(member, user)));
      assert.deepEqual(admitted, [true, false, false]);
    }
    const system = String(await first.ask('SELECT system_identifier::text FROM pg_control_system()'));
    await assert.rejects(requireNoSuccessor(files, { system, timeline: 2 }, signal), /replaced this cluster/);
    await pgcm(first, 0, 'backup', 'now');
    assert.match((await first.pgcm('status')).stdout, /notifications are off/);
    await pgcm(first, 0, 'notify', 'off');
    assert.doesNotMatch((await first.pgcm('status')).stdout, /notifications are off/);
  });

  it('lowers the settings that are too large for its host', async () => {
    await loseOldCluster();
    const said = await pgcm(first, 0, 'create', '--from-backup', kit, '--force');
    const [, lowered] = /has lowered settings .*max_wal_size=(\w+)/.exec(said) ?? assert.fail(said);
    first.start();
    await eventually(async () => (await first.role()) === 'primary', { limit: 60_000 });
    assert.equal(await first.ask('SHOW max_wal_size'), lowered);
  });

  it('admits no client if the rules are unknown, until it gets a rule', async () => {
    await loseOldCluster();
    rmSync(record);
    assert.match(
      await pgcm(first, 0, 'create', '--from-backup', kit, '--force'),
      /no client may connect yet.*pgcm config set hba=/,
    );
    first.start();
    fresh.add().start();
    await fresh.isComplete();
    assert.equal(await admits(first, 'shop'), false);
    await pgcm(first, 0, 'config', 'set', 'hba=host all shop all scram-sha-256');
    await eventually(() => admits(first, 'shop'));
  });
});
