/**
 * PgBouncer can limit its connections to PostgreSQL for each database and for each role, but not in total. These rules
 * make one limit of the two. See "Connections to PostgreSQL" in docs/connect.md.
 */

/** The settings of PgBouncer that pgcm lowers while the pools are at their limit. */
export const tunedSettings = [
  'default_pool_size',
  'min_pool_size',
  'server_idle_timeout',
  'server_lifetime',
] as const;

export type TunedSetting = (typeof tunedSettings)[number];

export type PoolSettings = Readonly<
  Record<TunedSetting | 'max_db_connections' | 'max_user_connections', number>
>;

/** The clients of one role in one database. */
export interface PoolUse {
  /** The pool_size of its database, unless that is default_pool_size. */
  readonly ownSize: number | undefined;
  /** The connections to PostgreSQL that a client uses now. */
  readonly active: number;
  readonly idle: number;
  readonly waiting: number;
}

/** The methods throw like those of `Bouncer`. */
export interface PoolReader {
  read(signal: AbortSignal): Promise<{ readonly settings: PoolSettings; readonly pools: readonly PoolUse[] }>;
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

/** The settings that bring the pools back to their limit, and give each busy pool a share of it. */
export function tuningFor(usual: PoolSettings, pools: readonly PoolUse[]): Partial<PoolSettings> {
  const limit = totalLimit(usual);
  const sized = pools.filter(({ ownSize }) => ownSize === undefined);
  const busiest = sized.reduce((most, { active }) => Math.max(most, active), 0);
  const wanted = (size: number): number =>
    sum(pools.map(({ ownSize, active, waiting }) => Math.min(active + waiting, ownSize ?? size)));
  // PgBouncer cannot cancel a statement in a pool that has twice its size.
  const smallest = Math.floor(busiest / 2) + 1;
  let size = usual.default_pool_size;
  while (size > smallest && wanted(size) > limit) size = Math.max(smallest, Math.min(size - 1, limit));
  const isShrunk = size < usual.default_pool_size;
  const isOver = sum(pools.map(({ active, idle }) => active + idle)) > limit;
  return {
    ...(isShrunk && { default_pool_size: size }),
    // A busy pool passes each connection on to its next client. Only the end of the lifetime takes one away.
    ...(isShrunk && busiest > size && { server_lifetime: Math.min(SHORT.lifetime, usual.server_lifetime) }),
    ...(isOver && { server_idle_timeout: SHORT.idle, min_pool_size: 0 }),
  };
}

/** In seconds. */
const LONG_LIFETIME = 86_400;

/** While logins wait, for example for a lock, PgBouncer must not close working connections because of their age. */
export function withoutRenewal({ server_lifetime: usual }: PoolSettings): Partial<PoolSettings> {
  // With 0, the administrator wants no connection to be used twice.
  return usual === 0 ? {} : { server_lifetime: Math.max(usual, LONG_LIFETIME) };
}
