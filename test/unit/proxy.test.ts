import assert from 'node:assert/strict';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { parseAddress } from '../../src/domain/address.js';
import type { Bouncer, BouncerDatabase } from '../../src/domain/routing/bouncer.js';
import { PgcmError } from '../../src/domain/errors.js';
import { events } from '../../src/domain/events.js';
import type { PublishedMember, PublishedTopology } from '../../src/domain/cluster/published-topology.js';
import { RouteApplier } from '../../src/proxy/routing/route-applier.js';
import { findMismatch } from '../../src/proxy/routing/bouncer-reloader.js';
import { Latest } from '../../src/util/tasks/latest.js';
import { WaitingClients } from '../../src/util/tasks/waiting-clients.js';
import { FakeBouncer } from '../fakes/bouncer.js';
import { FakeConfig } from '../fakes/bouncer-config.js';
import { FakeLog } from '../fakes/log.js';
import { FakeRoutes } from '../fakes/routes.js';
import { topologyOf } from '../fakes/topologies.js';
import { FakeViews } from '../fakes/views.js';
import { eventually, stays } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const FIRST = '10.0.0.1';
const SECOND = '10.0.0.2';
const THIRD = '10.0.0.3';

/**
 * `pgcm supervise` publishes two values in etcd: the route (the address of the primary) and the topology (the members
 * and their roles). These tests check how the proxy configures PgBouncer from both values.
 */
