import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { after, afterEach, before, describe, it, type TestContext } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { Client } from 'pg';
import type { ConsoleOptions } from '../../src/adapters/pgbouncer/console-connection.js';
import { PgBouncer } from '../../src/adapters/pgbouncer/console.js';
import { LoginGate } from '../../src/adapters/pgbouncer/pausing/login-gate.js';
import { describeError } from '../../src/domain/errors.js';
import { events } from '../../src/domain/events.js';
import type { PauseScope } from '../../src/domain/routing/bouncer.js';
import { PacketGate } from '../../src/util/net/packet-gate.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { startPgBouncer, type PgBouncerServer } from './pgbouncer-server.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

const never = new AbortController().signal;
const REFUSED = /server login has been failing/;

const isGateGone = (): boolean => execFileSync('nft', ['list', 'tables'], { encoding: 'utf8' }) === '';

for (const version of ['new', 'old'] as const) {
  describe(`a pause that interrupts a login, with the ${version} PgBouncer`, () => {
    let postgres: PostgresServer;
    let server: PgBouncerServer;
    let bouncer: PgBouncer;
    let log: FakeLog;
    const clients: Client[] = [];

    before(async () => {
      postgres = await startPostgres({ addresses: ['127.0.0.1', '127.0.0.2'] });
    });
    after(() => postgres.stop());
    afterEach(async () => {
      postgres.signal('SIGCONT');
      for (const one of clients.splice(0)) await one.end();
      await server.kill();
      await server.stop();
    });

    /** connect_query is part of the login, and makes it as slow as one over a network. */
    function databases(host: string, seconds: number): string {
      const to = `host=${host} port=${postgres.port} dbname=postgres`;
      return `app = ${to} connect_query='SELECT pg_sleep(${seconds})'\nother = ${to}`;
    }

    async function start(loginSeconds: number, options: Partial<ConsoleOptions> = {}): Promise<void> {
      const settings = 'server_login_retry = 0.1\nlisten_addr = 127.0.0.1, ::1\ndefault_pool_size = 23';
      server = await startPgBouncer({ version, databases: databases('127.0.0.1', loginSeconds), settings });
      log = new FakeLog();
      const login = { user: 'pgbouncer', password: '', database: 'pgbouncer' };
      bouncer = new PgBouncer({
        socketDir: server.folder,
        port: server.port,
        ...login,
        timeout: 10_000,
        log,
        ...options,
      });
    }

    async function connect(database = 'app', host = '127.0.0.1'): Promise<Client> {
      const one = new Client({ host, port: server.port, user: 'postgres', database, ssl: false });
      clients.push(one.on('error', () => undefined));
      await one.connect();
      return one;
    }

    /** Holds the clients while a login hangs. Logins go on hanging until the test continues PostgreSQL. */
    async function interruptLogin(): Promise<{ readonly waiting: Promise<unknown> }> {
      const first = await connect('app', '::1');
      await bouncer.pause(['app'], never);
      await bouncer.resume(never);
      postgres.signal('SIGSTOP');
      const waiting = first.query('SELECT 1');
      await eventually(async () =>
        (await server.console('SHOW SERVERS')).some(({ state }) => state === 'new'),
      );
      await bouncer.hold(['app'], never);
      return { waiting };
    }

    const poolSize = (): Promise<string> => bouncer.setting('default_pool_size', never);

    const untilSomeoneWaits = (): Promise<unknown> =>
      eventually(async () => (await bouncer.pools(never)).some(({ clientsWaiting }) => clientsWaiting > 0));

    async function pauseAsInSwitchover(scope: PauseScope = 'all'): Promise<void> {
      await bouncer.untilNoLogins(scope, never);
      await bouncer.pause(scope, never);
    }

    it('the pool size is back while the PAUSE still waits, even if an administrator had set it on the console', async () => {
      await start(0);
      const writer = await connect();
      // The size 0 means no limit, but the old PgBouncer opens no connection with it.
      for (const size of version === 'new' ? ['37', '0'] : ['37']) {
        await server.console(`SET default_pool_size=${size}`);
        await writer.query('BEGIN');
        await bouncer.untilNoLogins('all', never);
        assert.equal(await poolSize(), '1');
        const pausing = bouncer.pause('all', never);
        await eventually(async () => (await poolSize()) === size);
        await writer.query('COMMIT');
        await pausing;
        await bouncer.resume(never);
      }
    });

    it('the pool size is back if the pause is given up, or if its process dies', async () => {
      await start(0);
      const successor = server.bouncer;
      for (const resuming of [bouncer, successor]) {
        await bouncer.untilNoLogins('all', never);
        assert.equal(await poolSize(), '1');
        await resuming.resume(never);
        assert.equal(await poolSize(), '23');
      }
    });

    it('a pool size that an administrator sets just before the PAUSE stays', async () => {
      await start(0);
      await bouncer.untilNoLogins('all', never);
      await server.console('SET default_pool_size=50');
      await bouncer.pause('all', never);
      await bouncer.resume(never);
      assert.equal(await poolSize(), '50');
    });

    it('delays packets even after a pause that saw no login, also if the pause was repeated', async () => {
      await start(0);
      const first = await connect();
      await pauseAsInSwitchover();
      await bouncer.pause('all', never);
      postgres.signal('SIGSTOP');
      const waiting = first.query('SELECT 1');
      await untilSomeoneWaits();
      await bouncer.resume(never);
      assert.equal(isGateGone(), false);
      postgres.signal('SIGCONT');
      await waiting;
      await eventually(isGateGone);
    });

    it('delays packets if an empty pool begins a login just before the PAUSE', async () => {
      await start(0);
      const first = await connect();
      const idle = await connect();
      // After the pause of a switchover, the pool would not stay empty.
      await bouncer.pause('all', never);
      await bouncer.resume(never);
      await bouncer.untilNoLogins('all', never);
      postgres.signal('SIGSTOP');
      const waiting = first.query('SELECT 1');
      await untilSomeoneWaits();
      await bouncer.pause('all', never);
      await bouncer.resume(never);
      await Promise.all([waiting, idle.query('SELECT 1'), delay(100).then(() => postgres.signal('SIGCONT'))]);
      await eventually(isGateGone);
    });

    it('delays packets after a pause of single databases, in which a new client can still begin a login', async () => {
      await start(0);
      const idle = await connect();
      await pauseAsInSwitchover(['app']);
      server.writeDatabases(databases('127.0.0.2', 0));
      await bouncer.reload(never);
      postgres.signal('SIGSTOP');
      const connecting = connect();
      await eventually(() => /127\.0\.0\.2:\d+ closing because: pause mode/.test(server.log()));
      await bouncer.resume(never);
      await Promise.all([
        connecting,
        idle.query('SELECT 1'),
        delay(100).then(() => postgres.signal('SIGCONT')),
      ]);
      await eventually(isGateGone);
    });

    it('a pool at its connection limit delays only its own clients', async () => {
      await start(0);
      const idle = await connect();
      const holder = await connect('other');
      await holder.query('BEGIN');
      const { waiting } = await interruptLogin();
      await server.console('SET max_user_connections=1');
      postgres.signal('SIGCONT');
      await bouncer.resume(never);
      const began = performance.now();
      const late = idle.query('SELECT 1');
      await connect('other');
      const took = performance.now() - began;
      await holder.query('COMMIT');
      await Promise.all([waiting, late]);
      assert.ok(took < 2_000, `a new client of another pool waited ${took} ms`);
      await eventually(isGateGone);
      assert.deepEqual(log.of(events.pgbouncerError), []);
    });

    it('a pool that cannot log in delays neither the clients of other pools nor new connections for long', async () => {
      await start(0);
      const [idle, busy, stuck] = [await connect(), await connect(), await connect('other')];
      await pauseAsInSwitchover();
      server.writeDatabases(`${databases('127.0.0.2', 0)} port=1`);
      await bouncer.reload(never);
      const waiting = busy.query('SELECT 1');
      stuck.query('SELECT 1').catch(() => undefined);
      await eventually(async () =>
        (await bouncer.pools(never)).every(({ clientsWaiting }) => clientsWaiting > 0),
      );
      await bouncer.resume(never);
      await Promise.all([waiting, idle.query('SELECT 1'), connect().then((one) => one.query('SELECT 1'))]);
      assert.equal(isGateGone(), false);
      await eventually(isGateGone);
    });

    it('a repeated PAUSE that is given up leaves the earlier one in force', async () => {
      await start(0);
      const writer = await connect();
      await writer.query('BEGIN');
      await bouncer.hold('all', never);
      await assert.rejects(bouncer.pause('all', AbortSignal.timeout(200)));
      assert.equal(await bouncer.resume(never), 'resumed');
    });

    it('after a pause that is given up, an open transaction does not wait for the login of another pool', async () => {
      await start(0);
      const [writer, other] = [await connect(), await connect('other')];
      await writer.query('BEGIN');
      await bouncer.untilNoLogins('all', never);
      await bouncer.hold('all', never);
      // With TLS, each RELOAD of the old PgBouncer outdates the servers like this.
      await server.console('RECONNECT app');
      postgres.signal('SIGSTOP');
      const waiting = other.query('SELECT 1');
      await untilSomeoneWaits();
      await bouncer.resume(never);
      const began = performance.now();
      await writer.query('COMMIT');
      assert.ok(performance.now() - began < 2_000);
      assert.equal(isGateGone(), false);
      postgres.signal('SIGCONT');
      await waiting;
      await eventually(isGateGone);
    });

    for (const moment of ['the rule', 'the RESUME'] as const)
      it(`a transaction that ends just before ${moment} is not delayed, but its client's next statement is`, async (context) => {
        await start(0);
        const [writer, second] = [await connect(), await connect()];
        await writer.query('BEGIN');
        postgres.signal('SIGSTOP');
        const waiting = second.query('SELECT 1');
        await eventually(async () =>
          (await server.console('SHOW SERVERS')).some(({ state }) => state === 'new'),
        );
        await bouncer.hold('all', never);
        let took = NaN;
        const commit = async (): Promise<void> => {
          const began = performance.now();
          await writer.query('COMMIT');
          took = performance.now() - began;
          await eventually(async () => (await bouncer.pools(never)).every(({ servers }) => servers === 0));
        };
        function closeLate(this: PacketGate, ...rule: Parameters<PacketGate['close']>) {
          return commit().then(() => this.close(...rule));
        }
        function resumeLate(this: LoginGate, ...[scope, resume, signal]: Parameters<LoginGate['around']>) {
          return Promise.resolve().then(() => this.around(scope, () => commit().then(resume), signal));
        }
        if (moment === 'the rule')
          context.mock.method(PacketGate.prototype, 'close', closeLate, { times: 1 });
        else context.mock.method(LoginGate.prototype, 'around', resumeLate, { times: 1 });

        await bouncer.resume(never);
        await Promise.all([
          waiting,
          writer.query('SELECT 1'),
          delay(500).then(() => postgres.signal('SIGCONT')),
        ]);
        // A delayed COMMIT would have had to wait for the time limit of the rule.
        assert.ok(took < 2_000);
        await eventually(isGateGone);
      });

    it('PgBouncer alone refuses the next statement, whatever its console is told', async () => {
      await start(0, { delaysPackets: false });
      const idle = await connect();
      const { waiting } = await interruptLogin();
      for (const command of ['RECONNECT', 'DISABLE app', 'ENABLE app', 'RELOAD', 'SET server_login_retry=0'])
        await server.console(command);
      await bouncer.resume(never);
      await assert.rejects(idle.query('SELECT 1'), REFUSED);
      postgres.signal('SIGCONT');
      await waiting;
    });

    it('idle and new clients wait for the login, and the clients of other pools do not', async () => {
      await start(0);
      const [idle, idle6, other] = [await connect(), await connect('app', '::1'), await connect('other')];
      const { waiting } = await interruptLogin();
      await bouncer.resume(never);
      const late = Promise.all([idle, idle6, connect()].map(async (one) => (await one).query('SELECT 1')));
      await other.query('SELECT pg_sleep(0.1)');
      postgres.signal('SIGCONT');
      await Promise.all([waiting, late]);
      await eventually(isGateGone);
    });

    it('a hold behind an open transaction is in force without a fixed wait', async () => {
      await start(0, { delaysPackets: false });
      await (await connect()).query('BEGIN');
      const spans: number[] = [];
      for (let round = 0; round < 10; round++) {
        const began = performance.now();
        await bouncer.hold(round % 2 === 0 ? 'all' : ['app'], never);
        spans.push(performance.now() - began);
        assert.equal(await bouncer.resume(never), 'resumed');
      }
      assert.ok(Math.min(...spans) < 90, spans.join());
    });

    it('resumes without nftables, warns once, and uses nftables again as soon as it works', async (context) => {
      await start(0);
      const path = process.env['PATH'];
      context.after(() => (process.env['PATH'] = path));
      process.env['PATH'] = '/usr/bin';
      assert.match((await bouncer.packetRuleError(never)) ?? '', /nft/);
      for (let round = 0; round < 2; round++) {
        const { waiting } = await interruptLogin();
        postgres.signal('SIGCONT');
        assert.equal(await bouncer.resume(never), 'resumed');
        await waiting;
      }
      assert.equal(log.of(events.pgbouncerError).length, 1);
      process.env['PATH'] = path;
      assert.equal(await bouncer.packetRuleError(never), undefined);
      assert.ok(isGateGone());
      const { waiting } = await interruptLogin();
      await bouncer.resume(never);
      assert.equal(isGateGone(), false);
      postgres.signal('SIGCONT');
      await waiting;
      await eventually(isGateGone);
    });

    it('a gate for 10,000 clients opens by itself if its owner dies', async () => {
      await start(0);
      const idle = await connect();
      const gate = new PacketGate(server.port, 'dead');
      const spared = Array.from({ length: 10_000 }, (_, n) => ({
        address: '127.100.100.100',
        port: 20_000 + n,
      }));
      const began = performance.now();
      await gate.close(spared, 500);
      await idle.query('SELECT 1');
      assert.ok(performance.now() - began > 450);
      await gate.open(never);
    });

    /** Pauses, reloads and resumes under load, and fails if a client sees an error. */
    async function pauseWhilePoolGrows(
      context: TestContext,
      rounds: number,
      pause: (round: number) => Promise<void>,
      hosts = ['127.0.0.1'],
    ): Promise<void> {
      const errors: string[] = [];
      const done = new AbortController();
      let served = 0;
      let connectingSince = Infinity;
      const connectAnew = (): Promise<Client> => {
        connectingSince = performance.now();
        return server.connect('app').finally(() => (connectingSince = Infinity));
      };
      const work = async (kept: Client | undefined, rest: number): Promise<void> => {
        while (!done.signal.aborted) {
          const one = kept ?? (await connectAnew());
          await one.query('SELECT pg_sleep(0.01)');
          if (rest > 0) served += 1;
          if (kept === undefined) await one.end();
          await delay(Math.random() * rest);
        }
      };
      const kept = await Promise.all(
        Array.from({ length: 80 }, (_, n) => connect('app', hosts[n % hosts.length])),
      );
      // The first clients never rest, so the pool always has too few connections. The last connects each time.
      const working = [...kept, undefined].map((one, n) =>
        work(one, n < 10 ? 0 : 800).catch((error: unknown) => errors.push(describeError(error))),
      );
      const resumes: number[] = [];
      try {
        for (let round = 1; round <= rounds && errors.length === 0; round++) {
          await pause(round);
          // Every third round moves the primary.
          server.writeDatabases(databases(`127.0.0.${1 + (Math.floor(round / 3) % 2)}`, 0.02));
          await bouncer.reload(never);
          const began = performance.now();
          await bouncer.resume(never);
          resumes.push(Math.round(performance.now() - began));
          const enough = served + 10;
          await eventually(() => served >= enough || errors.length > 0);
          // With three pauses a second, each retransmission could meet another packet rule, until client_login_timeout.
          await eventually(() => performance.now() - connectingSince < 5_000);
        }
      } finally {
        done.abort();
      }
      await Promise.all(working);
      assert.deepEqual(errors, []);
      assert.deepEqual(log.of(events.pgbouncerError), []);
      const median = resumes.toSorted((a, b) => a - b)[resumes.length >> 1];
      context.diagnostic(
        `${served} statements of resting clients; a resume took ${median} ms (median), at least ${Math.min(...resumes)}`,
      );
    }

    it('no statement fails in 200 pauses while the pool grows, without nftables, also on a Unix socket', async (context) => {
      await start(0.02, { delaysPackets: false });
      await pauseWhilePoolGrows(context, 200, () => pauseAsInSwitchover(), ['127.0.0.1', server.folder]);
    });

    const pauses = version === 'new' ? 200 : 20;
    const holds = pauses / 4;
    it(`no statement fails in ${pauses} pauses and ${holds} holds while the pool grows`, async (context) => {
      await start(0.02);
      // `untilNoLogins` is left out, because it would prevent the interruptions.
      await pauseWhilePoolGrows(context, pauses + holds, async (round) => {
        const scope = round % 2 === 0 ? 'all' : ['app'];
        if (round % 5 === 0) {
          postgres.signal('SIGSTOP');
          await delay(50);
          await bouncer.hold(scope, never);
          postgres.signal('SIGCONT');
        } else await bouncer.pause(scope, never);
      });
      await eventually(isGateGone);
    });
  });
}
