import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, afterEach, before, describe, it } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import type { Client } from 'pg';
import { sendSignal } from '../../src/adapters/postgres/process/processes.js';
import { eventually, stays } from '../support/eventually.js';
import type { NativeCluster } from './native-cluster.js';
import type { NativeMember } from './native-member.js';
import { becomeServerUser } from './server-process.js';
import { isWaitingLogin } from '../../src/adapters/postgres/process/waits.js';
import { listProcesses } from '../../src/adapters/postgres/process/process-table.js';
import { clientOf } from './postgres-client.js';
import { operatedCluster, type OperatedCluster } from './native-operated.js';

becomeServerUser();

const HANG_TIMEOUT = 3_000;
const limit = 60_000;

describe('a native cluster in which nobody can log in to a member', () => {
  let cluster: NativeCluster;
  let site: OperatedCluster;
  const sessions: Client[] = [];
  before(async () => {
    site = await operatedCluster('', () => ({ 'hang-timeout': `${HANG_TIMEOUT}ms` }), { members: 2 });
    ({ cluster } = site);
  });
  afterEach(() => Promise.all(sessions.splice(0).map((client) => client.end())));
  after(() => site.remove());

  async function roles(): Promise<readonly [NativeMember, NativeMember]> {
    await cluster.isComplete();
    const primary = await cluster.primary();
    return [primary, cluster.others(primary)[0] ?? assert.fail()];
  }

  async function isRestarted(member: NativeMember, postmaster: number): Promise<void> {
    await eventually(() => ![0, postmaster].includes(member.postmaster), { limit, what: 'a new postmaster' });
    await cluster.isComplete();
  }

  /** Takes every connection slot, including those of the superuser. */
  async function fill(member: NativeMember, clients: Client[]): Promise<void> {
    for (;;) {
      const client = member.client();
      try {
        await client.connect();
        clients.push(client);
      } catch (error) {
        assert.match(String(error), /too many clients/);
        return;
      }
    }
  }

  async function sessionOn(member: NativeMember): Promise<Client> {
    const client = member.client(limit);
    await client.connect();
    sessions.push(client);
    return client;
  }

  /** A lock reaches the standby too. So its promotion depends on the connections that pgcm opens in advance. */
  function hasSpareSessions(standby: NativeMember): Promise<void> {
    const unused = `SELECT count(*)::int FROM pg_stat_activity WHERE application_name = 'pgcm' AND query = ''`;
    return eventually(async () => Number(await standby.ask(unused)) >= 2, { limit });
  }

  async function keepsRole(member: NativeMember): Promise<void> {
    const works = async (): Promise<boolean> => (await cluster.report(member))?.state === 'primary';
    await eventually(works, { limit });
    await stays(works, 5_000 + 2 * HANG_TIMEOUT);
    assert.equal((await cluster.record())?.primary, member.name);
  }

  async function movesOnlyByForce(old: NativeMember, cause: RegExp): Promise<void> {
    const { stdout } = await old.pgcm('status');
    assert.match(stdout, new RegExp(`^Not well.* ${old.name} is the primary`));
    assert.match(stdout, cause);
    assert.doesNotMatch(stdout, /stopped|pgcm recover/);
    const refused = await old.pgcm('failover');
    assert.match(refused.stdout + refused.stderr, /use --force/);
    const forced = await old.pgcm('failover', '--force');
    assert.equal(forced.status, 0, forced.stdout + forced.stderr);
    await cluster.primary(old);
  }

  /** @returns a function that lets local logins in again */
  async function rejectLocalLogins(member: NativeMember): Promise<() => void> {
    const file = join(member.data, 'pg_hba.conf');
    const rules = readFileSync(file, 'utf8');
    await member.stop();
    writeFileSync(file, `local all all reject\n${rules}`);
    sendSignal(member.postmaster, 'SIGHUP');
    await eventually(async () => (await member.role()) === undefined);
    member.start();
    // Without a reload, only the next postmaster reads the file.
    return () => writeFileSync(file, rules);
  }

  it('a primary on which logins wait for a lock keeps its role, until an administrator forces a move', async () => {
    const [old, next] = await roles();
    await hasSpareSessions(next);
    await (await sessionOn(old)).query('BEGIN; LOCK pg_authid');
    await keepsRole(old);
    await movesOnlyByForce(old, /wait for a lock on a system catalog: PID \d+ .*LOCK pg_authid/);
  });

  it('a standby takes over although the lost primary has left it a lock that blocks all logins', async () => {
    const [old, next] = await roles();
    await hasSpareSessions(next);
    const writer = await sessionOn(old);
    // This fills the session's cache of the catalogs.
    await writer.query(`SELECT pg_logical_emit_message(true, '', '')`);
    await (await sessionOn(old)).query('BEGIN; LOCK pg_authid, pg_database');
    await writer.query(`SET synchronous_commit = remote_apply; SELECT pg_logical_emit_message(true, '', '')`);
    await old.crash();
    assert.equal(await cluster.primary(old).finally(() => old.start()), next);
  });

  it('behind a lock, pgcm ends only the logins that their clients have left, and replaces a lost standby', async () => {
    const [primary, standby] = await roles();
    await primary.ask(`CREATE ROLE app LOGIN PASSWORD 'app'`);
    const [locker, writer] = [await sessionOn(primary), await sessionOn(primary)];
    await locker.query('BEGIN; LOCK pg_db_role_setting');
    const remote = (): Client =>
      clientOf({
        host: primary.address,
        port: 5432,
        user: 'app',
        password: 'app',
        connectionTimeoutMillis: limit,
      });
    const [patient, leaving] = [remote(), Array.from({ length: 15 }, remote)];
    const login = patient.connect();
    for (const client of leaving) client.connect().catch(() => undefined);
    const waiting = async (): Promise<number> =>
      listProcesses((await primary.processes()).map(({ pid }) => pid)).filter(isWaitingLogin).length;
    await eventually(async () => (await waiting()) > 15, { limit });
    for (const client of leaving) client.connection.stream.destroy();
    await eventually(async () => (await waiting()) < 10, { limit });
    await standby.crash();
    await writer.query(`SELECT pg_logical_emit_message(true, 'test', 'commit')`);
    await locker.query('COMMIT');
    await login;
    await patient.end();
    standby.start();
  });

  it('a primary that refuses pgcm keeps its role, and can still be moved', async () => {
    const [old] = await roles();
    const allow = await rejectLocalLogins(old);
    await keepsRole(old);
    allow();
    await movesOnlyByForce(old, /refuses pgcm: pg_hba\.conf rejects/);
  });

  /** @returns a function that repairs the file */
  function spoilMap({ data }: NativeMember): () => void {
    const file = join(data, 'global/pg_filenode.map');
    const sound = readFileSync(file);
    writeFileSync(file, Buffer.alloc(sound.length, 0x55));
    return () => writeFileSync(file, sound);
  }

  const forbidForks = ({ postmaster }: NativeMember): unknown =>
    execFileSync('prlimit', [`--pid=${postmaster}`, '--nproc=1:']);

  const staysBecause = (member: NativeMember, why: RegExp): Promise<void> =>
    eventually(async () => why.test((await cluster.report(member))?.unserved?.text ?? ''), { limit });

  it('a primary with a damaged file is replaced, but only by a standby that admits logins', async () => {
    const [old, next] = await roles();
    await hasSpareSessions(next);
    const [repairNext, repairOld] = [spoilMap(next), spoilMap(old)];
    await staysBecause(old, /because no standby/);
    await keepsRole(old);
    const { stdout } = await old.pgcm('status');
    assert.match(stdout, /cannot begin a session: relation mapping file/);
    assert.doesNotMatch(stdout, /undo the change/);
    repairNext();
    assert.equal(await cluster.primary(old).finally(repairOld), next);
  });

  it('a primary that cannot fork is replaced, even if its last standby cannot stream any more', async () => {
    const [old, next] = await roles();
    const { timeline } = (await cluster.record()) ?? assert.fail();
    await eventually(async () => (await cluster.report(next))?.admission?.timeline === timeline, { limit });
    const session = await sessionOn(old);
    forbidForks(old);
    await session.query('SELECT pg_terminate_backend(pid) FROM pg_stat_replication');
    assert.equal(await cluster.primary(old), next);
  });

  it('if the next primary cannot fork either, only an administrator moves the role again', async () => {
    const [old] = await roles();
    forbidForks(old);
    await staysBecause(old, /the load is the likely cause/);
    await movesOnlyByForce(old, /could not fork new process/);
  });

  it('the open sessions of a primary that cannot fork commit after the loss of its standby', async () => {
    const [primary, standby] = await roles();
    const { postmaster } = primary;
    const writer = await sessionOn(primary);
    forbidForks(primary);
    await standby.crash();
    await writer.query(`SELECT pg_logical_emit_message(true, 'test', 'commit')`);
    sendSignal(postmaster, 'SIGINT');
    standby.start();
    await isRestarted(primary, postmaster);
  });

  it('a primary whose socket is deleted keeps its role, and can still be moved', async () => {
    const [old] = await roles();
    rmSync(join(String(await old.ask('SHOW unix_socket_directories')), '.s.PGSQL.5432'));
    await keepsRole(old);
    await movesOnlyByForce(old, /no connection to PostgreSQL: .*ENOENT/);
  });

  it('a smart shutdown waits for a transaction, but not for pgcm', async () => {
    const [old, next] = await roles();
    const { postmaster } = old;
    assert.equal((await old.pgcm('maintenance', 'on')).status, 0);
    const client = await sessionOn(old);
    await client.query('BEGIN; CREATE TABLE smart ()');
    sendSignal(postmaster, 'SIGTERM');
    await eventually(async () => (await cluster.report(old))?.state === 'stopping', { limit });
    await client.query('COMMIT');
    await client.end();
    await eventually(() => old.postmaster === 0, { limit });
    assert.equal((await next.pgcm('maintenance', 'off')).status, 0);
    await isRestarted(old, postmaster);
  });

  it('a smart shutdown that a forgotten session holds up ends in a failover', async () => {
    const [old, next] = await roles();
    const { postmaster } = old;
    await sessionOn(old);
    sendSignal(postmaster, 'SIGTERM');
    assert.equal(await cluster.primary(old), next);
    await isRestarted(old, postmaster);
  });

  it('after a fast shutdown by hand, the successor has the last WAL, so nothing is rewound', async () => {
    const [old, next] = await roles();
    const { postmaster } = old;
    const since = old.log.length;
    const checkpointer = Number(
      await old.ask(`SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'`),
    );
    sendSignal(checkpointer, 'SIGSTOP');
    sendSignal(postmaster, 'SIGINT');
    await setTimeout(1_500);
    sendSignal(checkpointer, 'SIGCONT');
    assert.equal(await cluster.primary(old), next);
    await isRestarted(old, postmaster);
    assert.doesNotMatch(JSON.stringify(old.log.slice(since)), /native\.repaired/);
  });

  it('a primary with a frozen postmaster is replaced, and comes back as a standby', async () => {
    const [old, next] = await roles();
    const { postmaster } = old;
    sendSignal(postmaster, 'SIGSTOP');
    assert.equal(await cluster.primary(old), next);
    await isRestarted(old, postmaster);
    assert.equal(await old.role(), 'standby');
  });

  it('the same happens if pgcm starts while the postmaster is frozen', async () => {
    const [old, next] = await roles();
    const { postmaster } = old;
    await old.stop();
    sendSignal(postmaster, 'SIGSTOP');
    old.start();
    assert.equal(await cluster.primary(old), next);
    await isRestarted(old, postmaster);
    assert.equal(await old.role(), 'standby');
  });

  it('a standby with a frozen postmaster is restarted', async () => {
    const [primary, standby] = await roles();
    const { postmaster } = standby;
    sendSignal(postmaster, 'SIGSTOP');
    await isRestarted(standby, postmaster);
    assert.equal(await cluster.primary(), primary);
  });

  it('members without a free connection slot keep their roles, even if pgcm restarts', async () => {
    const members = await roles();
    const state = async (): Promise<unknown> => ({
      highest: (await cluster.record())?.highest,
      postmasters: members.map(({ postmaster }) => postmaster),
      states: await Promise.all(members.map(async (member) => (await cluster.report(member))?.state)),
    });
    const healthy = await state();
    const clients: Client[] = [];
    try {
      for (const member of members) {
        await member.stop();
        const sql = `SELECT count(*)::int FROM pg_stat_activity WHERE application_name = 'pgcm'`;
        await eventually(async () => (await member.ask(sql)) === 0);
        // The backend of the last query needs a moment to give its slot back.
        await setTimeout(500);
        await fill(member, clients);
        member.start();
      }
      for (const member of members)
        await eventually(async () => (await cluster.report(member)) !== undefined);
      await setTimeout(4 * HANG_TIMEOUT);
      assert.deepEqual(await state(), healthy);
      await eventually(async () => (await cluster.report(members[1]))?.doing === 'this member is a standby');
      await Promise.all(clients.splice(-30).map((client) => client.end()));
      await movesOnlyByForce(members[0], /no free connection slot/);
    } finally {
      await Promise.all(clients.map((client) => client.end()));
    }
  });
});
