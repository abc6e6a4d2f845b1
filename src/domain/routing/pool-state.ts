import type { Setting } from '../checks/checkup.js';
import type { PoolRules } from '../operations/spec-pools.js';
import type { DatabaseUse } from './pool-waits.js';

/** What a proxy says about the settings of its pools. */
export interface PoolSetup {
  /** The `poolsMark` of the values that all its PgBouncers use. Undefined until that is verified. */
  readonly applied?: string | undefined;
  /** Why they still lack the newest values. */
  readonly error?: string | undefined;
  /** What this host lacks: `spec` (the right to read it), `role-sizes` or `tls`. */
  readonly lacks: readonly string[];
  /** What its template results in, without what differs between hosts by design. */
  readonly template: readonly Setting[];
  /** Whether it can give sessions on every port. Only a host of `pgcm init` or `pgcm join` can. */
  readonly hasModes?: boolean | undefined;
}

export type PoolObstacle = 'old' | 'spec' | 'role-sizes' | 'tls' | 'no-modes' | 'pools-all' | 'role-pools';

/** Whether a host's clients get a session, unless their database is pooled. */
export function givesSessions({ mode }: Pick<PoolRules, 'mode'>, setup: PoolSetup | undefined): boolean {
  const ofTemplate = setup?.template.find(({ name }) => name === 'pool_mode')?.value ?? 'session';
  return setup?.hasModes === true && (mode ?? ofTemplate) === 'session';
}

/** What keeps a host from following these rules. A proxy without a `setup` is of 0.6.0. */
export function obstacleTo(rules: PoolRules, setup: PoolSetup | undefined): PoolObstacle | undefined {
  if (setup === undefined) return 'old';
  const modes = [...rules.database.values()].flatMap(({ mode }) => mode ?? []);
  const hasSessions = givesSessions(rules, setup);
  if (setup.hasModes !== true && [rules.mode, ...modes].some((mode) => mode === 'session')) return 'no-modes';
  if (!hasSessions && modes.includes('session')) return 'pools-all';
  if (hasSessions && rules.role.size > 0) return 'role-pools';
  const poolsSome = hasSessions && modes.some((mode) => mode !== 'session');
  const needs = [
    ['spec', true],
    ['role-sizes', poolsSome || rules.role.values().some(({ size }) => size !== undefined)],
    ['tls', rules.tls === 'require'],
  ] as const;
  return needs.find(([name, isNeeded]) => isNeeded && setup.lacks.includes(name))?.[0];
}

/** A pool whose clients have been waiting nearly all the time, however briefly. */
export interface FullPool {
  readonly endpoint: string;
  readonly database: string;
  readonly user: string;
  readonly servers: number;
  readonly clientsWaiting: number;
  /** The connections of all pools of this endpoint. */
  readonly allServers: number;
  readonly allWaiting: number;
}

/** What limits the throughput of a host. */
export interface PoolStrain {
  /** The worst one of each endpoint. */
  readonly full: readonly FullPool[];
  /** The endpoints whose PgBouncer uses a whole processor. */
  readonly saturated: readonly string[];
}

export const MOST_DATABASES = 20;

/** Sums by database. The busiest come first, and the rest become one entry. */
export function byDatabase(uses: readonly DatabaseUse[]): readonly DatabaseUse[] {
  const sumOf = (database: string, some: readonly DatabaseUse[]): DatabaseUse => {
    const sum = (of: Exclude<keyof DatabaseUse, 'database'>): number =>
      some.reduce((all, one) => all + one[of], 0);
    return { database, clients: sum('clients'), waiting: sum('waiting'), servers: sum('servers') };
  };
  const groups = Map.groupBy(uses, ({ database }) => database);
  const named = [...groups]
    .flatMap(([database, some]) => (database === '' ? [] : sumOf(database, some)))
    .sort((a, b) => b.waiting - a.waiting || b.clients - a.clients || (a.database < b.database ? -1 : 1));
  const rest = [...named.slice(MOST_DATABASES), ...(groups.get('') ?? [])];
  return [...named.slice(0, MOST_DATABASES), ...(rest.length > 0 ? [sumOf('', rest)] : [])];
}
