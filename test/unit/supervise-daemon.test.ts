import assert from 'node:assert/strict';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { PgcmError } from '../../src/domain/errors.js';
import type { Postgres } from '../../src/domain/postgres.js';
import type { ReplicationControl } from '../../src/domain/replication/replication.js';
import { superviseDaemon } from '../../src/daemons/supervise/daemon.js';
import { runServices } from '../../src/util/tasks/service-group.js';
import { Vitals } from '../../src/util/tasks/vitals.js';
import { FakeEntitlements } from '../fakes/entitlements.js';
import { FakeHistory } from '../fakes/history.js';
import { FakeLog } from '../fakes/log.js';
import { FakeManager, healthyTopology } from '../fakes/manager.js';
import { FakeRoutes } from '../fakes/routes.js';
import { FakeTopologies } from '../fakes/topologies.js';
import { eventually } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const absent = (): Promise<never> => Promise.reject(new PgcmError('unavailable', 'nothing runs here'));

/** A PostgreSQL that does not run: every call fails. */
const nowhere = new Proxy({}, { get: () => absent }) as Postgres & ReplicationControl;

describe('pgcm supervise on a host without PostgreSQL, with a cluster manager that reports changes by itself', () => {
  let stop: AbortController;
  let running: Promise<unknown>;
  let manager: FakeManager;
  let routes: FakeRoutes;

  beforeEach(() => {
    manager = new FakeManager();
    manager.local = 'monitor01';
    routes = new FakeRoutes();
    stop = new AbortController();
    const daemon = superviseDaemon({
      ...{
        deciders: { manager },
        routes,
        postgres: nowhere,
        bouncers: [],
        proxy: { healthCheck: absent, pause: absent, resume: absent },
      },
      topologies: new FakeTopologies(routes),
      lock: { owner: () => Promise.resolve(undefined), removeDead: () => Promise.resolve('removed') },
      mandates: { verify: () => Promise.resolve() },
      history: new FakeHistory(),
      recordSeen: () => Promise.resolve(undefined),
      entitlement: {
        store: new FakeEntitlements(),
        replication: nowhere,
        wanted: 1,
        strict: false,
      },
      evidence: absent,
      ...{ log: new FakeLog(), vitals: new Vitals(), allows: () => true, dataDirectory: '' },
      ...{ retryInterval: 20, etcdTimeout: 200, postgresTimeout: 200, bouncerTimeout: 200 },
    });
    running = runServices(daemon.services, stop.signal);
  });
  afterEach(async () => {
    stop.abort();
    assert.deepEqual(await running, []);
  });

  const leadsTo = (address: string): boolean =>
    routes.reading.kind === 'route' && routes.reading.route.address === address;

  it('publishes the address of the primary, and updates it after a failover', async () => {
    await eventually(() => leadsTo('10.77.0.11'));
    manager.topology = { ...healthyTopology(), primary: { kind: 'one', name: 'pg02' } };
    await eventually(() => leadsTo('10.77.0.12'));
  });
});
