import type { ProxyState } from '../../domain/cluster/switchover.js';

/** The process ids of the backends on the primary whose sessions the relays carry. */
export const carriedPids = (proxies: readonly ProxyState[]): ReadonlySet<number> =>
  new Set(proxies.flatMap(({ backends }) => backends?.carried ?? []));
