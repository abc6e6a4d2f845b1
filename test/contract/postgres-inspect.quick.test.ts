import assert from 'node:assert/strict';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { Client } from 'pg';
import { hasCode } from '../../src/domain/errors.js';
import type { PostgresInspection, WalSender } from '../../src/domain/checks/inspection.js';
import { LocalPostgres, type PostgresOptions } from '../../src/adapters/postgres/client/postgres.js';
import { eventually } from '../support/eventually.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';
import { LocalRoleReader } from '../../src/adapters/postgres/client/local-role.js';

const never = new AbortController().signal;

function loginTo(server: PostgresServer, user: string): PostgresOptions {
  const { folder: socketDir, port } = server;
  return {
    socketDir,
    port,
    user,
    database: 'postgres',
    password: undefined,
    timeout: 10_000,
  };
}

const connect = (server: PostgresServer, user = 'pgcm'): LocalPostgres =>
  new LocalPostgres(loginTo(server, user));

async function run(server: PostgresServer, ...statements: readonly string[]): Promise<void> {
  const client = await server.connect();
  try {
    for (const statement of statements) await client.query(statement);
  } finally {
    await client.end();
  }
}

describe('what pgcm asks PostgreSQL before a switchover', () => {
  let primary: PostgresServer;
  let standby: PostgresServer;
  let postgres: LocalPostgres;
  const clients: Client[] = [];

  const client = async (): Promise<Client> => {
    const one = await primary.connect();
    clients.push(one);
    return one;
  };

  before(async () => {
    primary = await startPostgres({ settings: { wal_receiver_status_interval: '10s' } });
    await run(
      primary,
      // The role `checkpoints` may run CHECKPOINT. Before PostgreSQL 15, the role must be a superuser for this.
      `DO $$ BEGIN
         CREATE ROLE checkpoints LOGIN SUPERUSER;
         IF current_setting('server_version_num')::int >= 150000 THEN
           ALTER ROLE checkpoints NOSUPERUSER;
           GRANT pg_checkpoint TO checkpoints;
         END IF;
       END $$`,
      // The role `pgcm` gets the privileges in docs/manual-setup.md, except pg_checkpoint. The roles `plain` and
      // `app` can only log in.
      'CREATE ROLE pgcm LOGIN IN ROLE pg_monitor, pg_signal_backend',
      'CREATE ROLE plain LOGIN',
      'CREATE ROLE app LOGIN',
      'CREATE ROLE replicator LOGIN REPLICATION',
    );
    standby = await startPostgres({ standbyOf: primary });
    // Wait for the standby to stream. Do not write any WAL here, because the first test needs an idle primary.
    const one = await client();
    await eventually(async () => {
      const { rows } = await one.query("SELECT FROM pg_stat_replication WHERE state = 'streaming'");
      return rows.length === 1;
    });
  });
  after(async () => {
    await standby.stop();
    await primary.stop();
  });
  beforeEach(() => {
    postgres = connect(primary);
  });
  afterEach(async () => {
    postgres.close();
    for (const one of clients.splice(0)) await one.end();
  });

  async function inspect(server: PostgresServer): Promise<PostgresInspection> {
    const one = connect(server);
    try {
      return await one.inspect(never);
    } finally {
      one.close();
    }
  }

  async function sender(): Promise<WalSender> {
    const [first, ...more] = (await postgres.inspect(never)).senders;
    assert.deepEqual(more, []);
    return first ?? assert.fail('the primary reports no walsender');
  }

  /** Begins a transaction, and leaves it open. */
  async function openTransaction(
    sql: string,
    user = 'app',
  ): Promise<{ readonly client: Client; readonly pid: number }> {
    const one = new Client({
      host: primary.folder,
      port: primary.port,
      user,
      database: 'postgres',
      application_name: 'till',
      ssl: false,
    });
    // The tests terminate some of these connections. Ignore the errors that this causes.
    one.on('error', () => undefined);
    await one.connect();
    clients.push(one);
    const { rows } = await one.query<{ pid: number }>('SELECT pg_backend_pid() AS pid');
    await one.query('BEGIN');
    await one.query(sql);
    return { client: one, pid: rows[0]?.pid ?? assert.fail('PostgreSQL returned no backend pid') };
  }

  it('a new standby soon reports a lag of 0, even if the primary is idle', async () => {
    const there = connect(standby);
    try {
      await eventually(async () => {
        const { receiving, lag } = await there.replication(never);
        return receiving && lag === 0;
      });
    } finally {
      there.close();
    }
  });

  it('a standby reports its lag and whether it receives WAL, but a primary reports neither', async () => {
    const there = connect(standby);
    try {
      assert.deepEqual(await postgres.replication(never), { receiving: false, lag: undefined });

      await run(standby, 'SELECT pg_wal_replay_pause()');
      await run(primary, 'CREATE TABLE behind AS SELECT generate_series(1, 10000)', 'DROP TABLE behind');
      await eventually(async () => ((await there.replication(never)).lag ?? 0) > 100_000);
      const roles = new LocalRoleReader(loginTo(standby, 'postgres'), () => undefined);
      const snapshot = await roles.read(never).finally(() => roles.close());
      assert.ok(snapshot.kind === 'answered' && snapshot.receives && (snapshot.lag ?? 0) > 100_000);
      await run(standby, 'SELECT pg_wal_replay_resume()');
      await eventually(async () => (await there.replication(never)).lag === 0);
    } finally {
      there.close();
      await run(standby, 'SELECT pg_wal_replay_resume()');
    }
  });

  it('names the missing privilege if the role cannot read the replication status of a standby', async () => {
    const plain = connect(standby, 'plain');
    try {
      await assert.rejects(
        plain.replication(never),
        (e) => hasCode(e, 'refused') && /GRANT pg_monitor/.test(e.message),
      );
    } finally {
      plain.close();
    }
  });

  it('inspects a primary and its standby', async () => {
    const here = await inspect(primary);
    const there = await inspect(standby);
    assert.match(here.systemIdentifier, /^\d{19}$/);
    assert.equal(there.systemIdentifier, here.systemIdentifier);
    assert.deepEqual([here.inRecovery, here.timeline, here.receiving], [false, 1, false]);
    assert.deepEqual([there.inRecovery, there.timeline, there.receiving], [true, 1, true]);
    assert.deepEqual(there.senders, []);
    const [one] = here.senders;
    assert.deepEqual(
      [one?.name, one?.state, one?.syncState, one?.stale],
      ['standby', 'streaming', 'async', undefined],
    );
    assert.ok((one?.lag ?? Infinity) < 1_000_000);
  });

  it('an idle standby does not count as frozen, even if it reports its position rarely', async () => {
    // An idle standby reports its position only every 10 s, so it could look frozen. To tell idle from frozen,
    // inspect() writes a WAL record. A healthy standby acknowledges this record at once.
    for (let i = 0; i < 3; i += 1) assert.equal((await sender()).stale, undefined);
  });

  it('detects a frozen standby at once, and notices when it resumes', async () => {
    const receiver = await receiverPid();
    process.kill(receiver, 'SIGSTOP');
    try {
      assert.match((await sender()).stale ?? '', /has not acknowledged a record/);
    } finally {
      process.kill(receiver, 'SIGCONT');
    }
    await eventually(async () => (await sender()).stale === undefined);
  });

  it("does not blame a standby for the time of the primary's own flush", async () => {
    const { rows } = await (
      await client()
    ).query<{ pid: number }>("SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'");
    const writer = rows[0]?.pid ?? assert.fail('the primary has no WAL writer');
    process.kill(writer, 'SIGSTOP');
    const [{ stale }] = await Promise.all([
      sender(),
      delay(2_200).then(() => process.kill(writer, 'SIGCONT')),
    ]);
    assert.equal(stale, undefined);
  });

  async function receiverPid(): Promise<number> {
    const one = await standby.connect();
    try {
      const { rows } = await one.query<{ pid: number }>('SELECT pid FROM pg_stat_wal_receiver');
      return rows[0]?.pid ?? assert.fail('the standby has no WAL receiver');
    } finally {
      await one.end();
    }
  }

  it('lists open client transactions, oldest first, ignoring idle sessions and pgcm itself', async () => {
    await client();
    await postgres.state(never);
    const first = await openTransaction(`SELECT '${'x'.repeat(500)}'`);
    const second = await openTransaction('SELECT 2');
    const { transactions } = await postgres.inspect(never);
    assert.deepEqual(
      transactions.map((t) => [t.pid, t.database, t.application, t.address, t.state]),
      [first, second].map(({ pid }) => [pid, 'postgres', 'till', '', 'idle in transaction']),
    );
    assert.equal(transactions.at(0)?.query.sql.length, 200);
    assert.equal(transactions[1]?.query.sql, 'SELECT 2');
    const ages = transactions.map(({ age }) => age);
    assert.ok(
      Math.min(...ages) >= 0 && ages[0] === Math.max(...ages),
      `the ages are not sorted: ${ages.join(', ')}`,
    );
  });

  it('lists and terminates a transaction that has failed, but has not been rolled back', async () => {
    const { client: one, pid } = await openTransaction('SELECT 1');
    await assert.rejects(one.query('SELECT 1 / 0'));
    await new Promise((resolve) => setTimeout(resolve, 200));
    const { transactions } = await postgres.inspect(never);
    assert.deepEqual(
      transactions.map((t) => [t.pid, t.state, t.age >= 100]),
      [[pid, 'idle in transaction (aborted)', true]],
    );
    assert.deepEqual(
      (await postgres.terminate(100, never)).map((ended) => ended.pid),
      [pid],
    );
    await assert.rejects(one.query('ROLLBACK'));
  });

  it("ignores pgcm's pg_rewind, but not an application that takes its name, nor other work of the replication role", async () => {
    const rename = "SET application_name = 'pgcm rewind'";
    await openTransaction(rename, 'replicator');
    const pids = [(await openTransaction(rename)).pid, (await openTransaction('SELECT 1', 'replicator')).pid];
    assert.deepEqual(
      (await postgres.inspect(never)).transactions.map(({ pid }) => pid),
      pids,
    );
    assert.deepEqual(
      (await postgres.terminate(0, never)).map(({ pid }) => pid),
      pids,
    );
  });

  it('terminates only transactions older than the given age, and lists them', async () => {
    const old = await openTransaction('SELECT 1');
    await new Promise((resolve) => setTimeout(resolve, 600));
    const young = await openTransaction('SELECT 2');
    const ended = await postgres.terminate(500, never);
    assert.deepEqual(
      ended.map(({ pid, user }) => [pid, user]),
      [[old.pid, 'app']],
    );
    assert.ok((ended[0]?.age ?? 0) >= 500);
    assert.deepEqual(
      (await postgres.inspect(never)).transactions.map(({ pid }) => pid),
      [young.pid],
    );
    await assert.rejects(old.client.query('SELECT 1'));
    assert.deepEqual(await postgres.terminate(3_600_000, never), []);
  });

  it('names the PID and the missing privilege if it cannot terminate a superuser session', async () => {
    const superusers = await openTransaction('SELECT 1', 'postgres');
    await assert.rejects(
      postgres.terminate(0, never),
      (e) =>
        hasCode(e, 'refused') &&
        e.message.includes(`pid ${superusers.pid}`) &&
        /pg_signal_backend/.test(e.message),
    );
  });

  it('checkpoint() waits until the checkpoint is done, and probe() works in the meantime', async () => {
    const checkpoints = async (): Promise<string> => {
      const { rows } = await (
        await client()
      ).query<{ at: string }>('SELECT checkpoint_lsn::text AS at FROM pg_control_checkpoint()');
      return rows[0]?.at ?? '';
    };
    const before = await checkpoints();
    const allowed = connect(primary, 'checkpoints');
    const [, probe] = await Promise.all([allowed.checkpoint(never), allowed.probe(never)]);
    allowed.close();
    assert.notEqual(await checkpoints(), before);
    assert.equal(probe.takesWrites, true);
  });

  it('closes its connection if the caller gives up waiting for a checkpoint', async () => {
    const controller = new AbortController();
    const frozen = await checkpointerPid();
    const allowed = connect(primary, 'checkpoints');
    process.kill(frozen, 'SIGSTOP');
    try {
      const checkpoint = allowed.checkpoint(controller.signal);
      setTimeout(() => controller.abort(), 300);
      await assert.rejects(checkpoint, (e) => hasCode(e, 'aborted'));
    } finally {
      process.kill(frozen, 'SIGCONT');
    }
    const one = await client();
    await eventually(async () => {
      const { rows } = await one.query("SELECT FROM pg_stat_activity WHERE usename = 'checkpoints'");
      return rows.length === 0;
    });
    allowed.close();
  });

  async function checkpointerPid(): Promise<number> {
    const { rows } = await (
      await client()
    ).query<{ pid: number }>("SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'");
    return rows[0]?.pid ?? assert.fail('the primary has no checkpointer');
  }

  it('finds the data directory of the server', async () => {
    assert.equal(await postgres.dataDirectory(never), primary.data);
  });

  it('says which privilege the role lacks', async () => {
    const plain = connect(primary, 'plain');
    const denied = (right: RegExp) => (e: unknown) => hasCode(e, 'refused') && right.test(e.message);
    assert.equal((await plain.probe(never)).takesWrites, true);
    await assert.rejects(plain.inspect(never), denied(/GRANT pg_monitor/));
    await assert.rejects(plain.dataDirectory(never), denied(/GRANT pg_monitor/));
    await assert.rejects(plain.checkpoint(never), denied(/GRANT pg_checkpoint/));
    plain.close();
  });
});
