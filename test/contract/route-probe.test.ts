import assert from 'node:assert/strict';
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net';
import { after, before, describe, it } from 'node:test';
import { parseAddress } from '../../src/domain/address.js';
import { hasCode } from '../../src/domain/errors.js';
import type { PrimaryProbe } from '../../src/domain/routing/route-probe.js';
import { HandshakeProbe } from '../../src/adapters/postgres/client/handshake-probe.js';
import { PostgresRouteProbe } from '../../src/adapters/postgres/client/route-probe.js';
import { PatientProbe, SLOWEST_ANSWER } from '../../src/proxy/holding/patient-probe.js';
import { sleep } from '../../src/util/time/deadline.js';
import { probeHost } from '../../src/util/net/probe-host.js';
import { eventually } from '../support/eventually.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';
import { LocalPostgres } from '../../src/adapters/postgres/client/postgres.js';

const address = parseAddress('127.0.0.1');
/** A TCP relay. A test can make it drop all traffic, or close its connections. */
class Relay {
  connections = 0;
  readonly #sockets = new Set<Socket>();
  readonly #server: Server;

  private constructor(to: number) {
    this.#server = createServer((client) => {
      this.connections += 1;
      const server = connect(to, '127.0.0.1');
      for (const socket of [client, server]) {
        this.#sockets.add(socket);
        socket.on('error', () => undefined);
      }
      client.pipe(server).pipe(client);
    });
  }

  static async to(port: number): Promise<Relay> {
    const relay = new Relay(port);
    await new Promise<void>((resolve) => relay.#server.listen(0, '127.0.0.1', resolve));
    return relay;
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  swallow(): void {
    for (const socket of this.#sockets) socket.unpipe().resume();
  }

  cut(): void {
    for (const socket of this.#sockets) socket.destroy();
  }

  async close(): Promise<void> {
    this.cut();
    await new Promise((resolve) => this.#server.close(resolve));
  }
}

const soon = (): AbortSignal => AbortSignal.timeout(20_000);

describe('the probe of the primary', () => {
  let primary: PostgresServer;
  let standby: PostgresServer;
  const probeOf = ({ port }: { port: number }, timeout = 10_000): PostgresRouteProbe =>
    new PostgresRouteProbe({ port, user: 'postgres', database: 'postgres', password: '', timeout });

  before(async () => {
    primary = await startPostgres();
    standby = await startPostgres({ standbyOf: primary });
  });
  after(async () => {
    await standby.stop();
    await primary.stop();
  });

  it('a primary accepts writes, but a standby does not', async () => {
    assert.equal(await probeOf(primary).takesWrites(address, soon()), true);
    assert.equal(await probeOf(standby).takesWrites(address, soon()), false);
  });

  for (const scope of ['SYSTEM', 'ROLE ALL', 'ROLE postgres', 'DATABASE postgres']) {
    it(`finds nothing wrong with a primary after ALTER ${scope} SET default_transaction_read_only`, async () => {
      const client = await primary.connect();
      await client.query('SET default_transaction_read_only = off');
      const change = async (how: string, expected: string): Promise<void> => {
        await client.query(`ALTER ${scope} ${how}`);
        await client.query('SELECT pg_reload_conf()');
        await eventually(async () => {
          const fresh = await primary.connect();
          const { rows } = await fresh
            .query<Record<string, string>>('SHOW transaction_read_only')
            .finally(() => fresh.end());
          return rows[0]?.['transaction_read_only'] === expected;
        });
      };
      try {
        await change('SET default_transaction_read_only = on', 'on');
        assert.deepEqual(await probeOf(primary).find(address, soon()), { kind: 'writes' });
        assert.equal(await probeOf(primary).takesWrites(address, soon()), true);
      } finally {
        await change('RESET default_transaction_read_only', 'off');
        await client.end();
      }
    });
  }

  for (const kind of ['with credentials', 'without credentials'] as const) {
    const lookerOf = ({ port }: { port: number }, timeout = 10_000): PrimaryProbe =>
      kind === 'without credentials'
        ? new HandshakeProbe({ port, user: 'nobody', database: 'none', timeout })
        : probeOf({ port }, timeout);
    const findingAt = async (server: { port: number }, timeout?: number): Promise<string> =>
      (await lookerOf(server, timeout).find(address, soon())).kind;

    it(`${kind}: reports whether the server accepts connections`, async () => {
      assert.equal(await findingAt(primary), kind === 'without credentials' ? 'accepts' : 'writes');
      assert.equal(await findingAt(standby), kind === 'without credentials' ? 'accepts' : 'read-only');
      assert.equal(await findingAt({ port: 1 }), 'gone');
      standby.signal('SIGSTOP');
      try {
        assert.equal(await findingAt(standby, 100), 'silent');
      } finally {
        standby.signal('SIGCONT');
      }
    });

    it(`${kind}: reports that the server rejects clients during a shutdown`, async () => {
      const client = await standby.connect();
      // SIGTERM starts a smart shutdown. The server then rejects new clients, but keeps running until `client` ends.
      standby.signal('SIGTERM');
      try {
        await eventually(async () => (await findingAt(standby)) === 'rejects');
      } finally {
        await client.end();
      }
      standby = await startPostgres({ standbyOf: primary });
    });

    it(`${kind}: the server counts as gone if the program on its port is not PostgreSQL`, async () => {
      const rude = createServer((socket) => socket.end('HTTP/1.1 400 Bad Request\r\n\r\n'));
      await new Promise<void>((resolve) => rude.listen(0, '127.0.0.1', resolve));
      try {
        assert.equal(await findingAt({ port: (rude.address() as AddressInfo).port }), 'gone');
      } finally {
        rude.close();
      }
    });

    it(`${kind}: the probe ends when its signal aborts`, async () => {
      await assert.rejects(lookerOf(primary).find(address, AbortSignal.abort()), (error) =>
        hasCode(error, 'aborted'),
      );
    });
  }

  it('reuses one connection; if this connection is closed, notices at once and reconnects', async () => {
    const server = await startPostgres();
    const { port } = server;
    const probe = new PostgresRouteProbe({
      ...{ port, user: 'postgres', database: 'postgres', password: '' },
      ...{ timeout: 10_000, keeps: true },
    });
    let ends = 0;
    probe.watch(() => (ends += 1));
    const admin = await server.connect();
    const backends = async (): Promise<readonly number[]> => {
      const text = "select pid from pg_stat_activity where application_name = 'pgcm'";
      return (await admin.query<{ pid: number }>(text)).rows.map(({ pid }) => pid);
    };
    const find = async (): Promise<string> => (await probe.find(address, soon())).kind;
    assert.equal(await find(), 'writes');
    const [pid] = await backends();
    assert.equal(await find(), 'writes');
    assert.deepEqual(await backends(), [pid]);
    assert.equal(ends, 0);
    await admin.query('select pg_terminate_backend($1)', [pid]);
    await eventually(() => ends === 1);
    assert.equal(await find(), 'writes');
    assert.notDeepEqual(await backends(), [pid]);
    // takesWrites() opens a second connection, and must close it again.
    assert.equal(await probe.takesWrites(address, soon()), true);
    await eventually(async () => (await backends()).length === 1, {
      what: 'only the persistent connection is left',
    });
    admin.on('error', () => undefined);
    await server.end('SIGQUIT');
    await eventually(() => ends === 2);
    assert.equal(await find(), 'gone');
    probe.close();
    await server.stop();
  });

  it('lends its connection, but keeps it and answers in time if the borrowed statement waits for a lock', async (test) => {
    const relay = await Relay.to(primary.port);
    const probe = new PostgresRouteProbe({
      ...{ port: relay.port, user: 'postgres', database: 'postgres', password: '' },
      ...{ timeout: 10_000, keeps: true },
    });
    const admin = await primary.connect();
    test.after(() => probe.close());
    test.after(() => Promise.all([admin.end(), relay.close()]));
    await admin.query('CREATE TABLE lent AS SELECT 1 AS one');
    const borrow = (): ReturnType<typeof probe.borrow> => probe.borrow(address, 'TABLE public.lent', soon());
    assert.equal(await borrow(), undefined);
    await probe.find(address, soon());
    assert.equal(await probe.borrow(parseAddress('127.0.0.2'), 'TABLE public.lent', soon()), undefined);
    assert.deepEqual(await borrow(), [{ one: 1 }]);
    await admin.query('BEGIN; LOCK lent');
    assert.deepEqual(await Promise.all([borrow(), probe.find(address, soon())]), [
      undefined,
      { kind: 'writes' },
    ]);
    assert.equal(relay.connections, 1);
    // One slow moment stops no other statement, and this one only briefly.
    assert.deepEqual(await probe.borrow(address, 'SELECT 2 AS two', soon()), [{ two: 2 }]);
    await admin.query('END');
    await eventually(async () => (await borrow()) !== undefined, { limit: 10_000 });
  });

  it('the kept sessions of both daemons let a smart shutdown end, whoever runs the server', async () => {
    const server = await startPostgres();
    const login = {
      port: server.port,
      user: 'postgres',
      database: 'postgres',
      password: '',
      timeout: 10_000,
    };
    const probe = new PostgresRouteProbe({ ...login, keeps: true });
    const local = new LocalPostgres({ ...login, socketDir: server.folder });
    const find = async (): Promise<string> => {
      await local.state(soon()).catch(() => undefined);
      return (await probe.find(address, soon())).kind;
    };
    assert.equal(await find(), 'writes');
    process.kill(server.pid, 'SIGTERM');
    await eventually(async () => (await find()) === 'gone', { limit: 60_000 }).finally(() => server.stop());
  });

  it('if the persistent connection stops answering, find() reconnects and succeeds within the same call', async () => {
    const relay = await Relay.to(primary.port);
    const { port } = relay;
    const probe = new PostgresRouteProbe({
      ...{ port, user: 'postgres', database: 'postgres', password: '' },
      ...{ timeout: 5_000, keeps: true },
    });
    assert.equal((await probe.find(address, soon())).kind, 'writes');
    relay.swallow();
    assert.equal((await probe.find(address, soon())).kind, 'writes');
    assert.equal(relay.connections, 2);
    probe.close();
    await relay.close();
  });

  it('find() uses no transaction id, but takesWrites() asks for an id', async () => {
    const client = await primary.connect();
    const nextId = async (): Promise<number> =>
      Number(
        (await client.query<{ id: string }>('SELECT pg_snapshot_xmax(pg_current_snapshot()) AS id')).rows[0]
          ?.id,
      );
    const first = await nextId();
    assert.equal((await probeOf(primary).find(address, soon())).kind, 'writes');
    assert.equal(await nextId(), first);
    await probeOf(primary).takesWrites(address, soon());
    assert.equal(await nextId(), first + 1);
    await client.end();
  });

  it('waits for a server that stalls while its kernel answers, and keeps its connection', async () => {
    const probe = new PostgresRouteProbe({
      ...{ port: primary.port, user: 'postgres', database: 'postgres', password: '' },
      ...{ timeout: SLOWEST_ANSWER, keeps: true },
    });
    const patient = new PatientProbe({
      postgres: probe,
      host: probeHost,
      port: primary.port,
      otherPorts: [],
    });
    const client = await primary.connect();
    const backends = async (): Promise<readonly number[]> =>
      (
        await client.query<{ pid: number }>(
          "SELECT pid FROM pg_stat_activity WHERE application_name = 'pgcm'",
        )
      ).rows.map(({ pid }) => pid);
    await patient.find(address, soon());
    await eventually(async () => (await backends()).length === 1);
    const kept = await backends();
    const signalAll = (name: NodeJS.Signals): void => {
      for (const pid of [primary.pid, ...kept]) process.kill(pid, name);
    };
    signalAll('SIGSTOP');
    const finding = patient.find(address, soon());
    try {
      const [isSilent] = await Promise.all([patient.isHostSilent(address, soon()), sleep(2_000, soon())]);
      assert.equal(isSilent, false);
    } finally {
      signalAll('SIGCONT');
    }
    assert.deepEqual(await finding, { kind: 'writes' });
    assert.deepEqual(await backends(), kept);
    probe.close();
    await client.end();
  });

  it('reports why its login was refused, but still treats the server as accepting clients', async () => {
    const client = await primary.connect();
    await client.query('CREATE ROLE locked NOLOGIN');
    await client.end();
    const probe = new PostgresRouteProbe({
      port: primary.port,
      user: 'locked',
      database: 'postgres',
      password: '',
    });
    const trouble = 'role "locked" is not permitted to log in';
    assert.deepEqual(await probe.find(address, soon()), { kind: 'accepts', trouble });
  });

  it('takesWrites() throws if nothing is listening, or if the server is frozen', async () => {
    await assert.rejects(
      probeOf({ port: 1 }).takesWrites(address, soon()),
      (error) => hasCode(error, 'unavailable') && /127\.0\.0\.1, port 1, as postgres/.test(error.message),
    );
    standby.signal('SIGSTOP');
    try {
      await assert.rejects(probeOf(standby, 100).takesWrites(address, soon()), (error) =>
        hasCode(error, 'timed-out'),
      );
    } finally {
      standby.signal('SIGCONT');
    }
  });
});