describe('the proxy', () => {
  let routes: FakeRoutes;
  let config: FakeConfig;
  let views: FakeViews;
  let newest: Latest<PublishedTopology | undefined>;
  let bouncers: FakeBouncer[];
  let log: FakeLog;
  let waitingClients: WaitingClients;
  let proxy: RouteApplier;
  let stop: AbortController;
  let running: Promise<void>;

  const start = ({ retryInterval = 20, lookInterval = 10, standbyInterval = 10 } = {}): void => {
    const afterReload = (bouncer: Bouncer): Promise<void> => {
      bouncers.find((one) => one === bouncer)?.commands.push('after RELOAD');
      return Promise.resolve();
    };
    proxy = new RouteApplier({
      routes,
      bouncers,
      config,
      views,
      newest,
      log,
      standbyInterval,
      retryInterval,
      lookInterval,
      afterReload,
      waitingClients,
    });
    running = proxy.run(stop.signal);
  };
  const applied = (address: string): Promise<void> =>
    eventually(() => proxy.state.kind === 'applied' && proxy.state.route.address === address);

  beforeEach(() => {
    routes = new FakeRoutes();
    config = new FakeConfig();
    views = new FakeViews();
    newest = new Latest<PublishedTopology | undefined>(undefined);
    log = new FakeLog();
    waitingClients = new WaitingClients();
    bouncers = ['a', 'b'].map((name) => {
      const bouncer = new FakeBouncer([], name);
      bouncer.file = config.read;
      return bouncer;
    });
    stop = new AbortController();
    running = Promise.resolve();
  });
  afterEach(async () => {
    stop.abort();
    await running;
  });

  it('changes nothing before it knows a route', async () => {
    start();
    await eventually(() => log.of(events.routeKept).length === 1);
    assert.deepEqual(proxy.state, { kind: 'waiting' });
    assert.deepEqual([config.writes, bouncers[0]?.commands], [[], []]);
  });

  it('writes the config file, reloads each PgBouncer, and checks that each one uses the new address', async () => {
    routes.put(FIRST);
    start();
    await applied(FIRST);
    assert.deepEqual(config.writes, [FIRST]);
    for (const bouncer of bouncers) {
      assert.deepEqual(bouncer.commands.slice(0, 3), ['RELOAD', 'SHOW DATABASES', 'after RELOAD']);
    }
    assert.deepEqual(
      log.of(events.pgbouncerReload).map(({ host, bouncer }) => [host, bouncer]),
      [
        [FIRST, 'a'],
        [FIRST, 'b'],
      ],
    );
    assert.equal(log.of(events.routeApplied)[0]?.['host'], FIRST);
  });

  it('updates the config file when standbys come or go, although the route stays the same', async () => {
    routes.put(FIRST);
    start();
    await applied(FIRST);
    const verified = proxy.verified.value;
    const reloads = (): number[] => bouncers.map((bouncer) => bouncer.count('RELOAD'));
    assert.deepEqual(reloads(), [1, 1]);
    views.topology = topologyOf('pg01');
    await eventually(() => reloads().join() === '2,2');
    assert.equal(config.replicas, 'pg02 pg03');
    assert.equal(proxy.verified.value, verified);
    // Neither a small lag nor a new timeline changes the config file.
    const members = views.topology.members.map((member) => ({ ...member, lag: member.lag && 1_048_576 }));
    views.topology = { ...views.topology, members, timeline: 9 };
    const looks = bouncers[0]?.count('SHOW DATABASES') ?? 0;
    await eventually(() => (bouncers[0]?.count('SHOW DATABASES') ?? 0) > looks + 3);
    assert.deepEqual(reloads(), [2, 2]);
    assert.equal(config.writes.length, 2);
  });

  it('delays changes to the list of standbys, but applies a new route immediately', async () => {
    routes.put(FIRST);
    start({ standbyInterval: 60_000 });
    await applied(FIRST);
    views.topology = topologyOf('pg01');
    await stays(() => config.writes.length === 1, 60);
    routes.put(SECOND);
    await applied(SECOND);
    assert.equal(config.replicas, 'pg02 pg03');
  });

  it('spends no RELOAD on the list of standbys while clients wait for a new route', async () => {
    routes.put(FIRST);
    start();
    await applied(FIRST);
    waitingClients.see('a switchover');
    views.topology = topologyOf('pg01');
    await stays(() => config.writes.length === 1, 500);
    routes.put(SECOND);
    await eventually(() => config.writes.length === 2);
    assert.ok(waitingClients.comeFirst, 'the route has given way too');
    await applied(SECOND);
    assert.deepEqual(
      bouncers.map((bouncer) => bouncer.count('RELOAD')),
      [2, 2],
    );
  });

  it('applies the list of standbys after a pause that has moved nothing', async () => {
    routes.put(FIRST);
    start();
    await applied(FIRST);
    waitingClients.see('a switchover');
    views.topology = topologyOf('pg01');
    await stays(() => config.writes.length === 1, 500);
    waitingClients.see(undefined);
    await eventually(() => config.replicas === 'pg02 pg03');
  });

  it('retries a failed RELOAD after the proxy restarts', async () => {
    routes.put(FIRST);
    // With an interval, the proxy might first check the frozen PgBouncers, and hang before it writes the file.
    start({ standbyInterval: 0 });
    await applied(FIRST);
    for (const bouncer of bouncers) bouncer.freeze();
    // The list of standbys changes, and the RELOAD hangs. Then the proxy restarts. The restarted proxy cannot detect
    // the missed RELOAD, because it checks only the primary's address in SHOW DATABASES. So the proxy must send RELOAD
    // at every start.
    views.topology = topologyOf('pg01');
    await eventually(() => config.writes.length === 2);
    stop.abort();
    await running;
    const before = bouncers.map((bouncer) => bouncer.count('RELOAD'));
    for (const bouncer of bouncers) bouncer.thaw();
    stop = new AbortController();
    start();
    await applied(FIRST);
    assert.equal(
      config.writes.length,
      2,
      'the config file is already correct, so the proxy must not write it again',
    );
    const since = bouncers.map((bouncer, index) => bouncer.count('RELOAD') - (before[index] ?? 0));
    assert.deepEqual(since, [1, 1]);
  });

  it('keeps checking every PgBouncer, and reloads one that points to the wrong address', async () => {
    routes.put(FIRST);
    start();
    await applied(FIRST);
    const [bouncer] = bouncers;
    assert.ok(bouncer);
    const looks = bouncer.count('SHOW DATABASES');
    await eventually(() => bouncer.count('SHOW DATABASES') > looks + 3);
    assert.equal(log.of(events.routeApplied).length, 1);
    // Load a wrong address into this PgBouncer, without the proxy's knowledge.
    bouncer.file = () => [{ name: 'app', host: THIRD, port: 5432, paused: false }];
    await bouncer.reload(new AbortController().signal);
    bouncer.file = config.read;
    await eventually(async () => (await bouncer.databases(new AbortController().signal))[0]?.host === FIRST);
    assert.deepEqual(config.writes, [FIRST]);
  });

  it('writes the config file even while a PgBouncer is down, and updates that PgBouncer when it is back', async () => {
    const [down, up] = bouncers;
    assert.ok(down && up);
    down.stop();
    routes.put(FIRST);
    start();
    await eventually(() => proxy.state.kind === 'failing' && proxy.state.isBouncerGone === true);
    assert.deepEqual(config.writes, [FIRST]);
    await eventually(() => up.count('RELOAD') === 1);
    assert.equal(log.of(events.routeApplied).length, 0);
    down.start();
    await applied(FIRST);
    assert.equal(up.count('RELOAD'), 1);
  });

  it('logs a persistent error once, and again if it recurs after a recovery', async () => {
    const [bouncer] = bouncers;
    assert.ok(bouncer);
    bouncer.stop();
    routes.put(FIRST);
    start({ retryInterval: 2 });
    await eventually(() => proxy.state.kind === 'failing' && proxy.state.attempt > 5);
    assert.equal(log.of(events.pgbouncerError).length, 1);
    assert.match(String(log.of(events.pgbouncerError)[0]?.['error']), /PgBouncer at a: .*nothing listens/);
    bouncer.start();
    await applied(FIRST);
    bouncer.stop();
    await eventually(() => log.of(events.pgbouncerError).length === 2);
  });

  it('notices a PgBouncer that answers OK to RELOAD but could not read the file', async () => {
    const [bouncer] = bouncers;
    assert.ok(bouncer);
    bouncer.file = () => undefined;
    routes.put(FIRST);
    start();
    await eventually(() => proxy.state.kind === 'failing' && proxy.state.isBouncerGone === undefined);
    assert.match(
      String(log.of(events.pgbouncerError)[0]?.['error']),
      /PgBouncer at a did not switch to the primary 10\.0\.0\.1 within 1s after RELOAD: it has no database app\. The log of PgBouncer/,
    );
    assert.equal(log.of(events.routeApplied).length, 0);
    bouncer.file = config.read;
    await applied(FIRST);
  });

  it('changes nothing if the route is invalid or missing', async () => {
    routes.put(FIRST);
    start();
    await applied(FIRST);
    const before = bouncers.map((bouncer) => bouncer.count('RELOAD'));
    routes.putBad('"\\n" is not a usable address: it is neither an IPv4 nor an IPv6 address');
    routes.remove();
    await stays(() => proxy.state.kind !== 'failing', 50);
    assert.deepEqual(config.writes, [FIRST]);
    assert.deepEqual(
      bouncers.map((bouncer) => bouncer.count('RELOAD')),
      before,
    );
    const [refused] = log.of(events.routeRefused);
    assert.match(String(refused?.['error']), /not a usable address/);
    assert.match(refused?.msg ?? '', /PgBouncer keeps sending clients to 10\.0\.0\.1/);
    assert.match(log.of(events.routeKept)[0]?.msg ?? '', /clients to 10\.0\.0\.1/);
    routes.put(SECOND);
    await applied(SECOND);
  });

  it('applies a newer route immediately instead of waiting to retry the previous one', async () => {
    config.failure = new PgcmError('unavailable', 'writing the file: ENOSPC');
    routes.put(FIRST);
    start({ retryInterval: 3_600_000 });
    await eventually(() => proxy.state.kind === 'failing' && proxy.state.attempt > 1);
    assert.equal(log.of(events.routeError).length, 1);
    config.failure = undefined;
    routes.put(SECOND);
    // Wait for only one iteration of the event loop. That is too short for a retry, so only the new route can have
    // triggered the write.
    await new Promise(setImmediate);
    assert.deepEqual(config.writes, [SECOND]);
    await applied(SECOND);
    assert.deepEqual(config.writes, [SECOND]);
  });

  it('does not wait for a frozen PgBouncer when there is a newer route', async () => {
    const [frozen, up] = bouncers;
    assert.ok(frozen && up);
    frozen.freeze();
    routes.put(FIRST);
    start();
    await eventually(() => up.count('SHOW DATABASES') > 0);
    routes.put(SECOND);
    await eventually(() => up.count('RELOAD') === 2);
    assert.deepEqual(config.writes, [FIRST, SECOND]);
    frozen.thaw();
    await applied(SECOND);
    assert.deepEqual(
      log.of(events.routeApplied).map(({ host }) => host),
      [SECOND],
    );
    assert.equal(log.of(events.pgbouncerError).length, 0);
  });

  it('ignores a route that is older than the current route', async () => {
    routes.put(FIRST);
    routes.put(SECOND);
    const newest = routes.reading;
    start();
    await applied(SECOND);
    routes.tell({ kind: 'route', route: { address: parseAddress(FIRST), revision: 1n } });
    routes.tell(newest);
    await stays(() => proxy.state.kind === 'applied', 30);
    assert.deepEqual(config.writes, [SECOND]);
    assert.equal(log.of(events.staleRevision).length, 1);
  });

  it('keeps its route after a restore of etcd, and applies the next published route', async () => {
    routes.put(FIRST);
    routes.put(SECOND);
    start();
    await applied(SECOND);
    routes.tell({ kind: 'route', route: { address: parseAddress(FIRST), revision: 1n }, restored: true });
    // After the restore, etcd uses lower revisions. So the proxy resets the revision of its route to 0. Otherwise, the
    // proxy would ignore the next route as outdated.
    await eventually(() => proxy.verified.value?.route.revision === 0n);
    assert.equal(proxy.verified.value?.route.address, SECOND);
    assert.match(
      log.of(events.routeKept)[0]?.msg ?? '',
      /restored.* clients to 10\.0\.0\.2 until pgcm supervise has published/,
    );
    routes.tell({ kind: 'route', route: { address: parseAddress(THIRD), revision: 2n } });
    await applied(THIRD);
    assert.deepEqual(config.writes, [SECOND, THIRD]);
  });

  it('after a restore of etcd, applies the route from etcd only when route and topology agree', async () => {
    const [old, next] = [topologyOf('pg01'), topologyOf('pg02', { timeline: 2 })];
    const addresses = [old, next].map(({ members, primary }) => addressIn(members, primary.name));
    const [first = '', second = ''] = addresses;
    newest.set(old);
    routes.put(first);
    routes.put(first);
    start();
    await applied(first);
    routes.tell({ kind: 'route', route: { address: parseAddress(second), revision: 1n }, restored: true });
    // This route could be a stale one from the etcd backup. So the proxy waits until the primary in the latest
    // topology has the address from this route.
    await stays(() => proxy.published?.address === first, 30);
    newest.set(next);
    await applied(second);
    assert.equal(proxy.verified.value?.route.revision, 1n);
    assert.deepEqual(config.writes, addresses);
  });

  it('keeps using the previous template if the new template is invalid, and logs the error once', async () => {
    config.staleTemplate = 'pgbouncer.ini.template:1:3: there is no name "Hots" here';
    routes.put(FIRST);
    start();
    await applied(FIRST);
    routes.put(SECOND);
    await applied(SECOND);
    assert.equal(log.of(events.templateError).length, 1);
  });

  it('stops when its signal is aborted, even while it applies a route', async () => {
    for (const bouncer of bouncers) bouncer.freeze();
    routes.put(FIRST);
    start();
    await eventually(() => proxy.state.kind === 'applying' && config.writes.length === 1);
    stop.abort();
    await running;
    assert.equal(log.of(events.pgbouncerError).length, 0);
  });
});

