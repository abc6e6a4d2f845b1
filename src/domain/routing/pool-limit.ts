/**
 * PgBouncer can limit its connections to PostgreSQL for each database and for each role, but not in total. These rules
 * make one limit of the two. See "Connections to PostgreSQL" in docs/connect.md.
 */

/** The settings of PgBouncer that pgcm changes while the pools are at their limit, or while logins wait. */
export const tunedSettings = [
  'default_pool_size',
  'min_pool_size',
  'server_idle_timeout',
  'server_lifetime',
  'server_connect_timeout',
  'max_user_connections',
] as const;

type TunedSetting = (typeof tunedSettings)[number];

export type PoolSettings = Readonly<Record<TunedSetting | 'max_db_connections', number>>;

/** The clients of one role in one database. */
export interface PoolUse {
  readonly user?: string;
  /** The pool_size of its role or its database, unless that is default_pool_size. */
  readonly ownSize: number | undefined;
  /** The connections to PostgreSQL that a client uses now. */
  readonly active: number;
  readonly idle: number;
  readonly waiting: number;
}

/** The methods throw like those of `Bouncer`. */
export interface PoolReader {
  /** `usual` has the settings without any override. */
  read(signal: AbortSignal): Promise<{ readonly usual: PoolSettings; readonly pools: readonly PoolUse[] }>;
}

/** The limit for all pools together. Infinity unless both of PgBouncer's limits have the same value. */
export function totalLimit({ max_db_connections: ofDatabase, max_user_connections }: PoolSettings): number {
  return ofDatabase > 0 && ofDatabase === max_user_connections ? ofDatabase : Infinity;
}

const sum = (numbers: readonly number[]): number => numbers.reduce((all, one) => all + one, 0);

/** How many connections the present pools can take. A PgBouncer that has had no client counts as one pool. */
export function mostConnections(usual: PoolSettings, pools: readonly PoolUse[]): number {
  // The size 0 means no limit, so only the present use is known.
  const sizes = sum(
    pools.map(({ ownSize, active, idle }) => (ownSize ?? usual.default_pool_size) || active + idle),
  );
  return Math.min(totalLimit(usual), pools.length === 0 ? usual.default_pool_size : sizes);
}

/** In seconds. */
const SHORT = { idle: 0.5, lifetime: 1 };

const demandOf = ({ ownSize = Infinity, active, waiting }: PoolUse): number =>
  Math.min(active + waiting, ownSize || Infinity);

/** Pools with a size of their own come first, but leave the others a quarter of the limit. Infinity while they fit. */
function capOfOwnSizes(limit: number, pools: readonly PoolUse[]): number {
  const demands = (isOwn: boolean): readonly number[] =>
    pools.filter(({ ownSize }) => (ownSize !== undefined) === isOwn).map(demandOf);
  const own = demands(true);
  const room = limit - Math.min(sum(demands(false)), Math.floor(limit / 4));
  if (limit === Infinity || sum(own) <= room) return Infinity;
  let cap = 1;
  while (sum(own.map((demand) => Math.min(demand, cap + 1))) <= room) cap += 1;
  return cap;
}

/** The settings that bring the pools back to their limit, and give each busy pool a share of it. */
export function tuningFor(usual: PoolSettings, pools: readonly PoolUse[]): Partial<PoolSettings> {
  const limit = totalLimit(usual);
  const sized = pools.filter(({ ownSize }) => ownSize === undefined);
  const busiest = sized.reduce((most, { active }) => Math.max(most, active), 0);
  const cap = capOfOwnSizes(limit, pools);
  const shareOf = (pool: PoolUse, size: number): number =>
    Math.min(demandOf(pool), pool.ownSize === undefined ? size : cap);
  const wanted = (size: number): number => sum(pools.map((pool) => shareOf(pool, size)));
  // PgBouncer cannot cancel a statement in a pool that has twice its size.
  const smallest = Math.floor(busiest / 2) + 1;
  let size = usual.default_pool_size;
  while (size > smallest && wanted(size) > limit) size = Math.max(smallest, Math.min(size - 1, limit));
  const isShrunk = size < usual.default_pool_size;
  const isOver = sum(pools.map(({ active, idle }) => active + idle)) > limit;
  // A SET cannot change the size of a single pool. But it can limit all roles, each of which has usually one busy pool.
  const roles = [...Map.groupBy(pools, (pool) => pool.user ?? pool).values()];
  const mostOf = (of: (pool: PoolUse) => number): number => Math.max(...roles.map((own) => sum(own.map(of))));
  const perRole = cap === Infinity ? Infinity : mostOf((pool) => shareOf(pool, size));
  const isAboveShare = (isShrunk && busiest > size) || mostOf(({ active }) => active) > perRole;
  return {
    ...(isShrunk && { default_pool_size: size }),
    ...(perRole < Infinity && { max_user_connections: perRole }),
    // A busy pool passes each connection on to its next client. Only the end of the lifetime takes one away.
    ...(isAboveShare && { server_lifetime: Math.min(SHORT.lifetime, usual.server_lifetime) }),
    ...(isOver && { server_idle_timeout: SHORT.idle, min_pool_size: 0 }),
  };
}

/** In seconds. */
const LONG_LIFETIME = 86_400;

/** Just below PostgreSQL's usual authentication_timeout, whose error PgBouncer could pass on to waiting clients. */
const LONG_CONNECT_TIMEOUT = 55;

/**
 * While logins wait, for example for a lock, PgBouncer must not close working connections because of their age. It also
 * waits longer for a login: it would remember a failure, and refuse a client as soon as the pool's last connection closes.
 */
export function whileLoginsWait(usual: PoolSettings, pools: readonly PoolUse[]): Partial<PoolSettings> {
  // Without any connection, the primary may be gone, and clients should get their errors in the usual time.
  if (pools.every(({ active, idle }) => active + idle === 0)) return {};
  // A lifetime of 0 uses no connection twice, and a timeout of 0 is no limit.
  const extended = (seconds: number, least: number): number => (seconds === 0 ? 0 : Math.max(seconds, least));
  return {
    server_lifetime: extended(usual.server_lifetime, LONG_LIFETIME),
    server_connect_timeout: extended(usual.server_connect_timeout, LONG_CONNECT_TIMEOUT),
  };
}
