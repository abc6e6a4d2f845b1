import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { LOGIN_RETRY_WHILE_PAUSED } from '../../src/domain/routing/bouncer.js';
import type { Endpoint } from '../../src/domain/routing/endpoints.js';
import { PgcmError } from '../../src/domain/errors.js';
import { events } from '../../src/domain/events.js';
import type { ProbeFinding, RouteProbe } from '../../src/domain/routing/route-probe.js';
import type { PauseRequest, ProxyState } from '../../src/domain/cluster/switchover.js';
import { proxyDaemon, type ProxyDaemon, type ProxyParts } from '../../src/daemons/proxy/daemon.js';
import { runServices } from '../../src/util/tasks/service-group.js';
import { sleep } from '../../src/util/time/deadline.js';
import { FakeBouncer } from '../fakes/bouncer.js';
import { FakeConfig } from '../fakes/bouncer-config.js';
import { FakeLog } from '../fakes/log.js';
import { FakeOutput } from '../fakes/output.js';
import { FakePauseRequests } from '../fakes/pause-requests.js';
import { FakeProxyRegistry } from '../fakes/proxies.js';
import { FakeRoutes } from '../fakes/routes.js';
import { FakeTopologies, topologyOf } from '../fakes/topologies.js';
import { eventually, stays } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const OLD = '10.0.0.1';
const NEW = '10.0.0.2';

/**
 * Terms in these tests:
 * - The route: the address of the primary. A route is "verified" when every PgBouncer of the proxy uses that address.
 * - The request: a pause request that `pgcm failover` writes to etcd. The request vanishes if `pgcm failover` dies.
 * - The release: `pgcm failover` changes the phase of the request to `release`. The proxy then resumes its clients as
 *   soon as the new route is verified.
 */
