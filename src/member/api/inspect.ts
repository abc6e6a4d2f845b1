import { leadingTo } from '../../adapters/pgbouncer/pausing/destination.js';
import { inspectBouncer, type HeldDatabases } from '../../adapters/pgbouncer/pausing/inspect-bouncer.js';
import type { Doctor } from '../../domain/checks/checkup.js';
import type { NodeInspection } from '../../domain/checks/inspection.js';
import type { ClusterControl } from '../../domain/cluster/cluster.js';
import type { NodeHealth, PartHealth } from '../../domain/cluster/node-api.js';
import { describeError } from '../../domain/errors.js';
import type { Postgres } from '../../domain/postgres.js';
import type { RouteStore } from '../../domain/stores.js';
import type { Milliseconds } from '../../domain/time.js';
import type { LocalBouncers } from './local-bouncers.js';
import { requireOperable } from './move-target.js';
import type { ClusterWatch } from '../observe/cluster-watch.js';
import type { SharedQuestions } from '../../util/tasks/shared-questions.js';
import { runWithDeadline } from '../../util/time/deadline.js';

/** The components ("parts") that a switchover needs on this node. */
export interface NodeParts {
  readonly manager: ClusterControl;
  readonly cluster: Pick<ClusterWatch, 'recent'>;
  readonly bouncers: Pick<LocalBouncers, 'all' | 'primary' | 'proxyId' | 'pause' | 'resume'>;
  readonly postgres: NodePostgres;
  readonly routes: RouteStore;
  /** Undefined if pgcm has no login for PostgreSQL. */
  readonly doctor?: Doctor | undefined;
}

export type NodePostgres = Omit<Postgres, 'replication' | 'dataDirectory'>;

/** The parts queried by `checkHealth` and `inspectNode`. On a host without PostgreSQL, `postgres` is missing. */
type AskedParts = Omit<NodeParts, 'postgres'> & Partial<Pick<NodeParts, 'postgres'>>;

/**
 * How long `checkHealth` and `inspectNode` wait for each part. After this time, the part is reported as a problem, even
 * if the caller would wait longer.
 */
const HEALTH_TIMEOUT: Milliseconds = 10_000;
const INSPECTION_TIMEOUT: Milliseconds = 30_000;

/**
 * How long pgcm caches the cluster state reported by the cluster manager. Refreshing it can mean running a command-line
 * tool, which is slow on a busy host.
 */
export const MAX_VIEW_AGE: Milliseconds = 1_500;

/**
 * Checks all parts of this node at the same time. If the signal is aborted, each part that has not answered counts as
 * unhealthy.
 */
export async function checkHealth(
  { manager, cluster, bouncers, postgres, routes }: AskedParts,
  signal: AbortSignal,
): Promise<NodeHealth> {
  let node = '';
  const questions: readonly (readonly [part: string, ask: Ask | undefined])[] = [
    [
      manager.name,
      async (on) => {
        node = await manager.localName(on);
        requireOperable((cluster.recent(MAX_VIEW_AGE) ?? (await manager.look(on))).topology);
      },
    ],
    [
      'pgbouncer',
      bouncers.all.length === 0
        ? undefined
        : (on) => Promise.all(bouncers.all.map((bouncer) => bouncer.databases(on))),
    ],
    ['postgres', postgres && ((on) => postgres.state(on))],
    ['etcd', (on) => routes.read(on)],
  ];
  const parts = await Promise.all(
    questions.flatMap(([part, ask]) => (ask === undefined ? [] : check(part, signal, ask))),
  );
  return { healthy: parts.every((part) => part.healthy), node, parts };
}

type Ask = (on: AbortSignal) => Promise<unknown>;

async function check(part: string, signal: AbortSignal, ask: Ask): Promise<PartHealth> {
  try {
    await runWithDeadline(part, HEALTH_TIMEOUT, signal, ask);
    return { part, healthy: true, message: '' };
  } catch (error) {
    return { part, healthy: false, message: describeError(error) };
  }
}

/**
 * Queries all parts in parallel to collect the facts that the pre-switchover checks need. If a part fails, the result
 * contains its error. Concurrent inspections use the `questions` object to share one query per part.
 */
export async function inspectNode(
  { manager, postgres, bouncers, doctor }: AskedParts,
  questions: SharedQuestions,
  signal: AbortSignal,
): Promise<NodeInspection> {
  const problems: string[] = [];
  const find = async <T>(what: string, ask: (on: AbortSignal) => Promise<T>): Promise<T | undefined> => {
    try {
      return await runWithDeadline(what, INSPECTION_TIMEOUT, signal, (on) => questions.ask(what, on, ask));
    } catch (error) {
      problems.push(`${what}: ${describeError(error)}`);
      return undefined;
    }
  };
  const held: HeldDatabases = (databases) => [...leadingTo(bouncers.primary, databases)];
  const [node, proxy, ofManager, ofPostgres, ofBouncers, checkup] = await Promise.all([
    find("this node's name", (on) => manager.localName(on)),
    find('the proxy of this node', (on) => bouncers.proxyId(on)),
    find('the cluster manager', (on) => manager.inspect(on)),
    postgres && find('the database server', (on) => postgres.inspect(on)),
    Promise.all(bouncers.all.map((bouncer) => inspectBouncer(bouncer, held, INSPECTION_TIMEOUT, signal))),
    doctor?.checkup(signal),
  ]);
  return {
    node: node ?? '',
    proxy: proxy ?? '',
    manager: ofManager,
    postgres: ofPostgres,
    bouncers: ofBouncers.map(({ inspection }) => inspection),
    ...(checkup && { checkup }),
    problems,
  };
}
