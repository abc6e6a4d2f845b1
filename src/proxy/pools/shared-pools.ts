import type { Bouncer, BouncerPool } from '../../domain/routing/bouncer.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';

export type WatchedBouncer = Pick<Bouncer, 'pools' | 'databases'>;

const SAME_ROUND: Milliseconds = 50;

/** Gives the watches of a round one reading of the pools. A pause needs the present state, and must not use this. */
export function withSharedPools(bouncer: WatchedBouncer): WatchedBouncer {
  let last: { readonly at: Milliseconds; readonly pools: Promise<readonly BouncerPool[]> } | undefined;
  return {
    databases: (signal) => bouncer.databases(signal),
    pools(signal) {
      if (last === undefined || monotonic() - last.at > SAME_ROUND)
        last = { at: monotonic(), pools: bouncer.pools(signal) };
      return last.pools;
    },
  };
}