describe('a proxy during a switchover', () => {
  let routes: FakeRoutes;
  let requests: FakePauseRequests;
  let registry: FakeProxyRegistry;
  let written: ProxyState[];
  let config: FakeConfig;
  let bouncer: FakeBouncer;
  let probe: RouteProbe | undefined;
  let log: FakeLog;
  let daemon: ProxyDaemon;
  let stop: AbortController;
  let running: Promise<unknown>;
  let first: bigint;

  const request = (parts: Partial<PauseRequest> = {}): PauseRequest => ({
    id: 'a',
    phase: 'pause',
    release: undefined,
    next: undefined,
    duration: 10_000,
    timeout: 1_000,
    ...parts,
  });
  const state = (): ProxyState | undefined => written.at(-1);
  const start = (parts: Partial<ProxyParts> = {}): void => {
    stop = new AbortController();
    const own = registry.registration('app01');
    daemon = proxyDaemon({
      identity: { id: 'app01', host: 'app01', instance: 'i1', version: '0' },
      routes,
      topologies: new FakeTopologies(routes),
      requests,
      registration: {
        ...own,
        set: (next) => {
          written.push(next);
          own.set(next);
        },
      },
      bouncers: [bouncer],
      config,
      outputs: [],
      replicas: { maxLag: 16_777_216, fallback: 'none' },
      probe,
      hold: {
        probe: { find: () => Promise.resolve({ kind: 'accepts' }) },
        interval: 60_000,
        timeout: 0,
        cut: () => Promise.resolve(),
      },
      log,
      timeout: 1_000,
      retryInterval: 20,
      firstReadTimeout: 100,
      ...parts,
    });
    running = runServices(daemon.services, stop.signal);
  };
  const started = async (parts?: Partial<ProxyParts>): Promise<void> => {
    start(parts);
    await eventually(() => state()?.route?.revision === first);
  };
  const acknowledged = (id = 'a'): Promise<void> =>
    eventually(() => {
      const pause = state()?.pause;
      return pause?.kind === 'paused' && pause.request === id;
    });

  beforeEach(() => {
    routes = new FakeRoutes();
    requests = new FakePauseRequests();
    registry = new FakeProxyRegistry();
    written = [];
    config = new FakeConfig();
    bouncer = new FakeBouncer([], 'one');
    bouncer.fileSettings.set('query_wait_timeout', '120').set('pool_mode', 'transaction');
    bouncer.file = config.read;
    config.host = OLD;
    bouncer.start();
    probe = undefined;
    log = new FakeLog();
    first = routes.put(OLD);
  });
  afterEach(async () => {
    stop.abort();
    assert.deepEqual(await running, []);
  });

  it('pauses for a request that names other proxies only when it is written for all', async () => {
    await started();
    requests.put(request({ attempt: 1, only: ['pg04'] }));
    await stays(() => !daemon.pauses.paused && state()?.pause.kind === 'running', 200);
    requests.put(request({ attempt: 1 }));
    await acknowledged();
  });

  it('pauses for a request that names it, and stays paused when the others follow', async () => {
    await started();
    requests.put(request({ attempt: 1, only: ['app01'] }));
    await acknowledged();
    requests.put(request({ attempt: 1, timeout: 900 }));
    await stays(() => daemon.pauses.paused && state()?.pause.kind === 'paused', 200);
  });

  it('pauses again for a new attempt of the same switchover, but not for an earlier one', async () => {
    await started();
    bouncer.openTransactions = 1;
    requests.put(request({ attempt: 1, timeout: 20 }));
    await eventually(() => state()?.pause.kind === 'failed');
    assert.deepEqual(
      { ...state()?.pause, error: '' },
      { kind: 'failed', request: 'a', attempt: 1, busy: true, error: '' },
    );
    bouncer.endTransaction();
    requests.put(request({ attempt: 2 }));
    await acknowledged();
    assert.deepEqual(state()?.pause, { kind: 'paused', request: 'a', attempt: 2 });
    requests.put(request({ attempt: 2, phase: 'abort' }));
    await eventually(() => !bouncer.paused);
    requests.put(request({ attempt: 1 }));
    await stays(() => !bouncer.paused, 50);
  });

  for (const phase of ['abort', 'release'] as const) {
    for (const fault of ['gone', 'read-only', 'hanging'] as const) {
      it(`holds the clients at the ${phase} if the primary is ${fault} since the pause, until it works again`, async () => {
        let works = true;
        const find = async (_address: string, signal: AbortSignal): Promise<ProbeFinding> => {
          if (works) return { kind: 'writes' };
          if (fault !== 'hanging') return { kind: fault, why: fault };
          if ((await sleep(4_000, signal)) === 'aborted') throw new PgcmError('aborted', 'the probe');
          return { kind: 'silent', why: fault };
        };
        await started({
          hold: { probe: { find }, interval: 100, timeout: 20_000, cut: () => Promise.resolve() },
        });
        requests.put(request());
        await acknowledged();
        works = false;
        const resumes = (): number => bouncer.commands.filter((one) => one.startsWith('RESUME')).length;
        const before = resumes();
        requests.put(request({ phase, release: phase === 'release' ? first : undefined }));
        await sleep(1_500, stop.signal);
        assert.deepEqual([bouncer.paused, resumes(), state()?.pause.kind], [true, before, 'running']);
        works = true;
        await eventually(() => !bouncer.paused);
      });
    }
  }

  for (const [what, timeout, isMoved] of [
    ['towards a new primary', 20_000, true],
    ['if hold-timeout is 0', 0, false],
  ] as const) {
    it(`resumes without waiting for a probe ${what}`, async () => {
      const find = (_address: string, signal: AbortSignal): Promise<ProbeFinding> =>
        sleep(900, signal).then(() => ({ kind: 'writes' }));
      await started({ hold: { probe: { find }, interval: 100, timeout, cut: () => Promise.resolve() } });
      requests.put(request());
      await acknowledged();
      requests.put(request({ phase: 'release', release: isMoved ? routes.put(NEW) : first }));
      await eventually(() => !bouncer.paused, { limit: 200 });
    });
  }

  it('does not invite another attempt if PgBouncer hangs', async () => {
    await started();
    bouncer.freeze();
    requests.put(request({ attempt: 1, timeout: 20 }));
    await eventually(() => state()?.pause.kind === 'failed');
    bouncer.thaw();
    assert.ok(!('busy' in (state()?.pause ?? {})));
  });

  it('publishes the longest wait of all attempts of a switchover, and begins anew with the next switchover', async () => {
    await started();
    const waitsIn = async (id: string, attempt: number, longestWait: number): Promise<number> => {
      requests.put(request({ id, attempt }));
      await acknowledged(id);
      const database = (await bouncer.databases(stop.signal))[0]?.name ?? '';
      bouncer.waiting = [
        { database, user: 'app', servers: 0, poolMode: undefined, clientsWaiting: 1, longestWait },
      ];
      requests.put(request({ id, attempt, phase: 'abort' }));
      await eventually(() => !bouncer.paused);
      bouncer.waiting = [];
      await eventually(() => state()?.waits?.request === id && state()?.waits?.attempt === attempt);
      return state()?.waits?.longest ?? 0;
    };
    const longest = await waitsIn('a', 1, 60_000);
    assert.ok(longest >= 60_000);
    assert.equal(await waitsIn('a', 2, 10), longest);
    assert.ok((await waitsIn('b', 1, 10)) < 60_000);
  });

  it('pauses, publishes that it is paused, and resumes after the new route is verified', async () => {
    await started();
    requests.put(request());
    await acknowledged();
    assert.equal(bouncer.paused, true);
    const release = first + 1n;
    requests.put(request({ phase: 'release', release }));
    await stays(() => bouncer.paused, 50);
    assert.equal(routes.put(NEW), release);
    await eventually(() => !bouncer.paused);
    const order = bouncer.commands.filter((command) => /^(PAUSE|RELOAD|RESUME)/.test(command));
    assert.deepEqual(order.slice(-3), ['PAUSE app', 'RELOAD', 'RESUME']);
    await eventually(() => state()?.pause.kind === 'running');
    assert.equal(state()?.route?.address, NEW);
    assert.equal(await bouncer.setting('server_login_retry', stop.signal), LOGIN_RETRY_WHILE_PAUSED);
  });

  it('does not wait for a release if the request announces the new route in advance', async () => {
    await started();
    requests.put(request({ next: first + 1n }));
    await acknowledged();
    await stays(() => bouncer.paused, 50);
    routes.put(NEW);
    await eventually(() => !bouncer.paused);
    await eventually(() => state()?.pause.kind === 'running');
    requests.put(request({ phase: 'release', release: first + 1n }));
    await stays(() => !bouncer.paused, 50);
  });

  it('resumes immediately if the route was verified before the release', async () => {
    await started();
    requests.put(request());
    await acknowledged();
    const release = routes.put(NEW);
    await eventually(() => state()?.route?.revision === release);
    assert.equal(bouncer.paused, true);
    requests.put(request({ phase: 'release', release }));
    await eventually(() => !bouncer.paused);
  });

  it('resumes on the old primary if the switchover is aborted, even while PAUSE waits for a transaction', async () => {
    await started();
    bouncer.openTransactions = 1;
    requests.put(request());
    await eventually(() => bouncer.paused);
    requests.put(request({ phase: 'abort' }));
    await eventually(() => !bouncer.paused);
    await eventually(() => daemon.pauses.status.value.reasons.length === 0);
    assert.equal(state()?.pause.kind, 'running');
    assert.deepEqual(config.writes, []);
  });

  it('reports why it could not pause, lets its clients continue, and does not try again', async () => {
    await started();
    bouncer.openTransactions = 1;
    requests.put(request({ timeout: 20 }));
    await eventually(() => state()?.pause.kind === 'failed');
    const pause = state()?.pause;
    assert.match(pause?.kind === 'failed' ? pause.error : '', /waits for open transactions/);
    bouncer.endTransaction();
    await stays(() => !bouncer.paused, 50);
    requests.put(undefined);
    await eventually(() => state()?.pause.kind === 'running');
  });

  it('resumes when the pause expires, even if a release told it to wait for a new route', async () => {
    await started();
    const begun = performance.now();
    requests.put(request({ duration: 200 }));
    await acknowledged();
    requests.put(request({ duration: 200, phase: 'release', release: 99n }));
    await eventually(() => !bouncer.paused);
    const took = performance.now() - begun;
    assert.ok(took >= 200 && took <= 205, `the pause must end after 200 ms, but ended after ${took} ms`);
    await eventually(() => state()?.pause.kind !== 'paused');
  });

  it('if the request vanishes, stays paused until the primary accepts writes', async () => {
    let takesWrites = false;
    const asked: string[] = [];
    probe = {
      takesWrites: (address) => {
        asked.push(address);
        return takesWrites ? Promise.resolve(true) : Promise.reject(new PgcmError('unavailable', 'refused'));
      },
    };
    await started();
    requests.put(request());
    await acknowledged();
    requests.put(undefined);
    await eventually(() => asked.length > 0);
    assert.equal(bouncer.paused, true);
    assert.deepEqual([...new Set(asked)], [OLD]);
    takesWrites = true;
    await eventually(() => !bouncer.paused);
    await eventually(() => state()?.pause.kind === 'running');
    assert.equal(log.of(events.pauseRequestVanished).length, 1);
  });

  it('if the request vanishes and the proxy cannot test the primary for writes, stays paused until the pause expires', async () => {
    await started();
    requests.put(request({ duration: 300 }));
    await acknowledged();
    requests.put(undefined);
    await stays(() => bouncer.paused, 100);
    await eventually(() => !bouncer.paused);
    await eventually(() => state()?.pause.kind === 'running');
  });

  it('if the request vanishes after the release, still waits for the new route, and then resumes', async () => {
    await started();
    requests.put(request());
    await acknowledged();
    requests.put(request({ phase: 'release', release: first + 1n }));
    await stays(() => bouncer.paused, 20);
    requests.put(undefined);
    await stays(() => bouncer.paused, 20);
    routes.put(NEW);
    await eventually(() => !bouncer.paused);
  });

  it('keeps its clients paused if a second switchover follows at once', async () => {
    await started();
    requests.put(request());
    await acknowledged();
    requests.put(undefined);
    requests.put(request({ id: 'b' }));
    await acknowledged('b');
    await eventually(() => daemon.pauses.status.value.reasons.join() === 'request:b');
    assert.equal(
      bouncer.count('RESUME'),
      1,
      'the proxy must send RESUME only once: at startup, to end any pause left by an earlier process',
    );
    requests.put(request({ id: 'b', phase: 'abort' }));
    await eventually(() => !bouncer.paused);
  });

  it('when started during a switchover, first pauses its clients, and then registers in etcd', async () => {
    requests.put(request());
    start();
    await eventually(() => written.length > 0);
    assert.deepEqual(written[0]?.pause, { kind: 'paused', request: 'a' });
    assert.equal(bouncer.paused, true);
    assert.equal(bouncer.count('RESUME'), 0);
  });

  it('when started after the release, stays paused until the new route is verified', async () => {
    bouncer.paused = true;
    requests.put(request({ phase: 'release', release: first + 1n }));
    start();
    await stays(() => bouncer.paused, 100);
    routes.put(NEW);
    await eventually(() => !bouncer.paused);
  });

  it('resumes a paused PgBouncer at startup if there is no pause request', async () => {
    bouncer.paused = true;
    start();
    await eventually(() => !bouncer.paused);
  });

  it('resumes a paused PgBouncer at startup if etcd cannot be read in time', async () => {
    bouncer.paused = true;
    requests.follow = (_on, signal) =>
      new Promise((resolve) => signal.addEventListener('abort', () => resolve()));
    start();
    await stays(() => bouncer.paused, 50);
    await eventually(() => !bouncer.paused);
    assert.equal(
      written.length,
      0,
      'the proxy must not register until it has checked etcd for a pause request',
    );
  });

  it('pauses PgBouncer again if PgBouncer restarts during the pause', async () => {
    await started();
    requests.put(request());
    await acknowledged();
    bouncer.stop();
    bouncer.start();
    await eventually(() => bouncer.paused);
    requests.put(request({ phase: 'abort' }));
    await eventually(() => !bouncer.paused);
  });

  it('writes its state to etcd only if the state has changed', async () => {
    await started();
    await eventually(() => state()?.bouncers.length === 1);
    assert.deepEqual(state()?.bouncers, [
      { name: 'one', error: '', sessionPooled: [], queryWaitTimeout: 120_000 },
    ]);
    const count = written.length;
    routes.put(OLD);
    await eventually(() => written.length > count);
    const after = written.length;
    await stays(() => written.length === after, 100);
  });

  it('stays paused after an aborted switchover if the proxy was also paused through its control socket', async () => {
    await started();
    const health = await daemon.control.healthCheck(stop.signal);
    assert.deepEqual([health.healthy, health.node], [true, 'app01']);
    requests.put(request());
    await acknowledged();
    await daemon.control.pause({ timeout: 1_000, expiry: 10_000 }, undefined, stop.signal);
    requests.put(request({ phase: 'abort' }));
    await eventually(() => state()?.pause.kind === 'running');
    assert.equal(bouncer.paused, true);
    await daemon.control.resume(undefined, 1_000, undefined, stop.signal);
    assert.equal(bouncer.paused, false);
  });

  it('resumes after the release without waiting for a timer', async () => {
    await started();
    requests.put(request());
    await acknowledged();
    requests.put(request({ phase: 'release', release: first }));
    for (let turn = 0; turn < 10; turn += 1) await new Promise((resolve) => setImmediate(resolve));
    assert.equal(bouncer.paused, false);
  });

  describe('with its other parts', () => {
    const lost = topologyOf('pg01', {
      primary: { state: 'lost', name: 'pg01', since: '2026-01-01T00:00:00Z' },
    });
    const stuck = {
      database: 'app',
      user: 'app',
      servers: 0,
      poolMode: undefined,
      clientsWaiting: 1,
      longestWait: 1,
    };
    let topologies: FakeTopologies;
    let finding: ProbeFinding;
    let probes: number;
    let cuts: string[];
    let second: FakeBouncer;

    beforeEach(() => {
      topologies = new FakeTopologies(routes);
      topologies.put(topologyOf());
      finding = { kind: 'writes' };
      probes = 0;
      cuts = [];
      second = new FakeBouncer([], 'two');
      for (const one of [bouncer, second]) one.fileSettings.set('client_login_timeout', '60');
    });

    const wait = (ms = 5): Promise<unknown> => sleep(ms, stop.signal);
    const settings = (name: string): Promise<string[]> =>
      Promise.all([bouncer, second].map((one) => one.setting(name, stop.signal)));

    function endpoint(name: Endpoint['name']): Endpoint {
      const file = new FakeConfig();
      second.file = file.read;
      return {
        name,
        bouncer: second,
        config: {
          name,
          isCurrent: (view) => Promise.resolve(file.isCurrent(view)),
          write: (view) => file.write(view),
        },
      };
    }

    async function startedWith(timeout: number | 'auto', parts?: Partial<ProxyParts>): Promise<void> {
      const find = (): Promise<ProbeFinding> => {
        probes += 1;
        return Promise.resolve(finding);
      };
      const cut = (address: string): Promise<void> => Promise.resolve(void cuts.push(address));
      start({
        topologies,
        hold: { probe: { find }, interval: 60_000, timeout, cut },
        endpoints: parts?.endpoints ?? { readOnly: endpoint('read-only') },
        ...parts,
      });
      await wait();
    }

    async function lose(topology = lost): Promise<void> {
      finding = { kind: 'gone', why: 'refused' };
      topologies.put(topology);
      await wait();
    }

    for (const [timeout, cluster, expected] of [
      ['auto', {}, 30_000],
      ['auto', { silenceTimeout: 10_000 }, 39_500],
      ['auto', { silenceTimeout: 10_000, replacedWithin: 45_000 }, 45_000],
      [7_000, { replacedWithin: 45_000 }, 7_000],
    ] as const) {
      it(`holds clients for ${expected} ms with hold-timeout ${timeout} in the cluster ${JSON.stringify(cluster)}`, async () => {
        await startedWith(timeout);
        const now = performance.now();
        await lose({ ...lost, ...cluster });
        assert.deepEqual([bouncer.paused, daemon.pauses.endsAt], [true, now + expected]);
      });
    }

    it('releases held clients even if the automatic hold-timeout has become shorter meanwhile', async () => {
      await startedWith('auto');
      await lose({ ...lost, replacedWithin: 20_000 });
      await lose({ ...lost, replacedWithin: 200 });
      await wait(400);
      routes.put(NEW);
      finding = { kind: 'writes' };
      await wait();
      assert.equal(bouncer.paused, false);
    });

    it('does not probe the primary if hold-timeout is 0', async () => {
      await startedWith(0);
      await lose();
      assert.deepEqual([bouncer.paused, probes], [false, 0]);
    });

    it('holds clients until PgBouncer has the new route, even if the lost primary accepts logins', async () => {
      await startedWith('auto');
      await lose();
      finding = { kind: 'accepts' };
      await wait(600);
      assert.deepEqual([bouncer.paused, state()?.hold.kind], [true, 'held']);
      routes.put(NEW);
      await wait();
      assert.deepEqual(bouncer.commands.filter((command) => /^(PAUSE|RE)/.test(command)).slice(-3), [
        'PAUSE app',
        'RELOAD',
        'RESUME',
      ]);
      assert.deepEqual(cuts, [OLD]);
    });

    it('ends the waits on every endpoint after hold-timeout', async () => {
      await startedWith(300);
      bouncer.waiting = second.waiting = [stuck];
      await lose();
      assert.deepEqual(await settings('query_wait_timeout'), ['120', '120']);
      await wait(310);
      assert.deepEqual([bouncer.paused, await settings('query_wait_timeout')], [false, ['0.5', '0.5']]);
    });

    it('in an outage, pauses the readers too, lifts the limits, and reconnects at the end', async (t) => {
      const reconnect = t.mock.fn(() => Promise.resolve());
      Object.assign(bouncer, { connections: { reconnect } });
      await startedWith(0);
      requests.put(request({ isOutage: true }));
      await wait(600);
      const release = routes.put(NEW);
      await wait();
      assert.deepEqual([second.paused, await settings('query_wait_timeout')], [true, ['0', '0']]);
      requests.put(request({ phase: 'release', release }));
      await wait();
      assert.deepEqual([bouncer.paused, second.paused, reconnect.mock.callCount()], [false, false, 1]);
    });

    it('holds, reports and closes the sessions of the session endpoint', async (t) => {
      const done = (): Promise<undefined> => Promise.resolve(undefined);
      const control = {
        hold: (signal: AbortSignal) => second.hold('all', signal),
        sessions: () => Promise.resolve({ direct: [41], carried: [] }),
        beginClosing: t.mock.fn(done),
        continueClosing: () => Promise.resolve(false),
        fullAt: done,
        endClosing: done,
        closeOutdated: done,
      };
      await startedWith(0, { endpoints: { session: { ...endpoint('session'), control } } });
      requests.put(request({ closeSessions: true }));
      await acknowledged();
      await wait();
      assert.deepEqual([second.paused, control.beginClosing.mock.callCount()], [true, 1]);
      assert.deepEqual(state()?.backends, { pooled: [], sessions: [41] });
      assert.deepEqual(state()?.endpoints, [{ name: 'session', error: '' }]);
    });

    it('gives a new route to the outputs, and lets PgBouncer retry its logins soon', async () => {
      const output = new FakeOutput();
      await startedWith(0, { outputs: [output] });
      routes.put(NEW);
      await eventually(() => output.applied.at(-1)?.startsWith(NEW) === true);
      await wait();
      assert.ok(daemon.outputs[0]?.value);
      assert.equal(await bouncer.setting('server_login_retry', stop.signal), LOGIN_RETRY_WHILE_PAUSED);
    });

    it('closes the connections of readers to a standby that falls silent', async () => {
      const standby = '10.77.0.12';
      let silent = '';
      routes.put('10.77.0.11');
      bouncer.file = () => [...config.read(), { name: 'reports', host: standby, port: 5432, paused: false }];
      bouncer.waiting = [{ ...stuck, database: 'reports' }];
      await startedWith(0, {
        probeStandby: (address) => Promise.resolve(address === silent ? 'silent' : 'answers'),
      });
      await wait(1_100);
      silent = standby;
      await wait(1_100);
      assert.deepEqual(cuts, [standby]);
    });

    it('watches the pools and rehearses, but not while clients wait', async () => {
      routes.put('10.77.0.11');
      const looks = new Set<string>();
      const look =
        <T>(name: string, answer: T) =>
        (): Promise<T> => {
          looks.add(name);
          return Promise.resolve(answer);
        };
      const limits = {
        default_pool_size: 20,
        min_pool_size: 0,
        server_idle_timeout: 600,
        server_lifetime: 3_600,
        server_connect_timeout: 15,
        max_db_connections: 40,
        max_user_connections: 40,
      };
      for (const one of [bouncer, second]) {
        const read = look(one.name, { usual: limits, pools: [] });
        Object.assign(one, { poolReader: { read } });
        // At the limit, each look reads the settings.
        one.waiting = [
          {
            database: 'app',
            user: 'app',
            servers: 40,
            clientsWaiting: 0,
            longestWait: 0,
            poolMode: undefined,
          },
        ];
      }
      const server = { pid: 7, user: 'app', database: 'app', application: '', isLinked: false };
      const unused = (): Promise<never> => Promise.reject(new Error('not used'));
      await startedWith(0, {
        connections: [{ servers: look('servers', [server]), reconnect: unused }],
        trials: {
          ways: look('rehearsal', []),
          own: look('rehearsal', []),
          knock: unused,
          login: undefined,
          proxies: () => Promise.resolve(1),
        },
      });
      await wait(1_100);
      requests.put(request());
      await acknowledged();
      assert.deepEqual([state()?.backends?.pooled, state()?.mostPooled], [[7], 20]);
      looks.clear();
      await wait(4_000);
      assert.equal(looks.size, 0);
      requests.put(request({ phase: 'abort', rehearsal: 'r1' }));
      await wait(2_000);
      assert.deepEqual([...looks].sort(), ['one', 'rehearsal', 'servers', 'two']);
      assert.equal(state()?.rehearsal?.answers, 'r1');
    });

    it('reloads for new passwords only when the primary is back', async () => {
      const folder = await mkdtemp(join(tmpdir(), 'pgcm-clients-'));
      try {
        let secret = 'old';
        const ask = () => Promise.resolve([{ name: 'app', secret }]);
        const clients = { file: join(folder, 'users'), admin: { name: 'pgcm', secret: 'x' }, ask };
        // A change of the standbys would cause a RELOAD of its own.
        topologies.put(undefined);
        await startedWith(5_500, { clients });
        await lose({ ...lost, members: [] });
        secret = 'new';
        const reloads = bouncer.count('RELOAD');
        // The roles are copied every 5 s: once during the hold, and once after hold-timeout.
        await wait(10_500);
        assert.equal(bouncer.count('RELOAD'), reloads);
        finding = { kind: 'writes' };
        daemon.hold.probeNow();
        await wait(5_000);
        assert.equal(bouncer.count('RELOAD'), reloads + 1);
        assert.deepEqual(await settings('server_login_retry'), [LOGIN_RETRY_WHILE_PAUSED, '15']);
      } finally {
        await rm(folder, { recursive: true });
      }
    });
  });
});
