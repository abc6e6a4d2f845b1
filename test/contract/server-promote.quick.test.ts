import assert from 'node:assert/strict';
import { appendFileSync, existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import { Client } from 'pg';
import { hasCode } from '../../src/domain/errors.js';
import { formatPosition } from '../../src/domain/replication/wal-position.js';
import { PAUSED_COMMAND } from '../../src/adapters/postgres/settings/settings.js';
import { eventually, stays } from '../support/eventually.js';
import type { Member } from './server-member.js';
import { type ManagedMember, Members } from './server-members.js';
import { becomeServerUser } from './server-process.js';
import { LockedSession } from '../../src/adapters/postgres/replication/locked-session.js';

becomeServerUser();
const never = new AbortController().signal;
const STREAMING = `SELECT count(*)::int FROM pg_stat_replication WHERE state = 'streaming'`;
const COMMITS_THAT_WAIT = `SELECT count(*)::int FROM pg_stat_activity WHERE wait_event = 'SyncRep'`;
const STARTUP_WAITS = `SELECT wait_event FROM pg_stat_activity WHERE backend_type = 'startup'`;

/** pg_promote() creates this file, and the startup process removes it. */
const isPromotionRequested = ({ options }: Member): boolean =>
  existsSync(join(options.dataDirectory, 'promote'));

/** An empty WAL archive. It records the calls of its restore_command, and can keep a call running. */
class Archive {
  readonly command: string;
  readonly #folder: string;

  constructor({ folder }: Member) {
    this.#folder = folder;
    const script = `
      cd ${folder}
      echo "$1" >> calls
      case "$1" in *.history) exit 1 ;; esac
      while [ -e hold ]; do touch held; sleep 0.01; done
      exit 1`;
    writeFileSync(join(folder, 'restore'), script);
    this.command = `sh ${folder}/restore %f`;
  }

  /** The files that PostgreSQL has asked for. */
  calls(): string[] {
    return readFileSync(join(this.#folder, 'calls'), 'utf8').trim().split('\n');
  }

  /** Waits until PostgreSQL asks for a WAL segment. That call runs until `release`. */
  async holdNextCall(): Promise<void> {
    rmSync(join(this.#folder, 'held'), { force: true });
    writeFileSync(join(this.#folder, 'hold'), '');
    await eventually(() => existsSync(join(this.#folder, 'held')));
  }

  release(): void {
    rmSync(join(this.#folder, 'hold'));
  }
}

describe('promoting the local PostgreSQL', () => {
  let members: Members;
  let one: ManagedMember;
  before(async () => {
    members = await Members.prepare();
  });
  after(() => members.remove());
  beforeEach(async () => {
    one = await members.add('pg01');
    await one.server.start(undefined, never);
  });
  afterEach(() => members.removeAll());

  /** Runs the background work of a member until it has put restore_command back, as it does for a standby in need. */
  const resumes = async (
    { member, server }: ManagedMember,
    command: string,
    timeline?: number,
  ): Promise<void> => {
    const stop = new AbortController();
    const standing = {
      timeline,
      isPrimary: true,
      isEntitled: false,
      isClaiming: false,
      hasOtherPrimary: false,
    };
    const keeper = server.archive.run(() => standing, stop.signal);
    try {
      await eventually(async () => (await member.ask('SHOW restore_command')) === command);
    } finally {
      stop.abort();
      await keeper;
    }
  };

  const connect = async ({ member }: ManagedMember): Promise<Client> => {
    const { socketDir: host, port } = member.options.local;
    const client = new Client({ host, port, user: 'postgres', database: 'postgres', ssl: false });
    client.on('error', () => undefined);
    await client.connect();
    return client;
  };

  /** Makes pg01 the primary on timeline 2, with pg02 as its standby. */
  const pair = async (): Promise<ManagedMember> => {
    await one.server.promote(2, never);
    await one.member.removeBarrier();
    await one.member.ask(`SELECT pg_create_physical_replication_slot('pg02', true)`);
    await one.member.ask('CREATE TABLE t AS SELECT generate_series(1, 10000) AS n');
    const two = await members.add('pg02', one.member);
    await two.server.start(one.member.upstream, never);
    await eventually(async () => (await one.member.ask(STREAMING)) === 1, { what: 'pg02 streams' });
    await two.member.catchesUpWith(one.member);
    return two;
  };

  it('a barrier that is lifted without a flush releases the commits, and is back after a restart', async () => {
    await one.server.promote(7, never);
    const client = await connect(one);
    const commit = client.query('CREATE TABLE waits (n int)');
    await eventually(async () => (await one.member.ask(COMMITS_THAT_WAIT)) === 1);
    const session = await LockedSession.connect(one.member.options.local, never);
    await session.liftBarrier(never).finally(() => session.close());
    await commit;
    await client.end();
    assert.match(
      readFileSync(join(one.member.options.dataDirectory, 'postgresql.auto.conf'), 'utf8'),
      /pgcm has added/,
    );
    await one.server.stop('immediate', never);
    await one.server.start(undefined, never);
    assert.match(String(await one.member.ask('SHOW synchronous_standby_names')), /^FIRST 1000/);
  });

  it('a promotion switches to the given timeline, and blocks all commits until synchronous_standby_names is cleared', async () => {
    const { position } = await one.server.promote(7, never);
    const flushed = `SELECT pg_current_wal_flush_lsn() >= '${formatPosition(position)}'`;
    assert.equal(await one.member.ask(flushed), true);
    assert.match(String(await one.member.ask('SELECT pg_walfile_name(pg_current_wal_lsn())')), /^00000007/);
    const client = await connect(one);
    const commit = client.query('CREATE TABLE waits (n int)');
    let isDone = false;
    void commit.then(() => (isDone = true));
    await eventually(async () => (await one.member.ask(COMMITS_THAT_WAIT)) === 1);
    assert.equal(isDone, false);
    await one.member.removeBarrier();
    await commit;
    await client.end();
  });

  it('a promoted server comes back as a standby when it is restarted', async () => {
    await one.server.promote(2, never);
    await one.server.stop('immediate', never);
    await one.member.start();
    assert.equal(await one.member.ask('SELECT pg_is_in_recovery()'), true);
  });

  it('a promotion can be retried with the same timeline, but not with a different one', async () => {
    const first = await one.server.promote(4, never);
    assert.ok((await one.server.promote(4, never)).position >= first.position);
    await assert.rejects(one.server.promote(5, never), (e) => hasCode(e, 'conflict'));
  });

  it('a promotion to a timeline that was already used is refused', async () => {
    const history = join(one.member.options.dataDirectory, 'pg_wal', '00000003.history');
    writeFileSync(history, '1\t0/1000000\tanother promotion\n');
    await assert.rejects(one.server.promote(3, never), (e) => hasCode(e, 'conflict'));
    assert.equal(await one.member.ask('SELECT pg_is_in_recovery()'), true);
    assert.equal((await one.server.promote(4, never)).position > 0n, true);
  });

  it('a standby follows the new primary without a restart, even if some timeline numbers were skipped', async () => {
    const two = await pair();
    const three = await members.add('pg03', one.member);
    await one.member.ask(`SELECT pg_create_physical_replication_slot('pg03', true)`);
    await three.server.start(one.member.upstream, never);
    await eventually(async () => (await one.member.ask(STREAMING)) === 2);
    const pid = await three.member.ask('SELECT pg_postmaster_start_time()::text');
    await one.server.stop('immediate', never);
    await two.server.promote(6, never);
    await two.member.removeBarrier();
    await two.member.ask(`SELECT pg_create_physical_replication_slot('pg03', true)`);
    await two.member.ask(`SELECT pg_create_physical_replication_slot('pg01', true)`);
    await three.server.follow(two.member.upstream, never);
    await one.server.start(two.member.upstream, never);
    await two.member.ask('CREATE TABLE later (n int)');
    for (const { member } of [one, three]) await member.catchesUpWith(two.member);
    assert.equal(await three.member.ask('SELECT pg_postmaster_start_time()::text'), pid);
  });

  const promotesDespiteLongQuery = async (two: ManagedMember): Promise<void> => {
    const [reader, idle] = [await connect(two), await connect(two)];
    await reader.query('BEGIN ISOLATION LEVEL REPEATABLE READ');
    await reader.query('SELECT count(*) FROM t');
    await one.member.ask('DELETE FROM t');
    await one.member.ask('VACUUM t');
    await eventually(async () => String(await two.member.ask(STARTUP_WAITS)).startsWith('RecoveryConflict'));
    const began = performance.now();
    await two.server.promote(3, never);
    // pgcm must terminate the reader's session, or the promotion would wait for 30 s (max_standby_streaming_delay).
    assert.ok(performance.now() - began < 15_000);
    await assert.rejects(reader.query('SELECT 1'));
    await idle.query('SELECT 1');
    await idle.end();
  };

  it('a long query on the standby does not delay the promotion, and idle clients stay connected', async () => {
    await promotesDespiteLongQuery(await pair());
  });

  it('restore_command does not run during the promotion of a streaming standby', async () => {
    const two = await pair();
    const archive = new Archive(two.member);
    await two.member.ask(`ALTER SYSTEM SET restore_command = '${archive.command}'`);
    await two.member.ask('SELECT pg_reload_conf()');
    // A standby asks the archive when its stream breaks.
    await eventually(async () => (await two.member.ask('SHOW restore_command')) === archive.command);
    const sender = Number(await one.member.ask('SELECT pid FROM pg_stat_replication'));
    await one.member.ask(`SELECT pg_terminate_backend(${sender}, 10000)`);
    await one.member.ask('CREATE TABLE later (n int)');
    await two.member.catchesUpWith(one.member);
    const earlier = archive.calls();
    assert.notDeepEqual(earlier, []);
    await two.server.promote(3, never);
    assert.deepEqual(archive.calls(), earlier);
  });

  it('a promotion waits for a running call of restore_command, makes no further call, and enables the command afterwards', async () => {
    const archive = new Archive(one.member);
    for (const timeline of [2, 3]) {
      // The first iteration sets restore_command in postgresql.conf, and the second in postgresql.auto.conf.
      const command = `${archive.command} ${timeline}`;
      if (timeline === 2) one.member.configure(`restore_command = '${command}'`);
      else await one.member.ask(`ALTER SYSTEM SET restore_command = '${command}'`);
      await one.server.stop('immediate', never);
      await one.server.start(undefined, never);
      await resumes(one, command);
      await eventually(async () => (await one.member.ask(STARTUP_WAITS)) === 'RecoveryRetrieveRetryInterval');
      await archive.holdNextCall();
      const earlier = archive.calls();
      const promotion = one.server.promote(timeline, never);
      try {
        await eventually(async () => (await one.member.ask('SHOW restore_command')) !== command);
        await stays(() => !isPromotionRequested(one.member), 200);
      } finally {
        archive.release();
      }
      await promotion;
      assert.deepEqual(archive.calls(), earlier);
      // pgcm would log a warning if it had given up waiting.
      assert.deepEqual(members.log.lines, []);
      await one.member.removeBarrier();
      await resumes(one, command, timeline);
    }
  });

  it('if restore_command cannot be disabled, pgcm warns and promotes anyway', async () => {
    one.member.configure(`restore_command = 'false'`);
    await one.server.stop('immediate', never);
    await one.server.start(undefined, never);
    one.member.configure('a syntax error makes PostgreSQL ignore every reload');
    await one.server.promote(2, never);
    assert.equal(await one.member.ask('SELECT pg_is_in_recovery()'), false);
    assert.match(JSON.stringify(members.log.lines), /could not disable restore_command on pg01/);
  });

  it('a standby that loses its primary at the moment of the promotion does not sleep for wal_retrieve_retry_interval', async () => {
    const two = await pair();
    // PostgreSQL sleeps only if streaming has failed before.
    const sender = await one.member.ask('SELECT pid FROM pg_stat_replication');
    await one.member.ask(`SELECT pg_terminate_backend(${Number(sender)})`);
    await eventually(async () => (await one.member.ask(`${STREAMING} AND pid <> ${Number(sender)}`)) === 1);
    await two.member.ask(`ALTER SYSTEM SET wal_retrieve_retry_interval = '1h'`);
    await two.member.ask('SELECT pg_reload_conf()');
    await eventually(async () => (await two.member.ask('SHOW wal_retrieve_retry_interval')) === '1h');
    await eventually(async () => (await two.member.ask(STARTUP_WAITS)) === 'RecoveryWalStream');
    // Freeze the startup process, so that it learns of the lost primary and of the promotion at the same time.
    const startup = Number(
      await two.member.ask(`SELECT pid FROM pg_stat_activity WHERE backend_type = 'startup'`),
    );
    process.kill(startup, 'SIGSTOP');
    let promotion: Promise<unknown>;
    try {
      await one.server.stop('immediate', never);
      await eventually(
        async () => (await two.member.ask('SELECT count(*)::int FROM pg_stat_wal_receiver')) === 0,
      );
      promotion = two.server.promote(3, never);
      await eventually(() => isPromotionRequested(two.member));
      // This login gives the postmaster time to pass the request on.
      assert.equal(await two.member.ask('SELECT pg_is_in_recovery()'), true);
    } finally {
      process.kill(startup, 'SIGCONT');
    }
    await promotion;
    assert.equal(await two.member.ask('SELECT pg_is_in_recovery()'), false);
  });

  it('a long query does not delay the promotion of a standby that has a restore_command', async () => {
    const two = await pair();
    await two.member.ask(`ALTER SYSTEM SET restore_command = 'false'`);
    await two.member.ask('SELECT pg_reload_conf()');
    await promotesDespiteLongQuery(two);
  });

  it('if an interrupted promotion has left restore_command disabled, it is enabled again after the next start', async () => {
    const settings = join(one.member.options.dataDirectory, 'postgresql.auto.conf');
    let timeline = 2;
    for (const [paused, expected = ''] of [
      ['', ''],
      ["cp ''/archive/%f'' %p", "cp '/archive/%f' %p"],
      ["cp /archive/%f ''%p''", "cp /archive/%f '%p'"],
    ]) {
      await one.server.stop('immediate', never);
      appendFileSync(settings, `restore_command = '${PAUSED_COMMAND}${paused}'\n`);
      await one.server.start(undefined, never);
      await one.server.promote(timeline, never);
      await resumes(one, expected, timeline);
      timeline += 1;
    }
  });

  it('after a promotion, pgcm waits until commits are possible, and then makes the checkpoint that pg_rewind needs', async () => {
    const timeline = 'SELECT timeline_id FROM pg_control_checkpoint()';
    await one.server.promote(3, never);
    await one.member.removeBarrier();
    await eventually(async () => (await one.member.ask(timeline)) === 3);
    assert.deepEqual(members.log.lines, []);
  });
});
