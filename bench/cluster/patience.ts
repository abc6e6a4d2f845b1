/** The benchmarks' own time limits grow with `--flush`. */
import type { Playground } from '../../playground/client.js';
import { InstalledCluster } from '../installed/cluster.js';

export function flushOf(playground: Playground): number {
  return playground instanceof InstalledCluster ? playground.flushMs : 0;
}

/** Adds ten flushes for each second of a limit, so all limits keep their order. The result has the unit of `limit`. */
export function patient(playground: Playground, limit: number): number {
  return Math.ceil(limit * (1 + flushOf(playground) / 100));
}
