import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import type { Client } from 'pg';
import { ConsoleClient } from '../../src/adapters/pgbouncer/console-connection.js';
import { listClients } from '../../src/adapters/pgbouncer/endpoints/list-clients.js';
import { eventually, stays } from '../support/eventually.js';
import { EndpointHost } from './endpoint-host.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

const OLD = '127.0.0.1';
const NEW = '127.0.0.2';

async function valueOf(client: Client, expression: string): Promise<unknown> {
  return (await client.query<{ value: unknown }>(`SELECT ${expression} AS value`)).rows[0]?.value;
}
const whereIs = (client: Client): Promise<unknown> => valueOf(client, 'host(inet_server_addr())');

let postgres: PostgresServer;
before(async () => {
  postgres = await startPostgres({ addresses: [OLD, NEW] });
});
after(() => postgres.stop());

describe('the session endpoint with the relay', () => {
  let host: EndpointHost;
  const isRelayed = (): boolean =>
    readFileSync(host.file('session.ini'), 'utf8').includes(`* = host=${host.file('relay')} `);
  beforeEach(async () => {
    const databases = `* = host={{.Host}} port=${postgres.port}`;
    host = await EndpointHost.start('new', databases, OLD, undefined, { hasRelay: true });
    assert.ok(isRelayed());
  });
  afterEach(() => host.stop());

  const session = async (sql = "SET work_mem = '77kB'"): Promise<Client> => {
    const client = await host.connect('session', { application_name: 'shop' });
    await client.query(sql);
    return client;
  };
  const pause = async (): Promise<void> => {
    host.request({});
    await eventually(() => host.state?.pause.kind === 'paused');
  };
  const move = (): void => host.request({ phase: 'release', release: host.routes.put(NEW) });
  /** Runs `work`, which must wait until `meanwhile` has begun. */
  async function delayed<T>(work: Promise<T>, meanwhile: () => unknown): Promise<T> {
    let isDone = false;
    const watched = work.finally(() => (isDone = true));
    await stays(() => !isDone, 400);
    await meanwhile();
    return await watched;
  }

  it('carries sessions to the new primary, and counts those that it has closed', async () => {
    const [carried, listening] = [await session(), await session('LISTEN jobs')];
    await pause();
    const [address, late] = await delayed(Promise.all([whereIs(carried), session()]), move);
    assert.deepEqual([address, await whereIs(late)], [NEW, NEW]);
    assert.equal(await valueOf(carried, "current_setting('work_mem')"), '77kB');
    await eventually(() => host.state?.relay?.move !== undefined);
    const who = { user: 'postgres', database: 'postgres', application: 'shop' };
    const groups = [{ count: 1, ...who, reason: 'listen', detail: '' }];
    assert.deepEqual(host.state?.relay?.move, { request: 'a', carried: 1, closed: 1, groups });
    await assert.rejects(whereIs(listening));
  });

  it('names a session in its answer until its transaction has ended', async () => {
    const [idle, open] = [await session(), await session('BEGIN')];
    const pids = [await valueOf(idle, 'pg_backend_pid()'), await valueOf(open, 'pg_backend_pid()')];
    await eventually(() => host.state?.backends?.carried?.length === 2);
    await pause();
    await eventually(() => host.state?.backends?.sessions.length === 1);
    assert.deepEqual(host.state?.backends, { pooled: [], sessions: [pids[1]], carried: [pids[1]] });
    assert.equal((await open.query('COMMIT')).command, 'COMMIT');
    await eventually(() => host.state?.backends === undefined);
    assert.equal(await delayed(whereIs(open), move), NEW);
  });

  it('keeps each backend if the switchover is given up, and if the proxy restarts', async () => {
    const client = await session('LISTEN jobs');
    const pid = await valueOf(client, 'pg_backend_pid()');
    await pause();
    assert.equal(
      await delayed(valueOf(client, 'pg_backend_pid()'), () => host.request({ phase: 'abort' })),
      pid,
    );
    await host.stopProxy();
    assert.equal(await whereIs(await session()), OLD);
    await host.startProxy();
    await stays(async () => isRelayed() && (await valueOf(client, 'pg_backend_pid()')) === pid, 1_500);
    assert.equal(host.state?.relay?.move, undefined);
  });

  it('closes a session in a transaction on a lost primary, and makes the reconnect wait', async () => {
    const open = await session('BEGIN');
    host.lost = OLD;
    await eventually(() => host.state?.hold.kind === 'held');
    assert.equal(await whereIs(await delayed(session(), () => host.routes.put(NEW))), NEW);
    await assert.rejects(open.query('COMMIT'));
  });

  it('tells a relay that has restarted about the pause', async () => {
    await pause();
    host.stopRelay();
    await host.startRelay();
    await stays(isRelayed, 500);
    assert.equal(await whereIs(await delayed(session(), move)), NEW);
  });

  it('serves new sessions after a restart of the relay while the proxy is down', async () => {
    await host.stopProxy();
    host.stopRelay();
    await host.startRelay();
    assert.equal(await whereIs(await session()), OLD);
  });

  it('leads to the primary directly while the relay is down, says so, and returns to it', async () => {
    host.stopRelay();
    await eventually(() => !isRelayed() && Boolean(host.state?.relay?.error));
    // The proxy has shut it down, and systemd would start it.
    await eventually(() => host.processes.get('session')?.running === false);
    await host.startEndpoint('session');
    assert.equal(await whereIs(await session()), OLD);
    await host.startRelay();
    await eventually(() => isRelayed() && host.state?.relay?.error === '');
  });

  it('lets the relay of another build run until it has no session', async () => {
    const client = await session();
    await host.stopProxy();
    host.build = '2';
    await host.startProxy();
    await eventually(() => host.state?.relay?.isOld === true);
    assert.equal(await whereIs(client), OLD);
    await client.end();
    await eventually(() => host.relay === undefined);
  });

  it("finds each client's backend", async () => {
    const expected = [];
    for (const application of ['one', 'two', 'three']) {
      const client = await host.connect('session', { application_name: application });
      expected.push([application, await valueOf(client, "pg_backend_pid() || ':' || inet_client_port()")]);
    }
    const admin = new ConsoleClient({
      ...{ socketDir: host.pooled.folder, port: host.ports.session, timeout: 5_000 },
      ...{ user: 'pgbouncer', password: '', database: 'pgbouncer' },
    });
    const signal = AbortSignal.timeout(5_000);
    const { clients } = await listClients('session', admin, 'pgbouncer', signal, host.lanes?.session);
    assert.deepEqual(
      clients.map(({ application, server }) => [application, server]),
      expected,
    );
  });
});
