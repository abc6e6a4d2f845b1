import assert from 'node:assert/strict';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { parseAddress } from '../../src/domain/address.js';
import type { Bouncer } from '../../src/domain/routing/bouncer.js';
import type { PublishedTopology } from '../../src/domain/cluster/published-topology.js';
import { RouteViews } from '../../src/proxy/routing/route-views.js';
import { StandbyWatch } from '../../src/proxy/routing/standby-watch.js';
import { Latest } from '../../src/util/tasks/latest.js';
import { FakeLog } from '../fakes/log.js';
import { topologyOf } from '../fakes/topologies.js';
import { eventually, stays } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { poolRound } from '../../src/proxy/pools/pool-round.js';

useVirtualTime();

const [PRIMARY, SECOND, THIRD] = [parseAddress('10.77.0.11'), '10.77.0.12', '10.77.0.13'];

describe('a standby whose host goes silent', () => {
  let views: RouteViews;
  let stop: AbortController;
  let running: Promise<void>;
  let silent: string[], probed: string[], cut: string[];
  let servers: number;
  const replicas = (): string =>
    views
      .of(PRIMARY)
      .replicas.map(({ address }) => address)
      .join();

  beforeEach(() => {
    [silent, probed, cut, servers, stop] = [[], [], [], 0, new AbortController()];
    const topology = new Latest<PublishedTopology | undefined>(topologyOf('pg01'));
    views = new RouteViews(topology, { maxLag: 1_000, fallback: 'primary' }, new FakeLog());
    const bouncer = {
      databases: () => Promise.resolve([{ name: 'app', host: replicas() }]),
      pools: () => Promise.resolve([{ database: 'app', servers, clientsWaiting: 0 }]),
    } as unknown as Bouncer;
    const watch = new StandbyWatch({
      ...{ views, bouncers: [bouncer], primary: () => PRIMARY, log: new FakeLog() },
      probe: (address) => {
        probed.push(address);
        return Promise.resolve(silent.includes(address) ? 'silent' : 'answers');
      },
      cut: (address) => Promise.resolve(void cut.push(address)),
    });
    running = poolRound([watch], 2).run(stop.signal);
  });
  afterEach(async () => {
    stop.abort();
    await running;
  });

  it('loses its connections and its readers, until it answers again', async () => {
    servers = 1;
    await eventually(() => probed.length >= 2);
    silent = [SECOND];
    await eventually(() => replicas() === THIRD);
    silent = [SECOND, THIRD];
    await eventually(() => replicas() === PRIMARY);
    silent = [];
    await eventually(() => replicas() === `${SECOND},${THIRD}`);
    assert.deepEqual(cut, [SECOND, THIRD]);
  });

  it('is not probed without readers, and is left alone if no probe was ever answered', async () => {
    await stays(() => probed.length === 0, 50);
    [silent, servers] = [[SECOND], 1];
    await eventually(() => probed.length >= 6);
    assert.deepEqual([replicas(), cut], [`${SECOND},${THIRD}`, []]);
  });
});
