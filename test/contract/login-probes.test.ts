import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { chmodSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { Connection } from '../../src/adapters/postgres/client/connection.js';
import { LocalRoleReader } from '../../src/adapters/postgres/client/local-role.js';
import { PostgresLoginProbes } from '../../src/adapters/postgres/client/login-probes.js';
import { create } from '../../src/adapters/postgres/data/create.js';
import { sendSignal } from '../../src/adapters/postgres/process/processes.js';
import { eventually } from '../support/eventually.js';
import { Member } from './server-member.js';
import { becomeServerUser } from './server-process.js';
import type { AccessFailure } from '../../src/domain/checks/server-access.js';
import { isWaitingLogin, processesAt } from '../../src/adapters/postgres/process/waits.js';
import { KeptConnection } from '../../src/adapters/postgres/client/kept-connection.js';
import { losesLargePackets } from '../../src/adapters/postgres/client/large-packets.js';
import { WalDisk } from '../../src/adapters/postgres/client/wal-disk.js';
import { withoutStatements } from '../../src/util/text/postgres-texts.js';

becomeServerUser();
const never = new AbortController().signal;
const [SHORT, LONG] = [300, 30_000];
const causeOf = (failure: AccessFailure | undefined): string => failure?.cause ?? 'accepted';

describe('new connections to the local PostgreSQL', () => {
  let member: Member;
  let probes: PostgresLoginProbes;
  before(async () => {
    member = await Member.make('pg01');
    await create(member.options, never);
    await member.start();
    await member.promote();
    probes = new PostgresLoginProbes(member.options.local);
  });
  after(() => member.remove());

  const both = (limit: number): Promise<unknown> =>
    Promise.all([probes.login(limit, never).then(causeOf), probes.isFrozen(limit, never)]);

  /** Takes `count` connection slots. A slot of an earlier test may need a moment to become free. */
  async function fill(isReplication: boolean, count: number, taken: Connection[]): Promise<void> {
    for (const wanted = taken.length + count; taken.length < wanted;) {
      await eventually(async () => {
        const connection = Connection.start({ ...member.options.local, isReplication });
        return connection.ready().then(
          () => taken.push(connection) > 0,
          () => false,
        );
      });
    }
  }

  it('a healthy server answers, and logs nothing', async () => {
    await member.ask(`DO $$ BEGIN RAISE LOG 'first mark'; END $$`);
    assert.deepEqual(await both(LONG), ['accepted', false]);
    await member.ask(`DO $$ BEGIN RAISE LOG 'second mark'; END $$`);
    await eventually(() => member.output.includes('second mark'));
    const since = member.output.slice(member.output.indexOf('first mark'));
    assert.deepEqual(since.match(/(LOG|FATAL|ERROR): .*/g), ['LOG:  second mark']);
  });

  it('a frozen postmaster hangs, also when the queue of its socket is full', async () => {
    const { dataDirectory, local } = member.options;
    const postmaster = Number.parseInt(readFileSync(join(dataDirectory, 'postmaster.pid'), 'utf8'), 10);
    sendSignal(postmaster, 'SIGSTOP');
    try {
      assert.deepEqual(await both(SHORT), ['stuck', true]);
      const isQueued = (): Promise<boolean> =>
        new Promise((resolve) => {
          const socket = connect(`${local.socketDir}/.s.PGSQL.${local.port}`, () => {
            socket.destroy();
            resolve(true);
          }).on('error', () => resolve(false));
        });
      while (await isQueued());
      assert.deepEqual(await both(SHORT), ['stuck', true]);
    } finally {
      sendSignal(postmaster, 'SIGCONT');
    }
    await eventually(async () => (await probes.login(LONG, never)) === undefined);
  });

  async function whileLocked(table: string, work: (locker: Connection) => Promise<void>): Promise<void> {
    const connection = Connection.start(member.options.local);
    await connection.ready();
    try {
      await connection.query(`BEGIN; LOCK ${table}`);
      await work(connection);
    } finally {
      connection.destroy();
    }
    await eventually(async () => (await probes.login(LONG, never)) === undefined);
  }

  for (const catalog of ['pg_db_role_setting', 'pg_authid', 'pg_database', 'pg_class']) {
    it(`a lock on ${catalog} is no hang, and abandoned logins do not pile up behind it`, async () => {
      const reader = new LocalRoleReader(member.options.local, () => undefined);
      await reader.flush(LONG, never);
      await whileLocked(catalog, async ({ backend }) => {
        assert.deepEqual(await both(LONG), ['lock', false]);
        for (let count = 0; count < 6; count += 1)
          assert.equal(causeOf(await probes.login(SHORT, never)), 'lock');
        assert.equal(processesAt(member.options.local).filter(isWaitingLogin).length, 3);
        // Behind a lock on pg_class, a session can only repeat what it has done before.
        if (catalog !== 'pg_class')
          await eventually(
            async () => (await reader.catalogLocker(never))?.startsWith(`PID ${backend} `) === true,
          );
        assert.doesNotMatch(withoutStatements((await reader.catalogLocker(never)) ?? ''), /LOCK/);
        await reader.flush(LONG, never);
      }).finally(() => reader.close());
    });
  }

  async function set(name: string, value: string): Promise<void> {
    await member.ask(`ALTER SYSTEM SET ${name} = '${value}'`);
    await member.ask('SELECT pg_reload_conf()');
    await eventually(async () => (await member.ask(`SHOW ${name}`)) === value);
  }
  const showTitles = (value: string): Promise<void> => set('update_process_title', value);
  const postmasterPid = (): number => processesAt(member.options.local)[0]?.pid ?? assert.fail();

  for (const catalog of ['pg_db_role_setting', 'pg_authid', 'pg_class']) {
    it(`without titles, a lock on ${catalog} is recognised although another process stands still`, async () => {
      await showTitles('off');
      const reader = new LocalRoleReader(member.options.local, () => undefined);
      await reader.flush(LONG, never);
      const other = Connection.start(member.options.local);
      await other.ready();
      const bystander = other.backend ?? assert.fail();
      sendSignal(bystander, 'SIGSTOP');
      await whileLocked(catalog, async () => {
        for (let count = 0; count < 4; count += 1) assert.deepEqual(await both(4_000), ['lock', false]);
        // This question can get stuck in the session that also tests the disk.
        await reader.catalogLocker(never);
        await reader.flush(4_000, never);
      }).finally(() => {
        sendSignal(bystander, 'SIGCONT');
        other.destroy();
        reader.close();
      });
      await showTitles('on');
    });
  }

  it('without titles, an idle session is no excuse for a frozen postmaster', async () => {
    await showTitles('off');
    const idle = Connection.start(member.options.local);
    await idle.ready();
    sendSignal(postmasterPid(), 'SIGSTOP');
    const found = await both(SHORT).finally(() => sendSignal(postmasterPid(), 'SIGCONT'));
    idle.destroy();
    await showTitles('on');
    assert.deepEqual(found, ['stuck', true]);
  });

  it('a slow login is stuck only if one process has stood still for long', async () => {
    const walwriter =
      processesAt(member.options.local).find(({ kind }) => kind === 'walwriter')?.pid ?? assert.fail();
    await set('pre_auth_delay', '2s');
    try {
      setTimeout(() => sendSignal(walwriter, 'SIGSTOP'), 400);
      // That delay also holds up the process that answers for the postmaster.
      const answering = Object.assign(new PostgresLoginProbes(member.options.local), {
        isFrozen: () => Promise.resolve(false),
      });
      assert.equal(causeOf(await answering.login(500, never)), 'silent');
      assert.equal(causeOf(await answering.login(500, never)), 'stuck');
    } finally {
      sendSignal(walwriter, 'SIGCONT');
      await set('pre_auth_delay', '0');
    }
  });

  it('a lock that ends the login with an error is no fault of this server', async () => {
    await member.ask(`ALTER SYSTEM SET lock_timeout = 50`);
    await member.ask('SELECT pg_reload_conf()');
    await whileLocked('pg_authid', async () => {
      const detail = 'canceling statement due to lock timeout';
      assert.deepEqual(await probes.login(LONG, never), { cause: 'lock', detail });
    }).finally(() => set('lock_timeout', '0'));
  });

  it('nor is a full table of locks', async () => {
    const greedy = Connection.start(member.options.local);
    await greedy.ready();
    await assert.rejects(greedy.query('SELECT pg_advisory_lock(n) FROM generate_series(1, 1000000) AS n'));
    assert.equal(causeOf(await probes.login(LONG, never).finally(() => greedy.destroy())), 'lock-table');
    await eventually(async () => (await probes.login(LONG, never)) === undefined);
  });

  it('a file that is damaged, unreadable or missing is no refusal', async () => {
    const inData = (name: string): string => join(member.options.dataDirectory, name);
    const [map, base, away] = [inData('global/pg_filenode.map'), inData('base'), inData('away')];
    const sound = readFileSync(map);
    for (const [cause, spoil, repair] of [
      [
        'damaged',
        () => writeFileSync(map, Buffer.alloc(sound.length, 0x55)),
        () => writeFileSync(map, sound),
      ],
      ['damaged', () => writeFileSync(map, ''), () => writeFileSync(map, sound)],
      ['faulty', () => chmodSync(map, 0), () => chmodSync(map, 0o600)],
      ['faulty', () => renameSync(base, away), () => renameSync(away, base)],
    ] as const) {
      spoil();
      const failure = await probes.login(LONG, never).finally(repair);
      assert.equal(causeOf(failure), cause, failure?.detail);
    }
  });

  it('a postmaster that cannot fork says so, and does not hang', async () => {
    const prlimit = (...words: string[]): string =>
      execFileSync('prlimit', [`--pid=${postmasterPid()}`, ...words], { encoding: 'utf8' });
    const usual = prlimit('--nproc', '--output=SOFT', '--noheadings').trim();
    prlimit('--nproc=1:');
    try {
      assert.deepEqual(await both(LONG), ['exhausted', false]);
      const error = await member.ask('SELECT').catch((thrown: unknown) => thrown);
      assert.match((await probes.explain(error, never)).detail ?? '', /^could not fork .*unavailable$/);
    } finally {
      prlimit(`--nproc=${usual}:`);
    }
  });

  it('a lock is no hang even if the titles of the processes do not show it', async () => {
    await showTitles('off');
    const kept = new KeptConnection(member.options.local, () => undefined);
    await kept.query('SELECT', never, LONG);
    await whileLocked('pg_proc', () => assert.rejects(new WalDisk(kept).check(4_000, never), /lock timeout/));
    await showTitles('on');
  });

  it('a kept session outlasts a timeout, and never sends a statement late', async () => {
    await member.ask('CREATE TABLE public.late (n int)');
    const kept = new KeptConnection(member.options.local, () => undefined);
    await kept.query('SELECT', never, LONG);
    const { backend } = kept;
    await whileLocked('public.late', async () => {
      await assert.rejects(
        kept.query(`SELECT 'old' AS n, count(*) FROM public.late`, never, SHORT),
        /no answer/,
      );
      await assert.rejects(kept.query('INSERT INTO public.late VALUES (1)', never, SHORT), /no answer/);
    });
    assert.deepEqual(await kept.query('SELECT count(*)::int AS n FROM public.late', never, LONG), [{ n: 0 }]);
    assert.equal(kept.backend, backend);
    kept.close();
  });

  it('a statement that pgcm has given up stops waiting for its lock', () =>
    whileLocked('public.late', async () => {
      const waiting = (): Promise<unknown> =>
        member.ask('SELECT count(*)::int FROM pg_locks WHERE NOT granted');
      const connection = Connection.start(member.options.local);
      await connection.ready();
      const refused = assert.rejects(connection.query('TABLE public.late'));
      await eventually(async () => (await waiting()) === 1);
      connection.destroy();
      await refused;
      await eventually(async () => (await waiting()) === 0, { limit: LONG });
    }));

  it('a lock does not look like a network that loses large packets', () =>
    whileLocked('pg_authid', async () => {
      assert.equal(await losesLargePackets('127.0.0.1', member.options.local.port, never), false);
      await eventually(() => member.output.includes('no PostgreSQL user name'));
    }));

  it('a server without a free connection slot does not hang, and still tells its role', async () => {
    const taken: Connection[] = [];
    const reader = new LocalRoleReader(member.options.local, () => undefined);
    try {
      const senders = Number(await member.ask('SHOW max_wal_senders'));
      await fill(false, Number(await member.ask('SHOW max_connections')), taken);
      assert.deepEqual(await both(LONG), ['full', false]);
      const role = await reader.read(never);
      assert.equal(role.kind === 'answered' && role.timeline, 2);
      assert.deepEqual(await reader.standbys(never), { names: '', streaming: [] });
      await reader.flush(LONG, never);
      reader.close();
      await fill(true, senders, taken);
      const failed = await reader.read(never);
      assert.equal(failed.kind === 'failed' && failed.cause, 'full');
    } finally {
      reader.close();
      for (const connection of taken) connection.destroy();
    }
  });

  for (const method of ['reject', 'scram-sha-256', 'password']) {
    it(`the method ${method} in pg_hba.conf is a refusal`, async () => {
      const file = join(member.options.dataDirectory, 'pg_hba.conf');
      const rules = readFileSync(file, 'utf8');
      const reload = (text: string, cause: string): Promise<void> => {
        writeFileSync(file, text);
        sendSignal(processesAt(member.options.local)[0]?.pid ?? assert.fail(), 'SIGHUP');
        return eventually(async () => causeOf(await probes.login(LONG, never)) === cause);
      };
      await reload(`local all all ${method}\n`, 'refused').finally(() => reload(rules, 'accepted'));
    });
  }

  it('a stopped server does not hang', async () => {
    await member.end();
    assert.deepEqual(await both(LONG), ['closed', false]);
  });
});
