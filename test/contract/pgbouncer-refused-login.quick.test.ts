import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { it, type TestContext } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { Client } from 'pg';
import type { PgBouncer } from '../../src/adapters/pgbouncer/console.js';
import { PauseManager } from '../../src/adapters/pgbouncer/pausing/pause-manager.js';
import { overrideChore } from '../../src/proxy/pools/override-chore.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { noteLoginRules } from './login-rules.js';
import { startPgBouncer } from './pgbouncer-server.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

const never = new AbortController().signal;

interface Paused {
  readonly postgres: PostgresServer;
  readonly bouncer: PgBouncer;
  readonly connect: () => Promise<Client>;
  readonly first: Client;
  readonly second: Client;
}

// PgBouncer remembers a refused login until the pool's next one succeeds, and its console does not show that.
for (const version of ['new', 'old'] as const) {
  /** @param otherLimit adds a pool with an idle client, no connection, and this CONNECTION LIMIT */
  async function pauseAfterRefusal(t: TestContext, otherLimit?: number): Promise<Paused> {
    const postgres = await startPostgres();
    t.after(() => postgres.stop());
    const admin = await postgres.connect();
    await admin.query('CREATE ROLE visitor LOGIN CONNECTION LIMIT 1');
    await admin.query(`CREATE ROLE other LOGIN CONNECTION LIMIT ${otherLimit ?? -1}`);
    const to = `host=127.0.0.1 port=${postgres.port} dbname=postgres`;
    const server = await startPgBouncer({
      version,
      databases: `app = ${to} user=visitor\n${otherLimit === undefined ? '' : `other = ${to} user=other`}`,
      settings: 'server_login_retry = 0.1',
    });
    t.after(() => server.kill().then(() => server.stop()));
    const { bouncer } = server;
    if (otherLimit !== undefined) {
      await server.connect('other');
      for (const command of ['PAUSE other', 'RESUME other']) await server.console(command);
    }
    const [first, second] = [await server.connect('app'), await server.connect('app')];

    await first.query('BEGIN');
    const queued = second.query('SELECT 1');
    await eventually(() => server.log().includes('too many connections'));
    await first.query('COMMIT');
    await queued;

    await noteLoginRules(bouncer, postgres);
    await bouncer.untilNoLogins('all', never);
    await bouncer.pause('all', never);
    // The session that the pause has closed may count a little longer.
    await admin.query('ALTER ROLE visitor CONNECTION LIMIT -1');
    await admin.end();
    return { postgres, bouncer, first, second, connect: () => server.connect('app') };
  }

  it(`a pause fails no statement of a role that has met its CONNECTION LIMIT, with the ${version} PgBouncer`, async (t) => {
    const { postgres, bouncer, first, second } = await pauseAfterRefusal(t);
    const waiting = first.query('SELECT 1');
    await eventually(async () =>
      (await bouncer.pools(never)).some(({ clientsWaiting }) => clientsWaiting > 0),
    );
    // The second statement, and TCP's first repetition of it, arrive while the pool logs in.
    postgres.signal('SIGSTOP');
    await bouncer.resume(never);
    await Promise.all([waiting, second.query('SELECT 1'), delay(500).then(() => postgres.signal('SIGCONT'))]);
  });

  it(`nor if no client of that role waits at the end of the pause, with the ${version} PgBouncer`, async (t) => {
    const { bouncer, first } = await pauseAfterRefusal(t);
    await bouncer.resume(never);
    await assert.doesNotReject(first.query('SELECT 1'));
    await eventually(async () => (await bouncer.setting('min_pool_size', never)) === '0');
  });

  it(`nor if two callers end the pause at once, with the ${version} PgBouncer`, async (t) => {
    const { bouncer, first } = await pauseAfterRefusal(t);
    await Promise.all([bouncer.resume(never), bouncer.resume(never)]);
    await delay(100);
    await assert.doesNotReject(first.query('SELECT 1'));
  });

  it(`nor of a client that connects before its idle pool has logged in, with the ${version} PgBouncer`, async (t) => {
    const { postgres, bouncer, connect } = await pauseAfterRefusal(t);
    // This moves no database.
    await bouncer.reload(never);
    postgres.signal('SIGSTOP');
    await bouncer.resume(never);
    const thawing = delay(500).then(() => postgres.signal('SIGCONT'));
    await assert.doesNotReject(
      connect()
        .then((client) => client.query('SELECT 1'))
        .finally(() => thawing),
    );
  });

  it(`nor beside a pool that was empty before the pause, with the ${version} PgBouncer`, async (t) => {
    const { bouncer, first } = await pauseAfterRefusal(t, -1);
    await bouncer.resume(never);
    await assert.doesNotReject(first.query('SELECT 1'));
  });

  it(`an empty pool takes no connection of a limited role, with the ${version} PgBouncer`, async (t) => {
    const { bouncer } = await pauseAfterRefusal(t, 1);
    await bouncer.resume(never);
    await delay(800);
    assert.equal((await bouncer.pools(never)).find(({ user }) => user === 'other')?.servers, 0);
  });

  it(`a process that ends right after a pause leaves no rule and no setting, with the ${version} PgBouncer`, async (t) => {
    const { bouncer, first } = await pauseAfterRefusal(t);
    const stop = new AbortController();
    const manager = new PauseManager({
      bouncers: [bouncer],
      timeout: 5_000,
      log: new FakeLog(),
      mayLift: () => Promise.resolve(false),
    });
    const running = manager.run(stop.signal);
    await manager.pause({ timeout: 5_000, expiry: 'never' }, undefined, never);
    stop.abort();
    await running;
    assert.doesNotMatch(
      execFileSync('nft', ['list', 'tables'], { encoding: 'utf8' }),
      new RegExp(`pgcm_${first.port}_`),
    );
    assert.equal(await bouncer.setting('min_pool_size', never), '0');
    await assert.doesNotReject(first.query('SELECT 1'));
  });

  it(`no idle pool is woken during the next pause, with the ${version} PgBouncer`, async (t) => {
    const { bouncer, first } = await pauseAfterRefusal(t);
    await bouncer.resume(never);
    await bouncer.untilNoLogins(['app'], never);
    await bouncer.pause(['app'], never);
    assert.equal(await bouncer.setting('min_pool_size', never), '0');
    await bouncer.resume(never);
    await assert.doesNotReject(first.query('SELECT 1'));
  });

  it(`nor if other pools hold all connections of that role for an hour, with the ${version} PgBouncer`, async (t) => {
    const { postgres, bouncer, first } = await pauseAfterRefusal(t);
    const admin = await postgres.connect();
    const minimumAfterRound = async (): Promise<string> => {
      await overrideChore(bouncer, () => false).look(never, undefined);
      return bouncer.setting('min_pool_size', never);
    };
    await admin.query('ALTER ROLE visitor CONNECTION LIMIT 0');
    await bouncer.resume(never);
    await delay(1_500);
    const now = performance.now.bind(performance);
    t.mock.method(performance, 'now', () => now() + 3_600_000);
    const whileRefused = await minimumAfterRound();
    await admin.query('ALTER ROLE visitor CONNECTION LIMIT 1');
    await admin.end();
    await eventually(async () => (await minimumAfterRound()) === '0');
    await assert.doesNotReject(first.query('SELECT 1'));
    assert.equal(whileRefused, '1');
  });
}
