import type { Milliseconds } from '../time.js';

/**
 * The timeouts of PgBouncer that count a client's wait in a pause or a hold. transaction_timeout ends the client just after
 * the wait. The others, such as client_idle_timeout and idle_transaction_timeout, do not apply to a waiting client.
 */
export const waitSettings: readonly string[] = [
  'query_wait_timeout',
  'client_login_timeout',
  'query_timeout',
  'transaction_timeout',
];

/** One of `waitSettings` that is not 0. */
export interface WaitLimit {
  readonly setting: string;
  /** Such as `the user app`, for an entry with a limit of its own, which no SET can lift. Otherwise empty. */
  readonly entry: string;
  readonly limit: Milliseconds;
}

export const MOST_WAIT_LIMITS = 10;

/** The shortest value of each limit, the shortest first. Many entries must not crowd out the limits for all clients. */
export function shortestLimits(all: readonly WaitLimit[]): readonly WaitLimit[] {
  const sorted = all.toSorted((one, other) => one.limit - other.limit);
  const shortest = new Map<string, WaitLimit>();
  for (const one of sorted) {
    const key = `${one.setting} ${one.entry}`;
    if (!shortest.has(key)) shortest.set(key, one);
  }
  let room = MOST_WAIT_LIMITS - waitSettings.length;
  return [...shortest.values()].filter(({ entry }) => entry === '' || room-- > 0);
}
