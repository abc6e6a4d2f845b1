/** Who is in the awkward crowd. Without a switchover, none of them gets an error that it has not asked for. */
import {
  ask,
  cancel,
  copy,
  desert,
  mistype,
  occupy,
  pipeline,
  prepare,
  visit,
  type Act,
  type Outcome,
} from './acts.js';
import { LIMIT, type CrowdDatabase, type CrowdRole } from './site.js';

/** The clients of a group act at the same moment, and then rest. */
export interface ClientKind {
  readonly act: Act;
  /** The role of each client in a group. */
  readonly roles: readonly CrowdRole[];
  readonly database?: CrowdDatabase;
  readonly groups?: number;
  /** A rest takes 0.5 to 1.5 times as long. */
  readonly restMs: number;
  /** Whether a group has done what its name says. By default, no outcome may be false. */
  readonly proves?: (outcomes: readonly Outcome[]) => boolean;
}

function mostAtOnce(outcomes: readonly Outcome[]): number {
  const spans = outcomes.filter((outcome) => typeof outcome === 'object');
  const runningAt = (time: number): number =>
    spans.filter(({ from, to }) => from <= time && time < to).length;
  return Math.max(0, ...spans.map(({ from }) => runningAt(from)));
}

function meetsLimit(outcomes: readonly Outcome[]): boolean {
  const most = mostAtOnce(outcomes);
  if (most > LIMIT)
    throw new Error(`${most} statements ran at once, so the limit of ${LIMIT} is not in force`);
  return most === LIMIT;
}

const times = (count: number, role: CrowdRole): CrowdRole[] => Array.from({ length: count }, () => role);
const atLimit = { act: occupy, restMs: 700, proves: meetsLimit };

export const clientKinds = {
  bursts: { act: occupy, roles: times(8, 'crowd'), restMs: 700, proves: (all) => mostAtOnce(all) > LIMIT },
  cancels: { act: cancel, roles: ['crowd_impatient'], groups: 2, restMs: 300 },
  'shares a pool with cancels': { act: ask, roles: ['crowd_impatient'], groups: 20, restMs: 1_500 },
  'disconnects in a transaction': { act: desert, roles: ['crowd'], restMs: 1_000 },
  'connects for each statement': { act: visit, roles: ['crowd'], groups: 2, restMs: 700 },
  'has a wrong password': { act: mistype, roles: ['crowd'], restMs: 1_000 },
  'reaches the limit of a role': { ...atLimit, roles: times(7, 'crowd_limited') },
  'shares a limited role': { act: ask, roles: ['crowd_limited'], groups: 30, restMs: 1_500 },
  'connects to a limited role': { act: visit, roles: ['crowd_limited'], restMs: 700 },
  'reaches a limit, and then idles': { ...atLimit, roles: times(7, 'crowd_rare'), restMs: 2_500 },
  'reaches the limit of a database': {
    ...atLimit,
    roles: [...times(4, 'crowd'), ...times(2, 'crowd_guest')],
    database: 'crowd_shared',
  },
  'fills a pool with its own size': { ...atLimit, roles: times(7, 'crowd'), database: 'crowd_small' },
  prepares: { act: prepare, roles: ['crowd'], groups: 2, restMs: 400 },
  pipelines: { act: pipeline, roles: ['crowd'], restMs: 300 },
  copies: { act: copy, roles: ['crowd'], restMs: 300 },
  'leaves its pool empty': { act: visit, roles: ['crowd_guest'], restMs: 2_500 },
  idles: { act: ask, roles: ['crowd_idle'], restMs: 20_000 },
} satisfies Record<string, ClientKind>;

export type KindName = keyof typeof clientKinds;

/** PgBouncer 1.18 fails these clients. See docs/connect.md. */
export const NEED_NEW_PGBOUNCER: readonly KindName[] = ['prepares'];
