import assert from 'node:assert/strict';
import { appendFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { after, before, describe, it, type TestContext } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { Client } from 'pg';
import { countErrors, Crowd } from '../../bench/crowd/crowd.js';
import { NEED_NEW_PGBOUNCER } from '../../bench/crowd/kinds.js';
import { CREATE_CROWD, CROWD_USERS, crowdPools, PASSWORD } from '../../bench/crowd/site.js';
import type { Failure } from '../../bench/load/records.js';
import { PgBouncer } from '../../src/adapters/pgbouncer/console.js';
import { PauseManager } from '../../src/adapters/pgbouncer/pausing/pause-manager.js';
import { events } from '../../src/domain/events.js';
import type { PauseScope } from '../../src/domain/routing/bouncer.js';
import { sessionReset } from '../../src/domain/routing/session-reset.js';
import { FakeLog } from '../fakes/log.js';
import { Random } from '../torture/random.js';
import type { PgBouncerVersion } from './binaries.js';
import { noteLoginRules } from './login-rules.js';
import { startPgBouncer } from './pgbouncer-server.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

const pauses = Number(process.env['PGCM_PAUSES'] ?? 12);
const fewPauses = Math.ceil(pauses / 4);
const seed = Number(process.env['PGCM_TEST_SEED'] ?? 1);
const never = new AbortController().signal;
const timeout = 20_000;

const SETTINGS = 'auth_type = scram-sha-256\nmax_client_conn = 500\nserver_login_retry = 0.1';

/** A client that stays with the former server gets an error. */
const READ_ONLY = 'alter table crowd_rows add constraint read_only check (false) not valid';
const WRITABLE = 'alter table crowd_rows drop constraint if exists read_only';

/** What docs/connect.md warns about, where the packet rule cannot help. */
const LISTED = /server login has been failing, cached error: (pause mode|too many connections for role)/;

interface Sweep {
  readonly rounds: number;
  readonly version?: PgBouncerVersion;
  readonly delaysPackets?: boolean;
  readonly usesUnixSocket?: boolean;
  /** Renews the pools in place of each pause. */
  readonly renews?: boolean;
}

describe(`awkward clients (seed ${seed}), in pauses that move them to another server`, () => {
  const servers: PostgresServer[] = [];
  const serverOf = (round: number): PostgresServer => servers[round % 2] ?? assert.fail();

  before(async () => {
    while (servers.length < 2) {
      const server = await startPostgres();
      servers.push(server);
      await run(server, 'create role app', 'postgres');
      await run(server, 'create database app', 'postgres');
      await run(server, CREATE_CROWD);
    }
  });
  after(() => Promise.all(servers.map((server) => server.stop())));

  async function run(server: PostgresServer, text: string, database = 'app'): Promise<void> {
    const client = await server.connect(database);
    await client.query(text).finally(() => client.end());
  }

  /** connect_query is part of the login, and makes it as slow as one over a network. */
  function databasesOn({ port }: PostgresServer): string {
    return [`app = host=127.0.0.1 port=${port}`, ...crowdPools('127.0.0.1', port)]
      .map((line) => `${line} connect_query='select pg_sleep(0.01)'`)
      .join('\n');
  }

  /** @returns the errors that the pauses have added */
  async function sweep(
    t: TestContext,
    { rounds, version = 'new', delaysPackets = true, usesUnixSocket = false, renews = false }: Sweep,
  ): Promise<readonly string[]> {
    const settings = `${SETTINGS}\nserver_reset_query_always = 1\nserver_reset_query = ${sessionReset(version === 'new')}`;
    const pooler = await startPgBouncer({ version, databases: databasesOn(serverOf(0)), settings });
    const { folder, port } = pooler;
    const log = new FakeLog();
    const login = { user: 'pgbouncer', password: 'secret', database: 'pgbouncer', staysOpen: true };
    const bouncer = new PgBouncer({ socketDir: folder, port, ...login, timeout, delaysPackets, log });
    let scope: PauseScope = 'all';
    const manager = new PauseManager({ bouncers: [bouncer], timeout, log, scope: () => scope });
    const lifetime = new AbortController();
    const managing = manager.run(lifetime.signal);
    using stack = new DisposableStack();
    const failures: Failure[] = [];
    let longest = 0;
    let refusal = '';
    const host = usesUnixSocket ? folder : '127.0.0.1';
    const without = version === 'old' ? NEED_NEW_PGBOUNCER : [];
    const crowd = new Crowd({ host, port, seed, patienceMs: timeout, without }, (record) => {
      longest = Math.max(longest, record.done - record.sent);
      if (record.kind === 'failure') failures.push(record);
    });
    try {
      appendFileSync(join(folder, 'users'), `${CROWD_USERS}\n`);
      await bouncer.reload(never);
      await crowd.start();
      await delay(100 * rounds);
      assert.deepEqual(countErrors(failures), [], 'the crowd gets errors without a pause');
      assert.match(pooler.log(), /too many connections for role/);

      const random = new Random(seed);
      // A client that has sent nothing yet belongs to no pool.
      if (renews)
        stack.adopt(
          connect(port, host).on('error', () => undefined),
          (socket) => socket.destroy(),
        );
      for (let done = 0; renews && done < rounds;) {
        // A new proxy renews the pools before it knows the roles' limits.
        if (done >= rounds / 2) await noteLoginRules(bouncer, serverOf(0));
        done += (await bouncer.renewer.renew(['app'], never)).length;
        await delay(random.between(300, 1_100));
      }
      for (let round = 1; !renews && round <= rounds; round++) {
        scope = round % 3 === 0 ? ['app', 'crowd_small', 'crowd_shared'] : 'all';
        await noteLoginRules(bouncer, serverOf(round - 1));
        if (round % 2 === 0) {
          // A long transaction makes a switchover give up its pause, and try again.
          const blocker = new Client({ host, port, user: 'crowd', password: PASSWORD, database: 'app' });
          await blocker.connect();
          await blocker.query('begin');
          const brief = { timeout: Math.round(random.between(20, 300)), expiry: timeout };
          await assert.rejects(manager.pause(brief, undefined, never), /open transactions/);
          await delay(random.between(100, 700));
          await blocker.query('commit').finally(() => blocker.end());
        }
        await manager.pause({ timeout, expiry: 2 * timeout }, undefined, never);
        await run(serverOf(round - 1), READ_ONLY);
        await run(serverOf(round), WRITABLE);
        await delay(random.between(0, 300));
        pooler.writeDatabases(databasesOn(serverOf(round)));
        await bouncer.reload(never);
        await manager.resume(undefined, timeout, never);
        await delay(random.between(300, 1_100));
      }
      await crowd.prove();
    } finally {
      lifetime.abort();
      await Promise.allSettled([managing, crowd.stop()]);
      t.diagnostic(
        [`${rounds} pauses, longest wait ${Math.round(longest)} ms`, ...countErrors(failures)].join('; '),
      );
      refusal = /app\/crowd@.*(server login has been failing.*)/.exec(pooler.log())?.[1] ?? '';
      await pooler.kill();
      await pooler.stop();
      for (const server of servers) await run(server, WRITABLE);
    }
    assert.deepEqual(log.of(events.pgbouncerError), []);
    // A client that is still sending its pipeline meets the closed socket before it reads the refusal.
    return countErrors(failures).map((error) =>
      error.endsWith('pipelines: write EPIPE') ? `${error} (${refusal})` : error,
    );
  }

  it('get no error', async (t) => assert.deepEqual(await sweep(t, { rounds: pauses }), []));

  it('get no error when their pools are renewed', async (t) =>
    assert.deepEqual(await sweep(t, { rounds: pauses, renews: true }), []));

  it('get no error from the old PgBouncer', async (t) =>
    assert.deepEqual(await sweep(t, { rounds: fewPauses, version: 'old' }), []));

  for (const [where, how] of [
    ['on a Unix socket', { usesUnixSocket: true }],
    ['without nftables', { delaysPackets: false }],
  ] as const) {
    it(`get only the errors that the manual lists ${where}`, async (t) => {
      const errors = await sweep(t, { rounds: fewPauses, ...how });
      assert.deepEqual(
        errors.filter((error) => !LISTED.test(error)),
        [],
      );
    });
  }
});
