import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { configuredServers } from '../../src/adapters/pgbouncer/configured-servers.js';
import { NO_STANDBY } from '../../src/adapters/pgbouncer/endpoints/read-only-ini.js';
import { proxyDaemon, type ProxyDaemon, type ProxyParts } from '../../src/daemons/proxy/daemon.js';
import type { Endpoint, EndpointName, SessionControl } from '../../src/domain/routing/endpoints.js';
import type { ProbeFinding } from '../../src/domain/routing/route-probe.js';
import type { RouteView } from '../../src/domain/routing/route-view.js';
import { holdFile } from '../../src/proxy/holding/hold-file.js';
import { runServices } from '../../src/util/tasks/service-group.js';
import { sleep, untilAborted } from '../../src/util/time/deadline.js';
import { FakeConfig } from '../fakes/bouncer-config.js';
import { FakeBouncer } from '../fakes/bouncer.js';
import { FakeLog } from '../fakes/log.js';
import { FakePauseRequests } from '../fakes/pause-requests.js';
import { FakeProxyRegistry } from '../fakes/proxies.js';
import { FakeRoutes } from '../fakes/routes.js';
import { FakeTopologies } from '../fakes/topologies.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { proxyStop } from '../../src/daemons/proxy/restart.js';

useVirtualTime();

const [OLD, NEW] = ['10.0.0.1', '10.0.0.2'];
const GONE: ProbeFinding = { kind: 'gone', why: 'refused' };
const pass = (seconds: number): Promise<unknown> => sleep(seconds * 1_000, new AbortController().signal);
const done = (): Promise<undefined> => Promise.resolve(undefined);

