import assert from 'node:assert/strict';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { parseAddress } from '../../src/domain/address.js';
import type { HoldState } from '../../src/domain/routing/hold.js';
import type { ProxyPause, ProxyState, ProxyWaits } from '../../src/domain/cluster/switchover.js';
import type { PauseStatus } from '../../src/adapters/pgbouncer/pausing/pause-manager.js';
import type { RouteState, VerifiedRoute } from '../../src/proxy/routing/route-applier.js';
import { Registrar } from '../../src/proxy/registrar.js';
import { Latest } from '../../src/util/tasks/latest.js';
import { FakeBouncer } from '../fakes/bouncer.js';
import { eventually } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { WaitingClients } from '../../src/util/tasks/waiting-clients.js';
import { sleep, untilAborted } from '../../src/util/time/deadline.js';

useVirtualTime({ limit: 150_000 });

const calm: PauseStatus = { reasons: [], clientsWaiting: 0, longestWait: 0 };
const holding: PauseStatus = { reasons: ['request:1'], clientsWaiting: 0, longestWait: 0 };

/** A proxy publishes in etcd which route (address of the primary) it uses, and whether its clients are paused. */
describe('the registration of a proxy', () => {
  let told: ProxyState[];
  let states: Latest<RouteState>;
  let verified: Latest<VerifiedRoute | undefined>;
  let pause: Latest<ProxyPause>;
  let status: Latest<PauseStatus>;
  let hold: Latest<HoldState>;
  let waitingClients: WaitingClients;
  let stop: AbortController;
  let running: Promise<void>;
  let bouncer: FakeBouncer;
  let listen: ProxyState['listen'];

  beforeEach(() => {
    bouncer = new FakeBouncer();
    listen = undefined;
    return start();
  });
  async function start(): Promise<void> {
    told = [];
    states = new Latest<RouteState>({ kind: 'waiting' });
    verified = new Latest<VerifiedRoute | undefined>(undefined);
    pause = new Latest<ProxyPause>({ kind: 'running' });
    status = new Latest(calm);
    hold = new Latest<HoldState>({ kind: 'none' });
    waitingClients = new WaitingClients();
    stop = new AbortController();
    running = new Registrar({
      registration: {
        name: 'registering',
        set: (state) => void told.push(state),
        run: (signal) => untilAborted(signal).then(() => undefined),
      },
      identity: { id: 'app01', host: 'app01', instance: 'one', version: '1' },
      routes: { states, verified },
      requests: { pause, waits: new Latest<ProxyWaits | undefined>(undefined), ready: Promise.resolve() },
      pauses: { status },
      hold,
      bouncers: [bouncer],
      follows: () => 'all',
      listen: () => Promise.resolve(listen),
      timeout: 1_000,
      lookInterval: 60_000,
      waitingClients,
    }).run(stop.signal);
    await eventually(() => told.length > 0 && told.at(-1)?.bouncers.length === 1);
    told = [];
  }
  afterEach(async () => {
    stop.abort();
    await running;
  });

  const routed = (revision: bigint): void =>
    verified.set({
      route: { address: parseAddress('10.77.0.12'), revision },
      at: '2026-01-01T00:00:00.000Z',
    });

  async function paused(): Promise<void> {
    waitingClients.see('a pause');
    status.set(holding);
    pause.set({ kind: 'paused', request: '1' });
    await eventually(() => told.at(-1)?.pause.kind === 'paused');
    told = [];
  }

  it('publishes why the packet rule cannot be set, until it can', async () => {
    for (const error of ['nft is missing', undefined]) {
      told = [];
      Object.assign(bouncer, { packetRuleError: () => Promise.resolve(error) });
      await eventually(() => told.length > 0, { limit: 70_000, every: 1_000 });
      assert.equal(told.at(-1)?.packetRuleError, error);
    }
  });

  it('publishes an error with its code', async () => {
    const route = { address: parseAddress('10.0.0.1'), revision: 1n };
    states.set({ kind: 'failing', route, attempt: 1, problems: ['no socket'], isBouncerGone: true });
    await eventually(() => told.at(-1)?.errorCode === 'bouncer-gone');
    states.set({ kind: 'failing', route, attempt: 2, problems: ['no template'] });
    await eventually(() => told.at(-1)?.errorCode === 'route-failed');
  });

  it('publishes an address that is absent, and that it has appeared', async () => {
    for (const isAbsent of [true, false]) {
      listen = [{ address: '172.17.0.1', isAbsent }];
      await eventually(() => told.at(-1)?.listen?.[0]?.isAbsent === isAbsent, {
        limit: 70_000,
        every: 5_000,
      });
    }
  });

  it('publishes immediately when the route changes, and when a pause begins', async () => {
    routed(5n);
    await eventually(() => told.length === 1);
    assert.equal(told[0]?.route?.revision, 5n);
    status.set(holding);
    pause.set({ kind: 'paused', request: '1' });
    await eventually(() => told.length === 2);
    assert.equal(told[1]?.pause.kind, 'paused');
  });

  it('clears the error of a restarted PgBouncer without waiting for the next periodic check', async () => {
    stop.abort();
    await running;
    bouncer.stop();
    await start();
    const error = (): string | undefined => told.at(-1)?.bouncers[0]?.error;
    // The route applier may not have noticed the short restart, so nothing tells the registrar.
    bouncer.start();
    await eventually(() => error() === '');
  });

  it('saves a write to etcd: a route change during a short pause is published when the pause ends', async () => {
    await paused();
    routed(6n);
    await new Promise((resolve) => setImmediate(resolve));
    assert.deepEqual(told, []);
    status.set(calm);
    pause.set({ kind: 'running' });
    await eventually(() => told.length > 0);
    const all = told as readonly ProxyState[];
    assert.deepEqual(
      all.map((state) => [state.pause.kind, state.route?.revision]),
      [['running', 6n]],
    );
  });

  it('while clients wait, holds back their number, but no answer to a switchover and no hold', async () => {
    await paused();
    const news = [
      () => pause.set({ kind: 'paused', request: '1', closesSessions: true }),
      () => pause.set({ kind: 'running' }),
      () => routed(6n),
      () => hold.set({ kind: 'held', since: 0, why: 'silent' }),
    ];
    for (const [count, tell] of news.entries()) {
      status.set({ ...holding, clientsWaiting: 1 - (count % 2) });
      await sleep(450, stop.signal);
      assert.equal(told.length, count);
      tell();
      await sleep(1, stop.signal);
      assert.equal(told.length, count + 1);
    }
  });

  it('reports the clients of a short pause with its end, and their absence after the logins', async () => {
    await paused();
    status.set({ ...holding, clientsWaiting: 6 });
    await sleep(900, stop.signal);
    waitingClients.see(undefined);
    status.set(calm);
    pause.set({ kind: 'running' });
    await sleep(400, stop.signal);
    assert.deepEqual(
      told.map((state) => `${state.pause.kind} ${state.clientsWaiting}`),
      ['running 6', 'running 0'],
    );
  });

  it('publishes a new route after a short delay if the clients stay paused', async () => {
    await paused();
    routed(6n);
    await eventually(() => told.length > 0);
    assert.deepEqual([told[0]?.pause.kind, told[0]?.route?.revision], ['paused', 6n]);
  });
});
