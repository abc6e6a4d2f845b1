import assert from 'node:assert/strict';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { Client } from 'pg';
import { hasCode } from '../../src/domain/errors.js';
import { PauseManager } from '../../src/adapters/pgbouncer/pausing/pause-manager.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { startPgBouncer, type PgBouncerServer } from './pgbouncer-server.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

const never = new AbortController().signal;

describe('a pause of a real PgBouncer', () => {
  let postgres: PostgresServer;
  let server: PgBouncerServer;
  let pauses: PauseManager;
  let stop: AbortController;
  let running: Promise<void>;
  const clients: Client[] = [];

  before(async () => {
    postgres = await startPostgres({ addresses: ['127.0.0.1'] });
  });
  after(() => postgres.stop());
  beforeEach(async () => {
    const to = `host=127.0.0.1 port=${postgres.port} dbname=postgres`;
    server = await startPgBouncer({
      databases: `app = ${to}\nother = ${to}\nslow = ${to} connect_query='SELECT pg_sleep(1)'`,
    });
    pauses = new PauseManager({
      bouncers: [server.bouncer],
      timeout: 10_000,
      log: new FakeLog(),
      scope: () => ['app', 'slow'],
      mayLift: () => Promise.resolve(false),
    });
    stop = new AbortController();
    running = pauses.run(stop.signal);
  });
  afterEach(async () => {
    stop.abort();
    await running;
    for (const one of clients.splice(0)) await one.end();
    await server.stop();
  });

  async function client(database: string, sql = 'SELECT 1'): Promise<Client> {
    const one = await server.connect(database);
    clients.push(one);
    await one.query(sql);
    return one;
  }

  const pause = (timeout: number): Promise<void> =>
    pauses.hold('request:a', { timeout, endsAt: Infinity }, undefined, never);
  const timesOut = (work: Promise<void>): Promise<void> =>
    assert.rejects(work, (error) => hasCode(error, 'timed-out'));

  /** Sends a query, and returns how long it took on the client's clock. */
  async function timed(one: Client): Promise<number> {
    const sentAt = performance.now();
    await one.query('SELECT 1');
    return performance.now() - sentAt;
  }

  async function untilWaiting(): Promise<void> {
    await eventually(async () => (await server.bouncer.pools(never)).some((pool) => pool.clientsWaiting > 0));
  }

  /** The client's clock also counts the query itself, and PgBouncer's clock is a little coarse. */
  async function assertReported(real: number): Promise<void> {
    const reported = await pauses.longestWait;
    assert.ok(
      reported > 0 && reported >= real - 400 && reported <= real + 100,
      `the client waited ${Math.round(real)} ms, but ${reported} ms are reported`,
    );
  }

  it('waits for open transactions even after somebody has run WAIT_CLOSE', async () => {
    const writer = await client('app');
    await server.console('WAIT_CLOSE');
    await writer.query('BEGIN');
    await timesOut(pause(500));
    await writer.query('COMMIT');
    await pause(10_000);
  });

  it('does not wait for transactions in a database that it does not pause', async () => {
    await client('other', 'BEGIN');
    await pause(10_000);
  });

  it('reports the wait of a client that came just before the end of the pause', async () => {
    const reader = await client('app');
    await pause(10_000);
    const waited = timed(reader);
    await untilWaiting();
    await pauses.release('request:a', never);
    await assertReported(await waited);
  });

  it('reports the wait of a client during a pause that fails', async () => {
    const reader = await client('app');
    await client('app', 'BEGIN');
    const failed = timesOut(pause(1_500));
    await eventually(async () => (await server.bouncer.databases(never)).some(({ paused }) => paused));
    const real = await timed(reader);
    await failed;
    await assertReported(real);
  });

  it('counts the time that a client waits for a server connection after the pause', async () => {
    const reader = await client('slow');
    await pause(10_000);
    const waited = timed(reader);
    await delay(300);
    await pauses.release('request:a', never);
    await assertReported(await waited);
  });
});