describe('a proxy that restarts', () => {
  let folder: string;
  let routes: FakeRoutes;
  let requests: FakePauseRequests;
  let config: FakeConfig;
  /** Pooled, session and read-only. The readers fall back to the primary. */
  let bouncers: readonly [FakeBouncer, FakeBouncer, FakeBouncer];
  let ofOld: ProbeFinding;
  let daemon: ProxyDaemon;
  let end: (isRestart: boolean) => Promise<void>;

  function start(parts: Partial<ProxyParts> = {}): void {
    const [stop, log, [pooled, session, readOnly]] = [new AbortController(), new FakeLog(), bouncers];
    const find = (host: string): Promise<ProbeFinding> =>
      Promise.resolve(host === OLD ? ofOld : { kind: 'writes' });
    const endpoint = (name: EndpointName, bouncer: FakeBouncer): Endpoint => ({
      name,
      bouncer,
      config: { name, isCurrent: () => Promise.resolve(true), write: (view) => config.write(view) },
    });
    const control: SessionControl = {
      hold: (on) => session.hold('all', on),
      sessions: () => Promise.resolve({ direct: [], carried: [] }),
      continueClosing: () => Promise.resolve(false),
      ...{ fullAt: done, beginClosing: done, endClosing: done, closeOutdated: done },
    };
    let isRestarting = false;
    daemon = proxyDaemon({
      ...{ routes, requests, config, log, bouncers: [pooled], outputs: [], probe: undefined },
      ...{ timeout: 1_000, retryInterval: 20, firstReadTimeout: 1_000, lookInterval: 1_000 },
      identity: { id: 'app01', host: 'app01', instance: 'i1', version: '0' },
      topologies: new FakeTopologies(routes),
      registration: new FakeProxyRegistry().registration('app01'),
      endpoints: {
        session: { ...endpoint('session', session), control },
        readOnly: endpoint('read-only', readOnly),
      },
      replicas: { maxLag: 1, fallback: 'primary' },
      hold: { probe: { find }, interval: 500, timeout: 10_000, cut: done },
      holdMemory: holdFile(join(folder, 'hold'), () => config.follows, log),
      isRestarting: () => isRestarting,
      paths: {
        serversIn: () => Promise.resolve([{ host: config.host ?? '', port: 5432, mayBeForeign: false }]),
        probe: ({ host }) => find(host),
      },
      ...parts,
    });
    const running = runServices(daemon.services, stop.signal);
    end = async (isRestart) => {
      isRestarting = isRestart;
      stop.abort();
      assert.deepEqual(await running, []);
    };
  }

  function withoutEtcd(): Partial<ProxyParts> {
    const silent = { follow: (_: unknown, on: AbortSignal): Promise<void> => untilAborted(on) };
    return {
      routes: Object.assign(new FakeRoutes(), silent),
      requests: Object.assign(new FakePauseRequests(), silent),
    };
  }

  const paused = (): number => bouncers.filter((one) => one.paused).length;
  const resumes = (): readonly number[] => bouncers.map((one) => one.count('RESUME'));
  const passing = (): string =>
    [...daemon.checks].flatMap(([name, check]) => (check().ok ? name : [])).join();
  const ALL = 'pooled,session,read-only';

  async function losePrimary(): Promise<void> {
    ofOld = GONE;
    await pass(3);
    assert.equal(paused(), 3);
  }

  async function restartUnnoticed(parts?: Partial<ProxyParts>): Promise<void> {
    const before = resumes();
    await end(true);
    start(parts);
    await pass(5);
    assert.deepEqual([resumes(), paused(), passing()], [before, 3, ALL]);
  }

  beforeEach(async () => {
    folder = mkdtempSync(join(tmpdir(), 'pgcm-hold-'));
    [routes, requests, config] = [new FakeRoutes(), new FakePauseRequests(), new FakeConfig()];
    bouncers = [new FakeBouncer([], 'a'), new FakeBouncer([], 'b'), new FakeBouncer([], 'c')];
    for (const bouncer of bouncers) bouncer.file = config.read;
    ofOld = { kind: 'writes' };
    routes.put(OLD);
    start();
    await pass(3);
  });
  afterEach(async () => {
    await end(false);
    rmSync(folder, { recursive: true });
  });

  for (const [how, parts] of [
    ['with', (): undefined => undefined],
    ['without', withoutEtcd],
  ] as const) {
    it(`${how} etcd, holds its clients until the primary is back, and then forgets the hold`, async () => {
      await losePrimary();
      await restartUnnoticed(parts());
      ofOld = { kind: 'writes' };
      await pass(1);
      assert.equal(paused(), 0);
      assert.equal(holdFile(join(folder, 'hold'), () => 'all', new FakeLog()).inherited, undefined);
    });

    it(`${how} etcd, neither prolongs nor repeats a hold`, async () => {
      await losePrimary();
      await restartUnnoticed(parts());
      await pass(3);
      assert.equal(paused(), 0);
      await end(true);
      start(parts());
      await pass(4);
      assert.deepEqual([paused(), daemon.hold.state.value.kind, passing()], [0, 'over', '']);
    });

    it(`${how} etcd, passes its checks only while a primary answers`, async () => {
      await end(true);
      ofOld = GONE;
      start(parts());
      await pass(4);
      assert.equal(passing(), '');
      ofOld = { kind: 'writes' };
      await pass(3);
      assert.deepEqual([passing(), daemon.answers.primary().ok], [ALL, true]);
    });
  }

  it('without etcd, fails the check of a stopped PgBouncer, and those of writers on a standby', async () => {
    await end(true);
    start(withoutEtcd());
    bouncers[0].stop();
    await pass(4);
    assert.equal(passing(), 'session,read-only');
    bouncers[0].start();
    ofOld = { kind: 'read-only', why: 'a standby' };
    await pass(3);
    assert.equal(passing(), 'read-only');
  });

  it('without etcd, sends no writers to a server whose role is unknown', async () => {
    await end(true);
    ofOld = { kind: 'accepts' };
    start(withoutEtcd());
    await pass(4);
    assert.equal(passing(), 'read-only');
  });

  it('with a route, passes its checks although its file does not show the servers', async () => {
    await end(true);
    start({
      isEtcdSilent: () => true,
      paths: { serversIn: () => Promise.resolve([]), probe: () => Promise.resolve(GONE) },
    });
    await pass(4);
    assert.equal(passing(), ALL);
  });

  it('fails the check of readers who get no connection, although etcd and the primary are well', async () => {
    await end(true);
    const standby = { host: NEW, port: 5432, mayBeForeign: false };
    start({ paths: { serversIn: () => Promise.resolve([standby]), probe: () => Promise.resolve(GONE) } });
    await pass(4);
    assert.equal(passing(), ALL);
    bouncers[2].waiting = [
      { database: 'app', user: 'app', clientsWaiting: 1, servers: 0, longestWait: 9, poolMode: undefined },
    ];
    await pass(4);
    assert.equal(passing(), 'pooled,session');
  });

  it('sends held clients to a primary that was promoted in the meantime', async () => {
    await losePrimary();
    await end(true);
    routes.put(NEW);
    start();
    await pass(3);
    assert.deepEqual([paused(), config.host], [0, NEW]);
  });

  it('keeps the pause of a switchover', async () => {
    requests.put({
      id: 'a',
      phase: 'pause',
      release: undefined,
      next: undefined,
      duration: 20_000,
      timeout: 1_000,
    });
    await pass(1);
    await restartUnnoticed();
  });

  it('resumes its clients if it may not return, and holds them again if it does', async () => {
    await losePrimary();
    await end(false);
    assert.equal(paused(), 0);
    start();
    await pass(3);
    assert.equal(paused(), 3);
  });

  it('resumes its clients if the end of their hold is unknown', async () => {
    await losePrimary();
    await end(true);
    writeFileSync(join(folder, 'hold'), '{"address":');
    start();
    await pass(3);
    assert.equal(paused(), 0);
  });
});

it('the servers of an endpoint are those of an entry that follows the primary', () => {
  const ini = (entry: string): string => `[databases]\nother = host=10.9.9.9\n${entry}\n`;
  for (const name of ['app', '*']) {
    const render = ({ host }: RouteView): string => ini(`${name} = host=${host}`);
    const found = (value: string): string =>
      configuredServers(ini(`${name} = ${value}`), { render })
        .map((one) => Object.values(one).join(' '))
        .join();
    assert.equal(found(`host=${OLD},${NEW} port=5433`), `${OLD} 5433 false,${NEW} 5433 false`);
    assert.equal(found(`host='source'`), 'source 5432 true');
    assert.equal(found(`host=${OLD} dbname=${NO_STANDBY}`), '');
    assert.deepEqual(configuredServers(ini(''), { render }), []);
  }
});

it('a restart leaves the clients paused only if the next process can start', async () => {
  const isRestart = async (isAsked: boolean, checkFiles: () => Promise<unknown>) => {
    const asked = new AbortController();
    const stop = proxyStop(asked.signal, () => isAsked, checkFiles);
    asked.abort();
    await untilAborted(stop.signal);
    return stop.isRestarting();
  };
  assert.equal(await isRestart(true, () => pass(1)), true);
  assert.equal(await isRestart(true, () => Promise.reject(new Error('a typo'))), false);
  assert.equal(await isRestart(false, done), false);
});
