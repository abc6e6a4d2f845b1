import assert from 'node:assert/strict';
import { beforeEach, describe, it } from 'node:test';
import { nextHealth, type ReplicaHealth } from '../../src/domain/replication/replica-health.js';
import type { PublishedMember, PublishedTopology } from '../../src/domain/cluster/published-topology.js';
import { topologyOf } from '../fakes/topologies.js';
import { parseAddress } from '../../src/domain/address.js';
import { routeView, type ReplicaFallback, type RouteView } from '../../src/domain/routing/route-view.js';

const MB = 1_024 ** 2;
const MAX = 16 * MB;

describe('a standby', () => {
  let health: ReplicaHealth;
  let now: number;

  /** Returns whether pg02 is healthy. `parts` overrides fields of pg02, and `primary` overrides fields of pg01. */
  const see = (
    parts: Partial<PublishedMember>,
    primary: Partial<PublishedTopology['primary']> = {},
  ): boolean => {
    const whole = topologyOf('pg01');
    const members = whole.members.map((one) => (one.name === 'pg02' ? { ...one, ...parts } : one));
    health = nextHealth({ ...whole, members, primary: { ...whole.primary, ...primary } }, health, MAX, now);
    return health.get('pg02')?.healthy ?? false;
  };

  beforeEach(() => {
    health = new Map();
    now = 1_000;
  });

  it('is healthy if it is up and its lag is within the limit', () => {
    assert.equal(see({}), true);
    assert.equal(health.get('pg01')?.healthy, false, 'the primary must not count as a healthy standby');
    assert.equal(see({ lag: MAX }), true);
    assert.equal(see({ lag: 2 * MAX }), false);
  });

  it('is judged by its replay, unless an earlier primary has measured that', () => {
    const { timeline } = topologyOf('pg01');
    assert.equal(see({ lag: 0, replay: { timeline, lag: 2 * MAX } }), false);
    assert.equal(see({ lag: 0, replay: { timeline: timeline - 1, lag: 2 * MAX } }), true);
  });

  it('recovers from too much lag only when its lag has fallen to half of the limit', () => {
    assert.equal(see({ lag: 2 * MAX }), false);
    const flapping = [16, 32, 16, 32, 16].map((megabytes) => see({ lag: megabytes * MB }));
    assert.deepEqual(flapping, [false, false, false, false, false]);
    assert.equal(see({ lag: 8 * MB }), true);
    assert.equal(see({ lag: 16 * MB }), true);
  });

  it('becomes unhealthy as soon as it is down, changes its role, or has no address', () => {
    for (const parts of [{ up: false }, { role: 'stopped' }, { role: 'unknown' }, { address: '' }] as const) {
      assert.equal(see({}), true);
      assert.equal(see(parts), false, `a standby must not be healthy with ${JSON.stringify(parts)}`);
    }
  });

  it('keeps its health status while the primary is lost and the lag is therefore unknown', () => {
    see({ lag: 2 * MAX });
    assert.equal(see({ lag: undefined, syncState: 'unknown' }, { state: 'lost' }), false);
    see({ lag: 0 });
    now += 3_600_000;
    assert.equal(see({ lag: undefined, syncState: 'unknown' }, { state: 'lost' }), true);
    health = new Map();
    assert.equal(
      see({ lag: undefined, syncState: 'sync' }, { state: 'lost' }),
      true,
      'a synchronous standby must count as healthy, even if the primary is lost and no earlier status is known',
    );
    health = new Map();
    assert.equal(see({ lag: undefined, syncState: 'unknown' }, { state: 'lost' }), false);
  });

  it('stays healthy for 30 s if its lag is unknown after a switchover', () => {
    assert.equal(see({ lag: 0 }), true);
    const silent = { lag: undefined, syncState: 'unknown' } as const;
    assert.equal(see(silent), true);
    now += 29_000;
    assert.equal(see(silent), true);
    now += 2_000;
    assert.equal(see(silent), false);
    assert.equal(see(silent), false);
    assert.equal(see({ lag: 0 }), true);
  });

  it('can be healthy despite an unknown lag, if the cluster manager reports that the standby replicates', () => {
    assert.equal(see({ lag: undefined, syncState: 'async' }), true);
    assert.equal(see({ lag: 2 * MAX }), false);
    assert.equal(see({ lag: undefined, syncState: 'async' }), false);
  });

  it('loses its health status when its address changes, because the new address may be a different machine', () => {
    assert.equal(see({ lag: 0 }), true);
    assert.equal(see({ address: '10.77.0.99', lag: undefined, syncState: 'unknown' }), false);
  });
});

describe('readers, while the replay of all standbys lags,', () => {
  let health: ReplicaHealth;
  beforeEach(() => void (health = new Map()));

  const behind = (megabytes: number, parts: Partial<PublishedMember> = {}): Partial<PublishedMember> => ({
    replay: { timeline: 1, lag: megabytes * MB },
    ...parts,
  });
  function view(
    pg02: Partial<PublishedMember>,
    pg03: Partial<PublishedMember>,
    fallback: ReplicaFallback = 'none',
  ): RouteView {
    const members = topologyOf().members.map((one, at) => ({ ...one, ...[{}, pg02, pg03][at] }));
    const topology = topologyOf('pg01', { members });
    health = nextHealth(topology, health, MAX, 0);
    return routeView(parseAddress('10.77.0.11'), topology, health, fallback);
  }
  const readers = (...given: Parameters<typeof view>): string =>
    view(...given)
      .replicas.map(({ name }) => name)
      .join();

  it('get none of them, or else the primary', () => {
    assert.equal(readers(behind(64), behind(32)), '');
    assert.equal(readers(behind(64), behind(32), 'primary'), 'pg01');
    assert.equal(readers({}, behind(32)), 'pg02');
  });

  it('get none while its lag is unknown, or its pgcm restarts', () => {
    readers(behind(64), behind(32));
    const silent = { lag: undefined, syncState: 'unknown' } as const;
    assert.equal(readers(silent, silent), '');
    assert.equal(readers({ up: false }, behind(32, { role: 'unknown', up: false })), '');
  });

  it('stay on a standby without lag that is about to stop, or whose pgcm restarts', () => {
    assert.equal(readers(behind(64), { draining: true }), 'pg03');
    assert.equal(readers(behind(64), { role: 'unknown', up: false }), 'pg03');
    assert.equal(readers({ up: false }, behind(32, { draining: true })), '');
  });

  it('get none that is closed, or does not receive its WAL', () => {
    assert.equal(readers({ lag: 2 * MAX }, { role: 'unknown', up: false, closed: true }), '');
  });

  it('get none from a template that uses Healthy or Sync either', () => {
    const { standbys, sync } = view(behind(64), behind(32));
    assert.deepEqual([sync?.name, ...standbys.map(({ healthy }) => healthy)], [undefined, false, false]);
  });
});
