/** The relay between a real PgBouncer and PostgreSQL: logins, the protocol, and the steps of a move. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:net';
import { join } from 'node:path';
import { after, afterEach, before, describe, it } from 'node:test';
import { createSecureContext } from 'node:tls';
import { READERS_QUERY } from '../../src/domain/routing/readers.js';
import type { RelayOrders } from '../../src/relay/orders.js';
import { eventually, stays } from '../support/eventually.js';
import { selfSigned } from '../support/self-signed.js';
import { startPgBouncer } from './pgbouncer-server.js';
import { clientOf } from './postgres-client.js';
import { startPostgres } from './postgres-server.js';
import { PASSWORD, startRelaySite, type RelaySite } from './relay-site.js';
import { errorCode, extended, wire, type WireClient } from './wire-client.js';

const PID = 'SELECT pg_backend_pid()';
const PAUSE = { pauseFor: 60_000 };

describe('the relay', () => {
  let site: RelaySite;
  let usual: RelayOrders;
  before(async () => {
    site = await startRelaySite();
    usual = site.relay.orders;
    await site.sql('CREATE TABLE t (n int); GRANT ALL ON t TO app');
  });
  after(() => site.stop());
  afterEach(async () => {
    site.endClients();
    await eventually(() => sessions().length === 0);
    site.relay.obey(usual);
    await site.setSecrets({ app: PASSWORD, postgres: PASSWORD });
    await site.sql('TRUNCATE t');
  });

  const sessions = (): ReturnType<RelaySite['relay']['report']>['sessions'] => site.relay.report().sessions;
  const resume = (): void => site.order({ servers: [site.other], next: undefined, pauseFor: undefined });
  const backends = async (): Promise<number> =>
    Number(await site.sql("SELECT count(*) FROM pg_stat_activity WHERE usename = 'app'"));
  const open = async (user?: string): Promise<WireClient> => {
    const client = await site.connect(user);
    await client.run('SET app.x = 1');
    return client;
  };
  /** A refusal is the answer to the login, or to the first statement. */
  const logInAtRelay = async (password: string): Promise<string> => {
    const client = clientOf({ host: site.folder, port: 5432, user: 'app', password });
    try {
      await client.connect();
      await client.query('SELECT 1');
      return 'admitted';
    } catch (error) {
      return (error as { code: string }).code;
    } finally {
      await client.end();
    }
  };
  const assertCarried = async (client: WireClient): Promise<void> => {
    await site.move();
    assert.equal(await client.value('SHOW app.x'), '1');
    assert.equal(await client.value('SELECT host(inet_server_addr())'), site.relay.orders.servers[0]?.host);
  };

  describe('logs in again', () => {
    it('with the key that PgBouncer has from a client, if the list has only a verifier', async () => {
      await site.setSecrets({
        app: String(await site.sql("SELECT passwd FROM pg_shadow WHERE usename = 'app'")),
      });
      const settings = `auth_type = scram-sha-256\nauth_file = ${site.folder}/users\npool_mode = session`;
      const bouncer = await startPgBouncer({ databases: `* = host=${site.folder} port=5432`, settings });
      try {
        const client = clientOf({ host: '127.0.0.1', port: bouncer.port, user: 'app', password: PASSWORD });
        await client.connect();
        await client.query('SET app.x = 1');
        await site.move();
        assert.deepEqual((await client.query('SHOW app.x')).rows, [{ 'app.x': '1' }]);
        assert.equal(sessions()[0]?.moves, 1);
        await client.end();
      } finally {
        await bouncer.stop();
      }
    });

    it('with md5, from a hash or a password, and with a password in clear text', async () => {
      const hash = `md5${createHash('md5').update('oldby_md5').digest('hex')}`;
      await site.sql(
        `CREATE ROLE by_md5 LOGIN PASSWORD '${hash}'; CREATE ROLE by_password LOGIN PASSWORD 'old'`,
      );
      for (const [user, secret] of [
        ['by_md5', hash],
        ['by_md5', 'old'],
        ['by_password', 'old'],
      ] as const) {
        await site.setSecrets({ [user]: secret });
        await assertCarried(await open(user));
      }
    });

    const refusals = {
      'its password has changed': ["ALTER ROLE guest PASSWORD 'new'", 'old'],
      'its password has changed in the list too': ["ALTER ROLE guest PASSWORD 'new'", 'new'],
      'it may no longer log in': ['ALTER ROLE guest NOLOGIN', 'old'],
      'the list lacks it': ['', undefined],
    } as const;
    for (const [name, [change, secret]] of Object.entries(refusals))
      it(`but closes a session if ${name}, and says so before the pause`, async () => {
        await site.sql("DROP ROLE IF EXISTS guest; CREATE ROLE guest LOGIN PASSWORD 'old'");
        await site.setSecrets({ guest: 'old' });
        const client = await open('guest');
        await site.sql(change);
        await site.setSecrets(secret === undefined ? {} : { guest: secret });
        site.order({ next: site.other });
        await site.settled();
        assert.equal(sessions()[0]?.obstacle?.reason, 'login');
        await site.move();
        assert.equal(await client.value('SELECT 1'), 'closed');
        assert.equal(site.lastClosed()?.reason, 'login');
      });
  });

  it('admits nobody without the password, although it has the list of users', async () => {
    await open();
    assert.equal(await logInAtRelay('wrong'), '28P01');
  });

  it('verifies the name and the CA of a server', async () => {
    const logIn = async (changes: Partial<RelayOrders>): Promise<unknown> => {
      site.relay.obey({ ...usual, ...changes });
      return logInAtRelay(PASSWORD);
    };
    const servers = [{ host: '127.0.0.3', port: site.postgres.port }];
    const context = createSecureContext({ ca: selfSigned('another').cert });
    assert.equal(await logIn({ servers }), '08006');
    assert.equal(await logIn({ servers, tls: { ...usual.tls, mode: 'verify-ca' } }), 'admitted');
    assert.equal(await logIn({ tls: { mode: 'verify-ca', context } }), '08006');
    assert.equal(await logIn({ tls: { mode: 'require' } }), 'admitted');
    assert.equal(await logIn({ tls: { mode: 'disable' } }), '28000');
  });

  it('carries no session to a server that it cannot verify', async () => {
    const client = await open();
    site.order({ servers: [{ host: '127.0.0.3', port: site.postgres.port }], patience: 200 });
    assert.equal(await client.value('SELECT 1'), 'closed');
    assert.deepEqual(site.lastClosed(), { reason: 'server-lost', detail: 'ERR_TLS_CERT_ALTNAME_INVALID' });
  });

  it('drops a connection whose first message is impossible, and serves the others', async () => {
    const client = await open();
    const socket = connect(join(site.folder, '.s.PGSQL.5432')).resume();
    socket.write('GET / HTTP/1.1\r\n\r\n');
    await once(socket, 'close');
    await assertCarried(client);
  });

  it('lets an open transaction end, holds the next statement, and runs it once', async () => {
    const client = await open();
    await client.run('BEGIN', 'INSERT INTO t VALUES (1)');
    site.order(PAUSE);
    assert.equal(await site.relay.settled(AbortSignal.timeout(100)), false);
    await client.run('INSERT INTO t VALUES (2)', 'COMMIT');
    await site.settled();
    const answer = client.value('INSERT INTO t VALUES (4) RETURNING pg_backend_pid()');
    await stays(async () => (await site.sql('SELECT sum(n) FROM t')) === '3', 200);
    const [held] = sessions();
    resume();
    assert.notEqual(await answer, String(held?.pid));
    assert.equal(await answer, String(sessions()[0]?.pid));
    assert.equal(await site.sql('SELECT sum(n) FROM t'), '7');
    await eventually(async () => (await backends()) === 1);
  });

  it('pauses a client that always has a statement under way', async () => {
    const client = await open();
    const insert = extended('INSERT INTO t SELECT 1 FROM pg_sleep(0.002)');
    let [sent, isDone] = [2, false];
    client.send([...insert, ...insert]);
    const pump = (async () => {
      for (let received = 0; received < sent; received += 1) {
        assert.equal((await client.receive()).map(({ type }) => type).join(''), '12CZ');
        if (isDone) continue;
        client.send(insert);
        sent += 1;
      }
    })();
    await site.move();
    isDone = true;
    await pump;
    assert.equal(sessions()[0]?.moves, 1);
    assert.equal(await site.sql('SELECT count(*) FROM t'), String(sent));
  });

  it('does not move between messages that no Sync has ended, nor inside a message', async () => {
    const client = await open();
    const pid = await client.value(PID);
    await client.exchange([...extended('INSERT INTO t VALUES (1)').slice(0, 3), wire.flush], 1, 'C');
    site.order({ servers: [site.other] });
    await stays(() => sessions()[0]?.moves === 0, 100);
    const query = wire.query(PID);
    await client.exchange([wire.sync, query.subarray(0, 9)]);
    await stays(() => sessions()[0]?.moves === 0, 100);
    assert.equal(await client.value([query.subarray(9)]), pid);
    assert.notEqual(await client.value(PID), pid);
  });

  it('lets COPY end, in which the server ignores a Sync', async () => {
    const client = await open();
    await client.exchange(extended('COPY t FROM STDIN'), 1, 'G');
    site.order(PAUSE);
    client.send([wire.copyData('1\n'), wire.sync]);
    assert.equal(await site.relay.settled(AbortSignal.timeout(100)), false);
    await client.run([wire.copyData('2\n'), wire.copyDone, wire.sync]);
    await site.settled();
    resume();
    assert.equal(await client.value('SELECT sum(n) FROM t'), '3');
    assert.equal(sessions()[0]?.moves, 1);
  });

  it('cancels a statement before and after a move, and one that waits in a pause', async () => {
    const client = await open();
    const isSleeping = async (): Promise<boolean> =>
      (await site.sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'")) === '1';
    for (const step of ['before', 'after']) {
      const answer = client.value('SELECT pg_sleep(60)');
      await eventually(isSleeping);
      await client.cancel();
      assert.equal(await answer, 'error 57014', step);
      await assertCarried(client);
    }
    site.order(PAUSE);
    await site.settled();
    const answer = client.value('SELECT pg_sleep(60)');
    await stays(async () => !(await isSleeping()), 200);
    const cancelled = client.cancel();
    await stays(async () => !(await isSleeping()), 200);
    resume();
    await cancelled;
    assert.equal(await answer, 'error 57014');
  });

  it('passes huge messages both ways, and can still carry the session', async () => {
    const client = await open();
    const huge = 'x'.repeat(40e6);
    assert.equal(await client.value(`SELECT length('${huge}')`), String(huge.length));
    assert.ok((await client.value(extended('SELECT $1::text', [huge]))) === huge);
    await assertCarried(client);
  });

  it('makes the server wait for a client that does not read', async () => {
    const client = await open();
    client.socket.pause();
    client.send([wire.query("COPY (SELECT repeat('x', 100000) FROM generate_series(1, 1000)) TO STDOUT")]);
    const progress = (): Promise<unknown> =>
      site.sql(
        "SELECT bytes_processed FROM pg_stat_progress_copy JOIN pg_stat_activity USING (pid) WHERE wait_event = 'ClientWrite'",
      );
    await eventually(async () => (await progress()) !== undefined);
    await stays(async () => Number((await progress()) ?? 0) < 40e6, 1_000);
    assert.notEqual(await progress(), undefined);
    client.socket.resume();
    assert.equal((await client.receive()).filter(({ type }) => type === 'd').length, 1_000);
  });

  for (const cause of ['a server that does not read', 'a pause'])
    it(`makes a client wait for ${cause}`, async () => {
      const [client, blocker] = [await open(), await site.connectDirectly()];
      if (cause === 'a pause') site.order(PAUSE);
      else await blocker.run('BEGIN; LOCK t');
      client.send([wire.query('TABLE t'), wire.query(`SELECT length('${'x'.repeat(60e6)}')`)]);
      await stays(() => client.socket.writableLength > 0, 1_500);
      await blocker.value('END');
      site.order({ pauseFor: undefined });
      await client.receive();
      assert.equal(await client.value([]), String(60e6));
    });

  it('logs in and reads an idle session before the pause, and gives that login up with the move', async () => {
    const client = await open();
    site.order({ next: site.other });
    await site.settled();
    assert.equal(await backends(), 2);
    // A standby does not wait for such a login to leave.
    assert.equal(await site.sql(`SELECT sessions FROM (${READERS_QUERY}) AS readers`), 1);
    const lastUse = `SELECT state_change::text FROM pg_stat_activity WHERE pid = ${sessions()[0]?.pid ?? 0}`;
    const read = await site.sql(lastUse);
    site.order(PAUSE);
    await site.settled();
    assert.equal(await site.sql(lastUse), read);
    site.order({ next: undefined, pauseFor: undefined });
    await eventually(async () => (await backends()) === 1);
    await client.run('SET app.x = 2');
    await site.move();
    assert.equal(await client.value('SHOW app.x'), '2');
  });

  it('resumes by itself when a pause expires', async () => {
    const client = await open();
    site.order({ pauseFor: 100 });
    assert.equal(await client.value('SHOW app.x'), '1');
    assert.equal(sessions()[0]?.moves, 0);
  });

  it('carries a session whose backend ends in a pause, as in a restart, but not outside of one', async () => {
    const client = await open();
    const terminate = (): Promise<unknown> =>
      site.sql(`SELECT pg_terminate_backend(${sessions()[0]?.pid ?? 0}, 9000)`);
    site.order(PAUSE);
    await site.settled();
    await terminate();
    await eventually(() => sessions()[0]?.pid === undefined);
    site.order({ pauseFor: undefined });
    assert.equal(await client.value('SHOW app.x'), '1');
    site.relay.survey();
    await site.settled();
    await terminate();
    assert.equal(errorCode((await client.receive())[0] ?? assert.fail()), '57P01');
    assert.ok(client.isClosed);
  });

  it('closes a session whose state is not known when its server is lost, and lets the next one wait', async () => {
    const [idle, busy] = [await open(), await open()];
    await busy.run('BEGIN', 'INSERT INTO t VALUES (1)');
    site.order({ servers: [], drainFor: 0 });
    assert.deepEqual([await idle.value('SELECT 1'), await busy.value('COMMIT')], ['closed', 'closed']);
    const next = open();
    await eventually(() => sessions()[0]?.activity === 'held');
    site.order({ servers: [site.targets[1]] });
    assert.equal(await (await next).value('SELECT count(*) FROM t'), '0');
  });

  it('closes a session whose transaction outlasts the drain, and carries the others', async () => {
    const [idle, busy] = [await open(), await open()];
    await busy.run('BEGIN');
    site.order({ servers: [site.other] });
    await eventually(() => sessions()[0]?.moves === 1);
    site.order({ drainFor: 50 });
    assert.equal(errorCode((await busy.receive())[0] ?? assert.fail()), '57P01');
    assert.equal(site.lastClosed()?.reason, 'busy');
    assert.equal(await idle.value('SHOW app.x'), '1');
  });

  it('carries sessions through a real switchover, waits for the promotion, and reports what differs', async () => {
    const own = await startRelaySite();
    const standby = await startPostgres({ standbyOf: own.postgres, settings: { timezone: 'Asia/Tokyo' } });
    try {
      const client = await own.connect();
      await client.run('CREATE TABLE t (n serial)', 'SET ROLE tenant', 'SET app.x = 1', 'RESET ROLE');
      await client.run(extended('INSERT INTO t DEFAULT VALUES', [], 'insert'));
      const next = { host: '127.0.0.1', port: standby.port };
      for (const step of [{ next }, PAUSE]) {
        own.order(step);
        await own.settled();
      }
      await own.postgres.end('SIGINT');
      const answer = client.value([wire.bind('insert'), wire.execute(), wire.sync]);
      own.order({ servers: [next], next: undefined, pauseFor: undefined });
      await stays(() => own.relay.report().sessions[0]?.moves === 0, 300);
      await standby.promote();
      assert.equal(await answer, undefined);
      assert.equal(await client.value("SELECT count(*) || current_setting('app.x') FROM t"), '21');
      assert.equal(client.parameters.get('TimeZone'), 'Asia/Tokyo');
      assert.equal(client.parameters.get('in_hot_standby'), 'off');
    } finally {
      await Promise.all([own.stop(), standby.stop()]);
    }
  });
});