function addressIn(members: readonly PublishedMember[], name: string): string | undefined {
  return members.find((member) => member.name === name)?.address;
}

describe('the comparison of a PgBouncer with its config file', () => {
  const database = (name: string, host: string | undefined): BouncerDatabase => ({
    name,
    host,
    port: 5432,
    paused: false,
  });
  const leads = (databases: Record<string, string>, otherwise?: string) => ({
    databases: new Map(Object.entries(databases)),
    otherwise,
    named: new Set([...Object.keys(databases), 'report']),
  });

  it('checks the host of each database that should point to the primary, and ignores other databases', () => {
    const shown = [database('app', FIRST), database('report', SECOND), database('local', undefined)];
    assert.equal(findMismatch(shown, leads({ app: FIRST }), FIRST), undefined);
    assert.match(
      findMismatch(shown, leads({ app: FIRST, report: FIRST }), FIRST) ?? '',
      /report points to 10\.0\.0\.2/,
    );
    assert.match(findMismatch(shown, leads({ local: FIRST }), FIRST) ?? '', /local points to a unix socket/);
    assert.match(findMismatch([], leads({ app: FIRST }), FIRST) ?? '', /no database app/);
  });

  it('a database created from the wildcard entry * must point to the host of that entry', () => {
    assert.equal(findMismatch([], leads({}, FIRST), FIRST), undefined);
    assert.equal(
      findMismatch([database('x', FIRST), database('report', SECOND)], leads({}, FIRST), FIRST),
      undefined,
    );
    assert.match(
      findMismatch([database('x', SECOND)], leads({}, FIRST), FIRST) ?? '',
      /x, created from the entry \*, points to/,
    );
  });

  it('if an %include file defines the databases, at least one database must point to the primary', () => {
    assert.equal(findMismatch([database('x', `${SECOND},${FIRST}`)], leads({}), FIRST), undefined);
    assert.match(findMismatch([database('x', SECOND)], leads({}), FIRST) ?? '', /none of its databases/);
  });
});
