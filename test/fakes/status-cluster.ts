/** A healthy cluster behind the real checks of `pgcm status`. Call `resetCluster` before each test. */
import type { NodeInspection } from '../../src/domain/checks/inspection.js';
import type { NodeApi } from '../../src/domain/cluster/node-api.js';
import type { PublishedTopology } from '../../src/domain/cluster/published-topology.js';
import { untilAborted } from '../../src/util/time/deadline.js';
import { clusterStatus, type ClusterStatus, type StatusSources as Sources } from '../../src/checks/status.js';
import { eventsOf } from '../../src/cli/status/events.js';
import { statusLines } from '../../src/cli/status/layout.js';
import { plainText } from '../../src/cli/terminal/lines.js';
import { FakeEntitlements } from './entitlements.js';
import { FakeHistory } from './history.js';
import { FakeLock } from './lock.js';
import { healthyTopology } from './manager.js';
import { FakePauseRequests } from './pause-requests.js';
import { FakeProxyRegistry, proxyOf } from './proxies.js';
import { FakeRoutes } from './routes.js';

export const never = new AbortController().signal;
export const names = ['pg01', 'pg02', 'pg03'] as const;
export const addressOf = (name: string): string => `10.77.0.1${name.slice(-1)}`;
export const holder = { id: 'run-1', host: 'ops01', pid: 4711, since: '2026-01-01T00:00:00Z' };
export const request = {
  id: 'run-1',
  phase: 'pause',
  release: undefined,
  next: undefined,
  duration: 25_000,
  timeout: 5_000,
} as const;

export let routes: FakeRoutes;
export let lock: FakeLock;
export let requests: FakePauseRequests;
export let proxies: FakeProxyRegistry;
export let history: FakeHistory;
export let topology: PublishedTopology | undefined;

export const publishNoTopology = (): void => (topology = undefined);
export const nodes: Record<string, NodeInspection | Error | 'hangs'> = {};

export function resetCluster(): void {
  routes = new FakeRoutes();
  routes.put('10.77.0.11');
  lock = new FakeLock();
  requests = new FakePauseRequests(lock);
  proxies = new FakeProxyRegistry();
  for (const id of ['app01', 'pg01']) proxies.put(proxyOf(id));
  history = new FakeHistory();
  topology = {
    systemIdentifier: '7',
    timeline: 4,
    members: names.map((name) => ({
      name,
      address: addressOf(name),
      role: name === 'pg01' ? 'primary' : 'standby',
      syncState: 'unknown',
      lag: undefined,
      up: true,
    })),
    primary: { state: 'up', name: 'pg01', since: '2026-01-01T21:00:00Z' },
  };
  for (const name of names) nodes[name] = inspectionOf(name);
}

export function inspectionOf(name: string, parts: Partial<NodeInspection> = {}): NodeInspection {
  const primary = name === 'pg01';
  const sender = { state: 'streaming', lag: 2_048, stale: undefined } as const;
  return {
    node: name,
    proxy: name,
    manager: { topology: healthyTopology(), obstacles: [], moves: [] },
    postgres: {
      systemIdentifier: '7',
      inRecovery: !primary,
      timeline: 4,
      receiving: !primary,
      senders: primary
        ? [
            { ...sender, name: 'pg02', address: addressOf('pg02'), syncState: 'sync' },
            { ...sender, name: 'walreceiver', address: addressOf('pg03'), syncState: 'async' },
          ]
        : [],
      transactions: [],
    },
    bouncers: [],
    problems: [],
    ...parts,
  };
}

export const entitlements = new FakeEntitlements();

export function look(signal = never, more: Partial<Sources> = {}, settle = 0): Promise<ClusterStatus> {
  const apis = names.map((name) => ({
    endpoint: `${name}:8080`,
    inspect: async (_timeout: number, on: AbortSignal): Promise<NodeInspection> => {
      const answer = nodes[name];
      if (answer === 'hangs') await untilAborted(on);
      if (answer instanceof Error) throw answer;
      return answer as NodeInspection;
    },
  })) as unknown as readonly NodeApi[];
  const sources = {
    routes,
    topology: { read: () => Promise.resolve(topology) },
    proxies,
    lockView: lock,
    requests,
    history,
    entitlements,
    apis,
    ...more,
  };
  const timeouts = { etcd: 100, inspection: 100, settle };
  return clusterStatus(sources, timeouts, () => new Date('2026-01-02T00:10:00Z'), signal);
}

/** The text of `pgcm status --verbose`. wording-judge.test.ts has the tests of the short form. */
export function statusText(status: ClusterStatus): string {
  return plainText(statusLines(status, { verbose: true, events: eventsOf(status.history, []) }));
}
