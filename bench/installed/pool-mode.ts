import type { Playground } from '../../playground/client.js';
import { UsageError } from '../cli/program.js';
import { configure } from '../cluster/cluster.js';
import type { Benchmark } from '../common/benchmark.js';
import { InstalledCluster } from './cluster.js';

/** The setting with which port 6432 pools the transactions of this database, instead of giving sessions. */
export const pooling = (database: string): Readonly<Record<string, string>> => ({
  [`database.${database}.pool-mode`]: 'transaction',
});

export function poolTransactions(playground: Playground): Promise<void> {
  if (playground instanceof InstalledCluster) return configure(playground, pooling('app'));
  throw new UsageError(
    `--pooled needs installed hosts, but '${playground.paths.name}' was not started with --installed`,
  );
}

export function withPooling<Run>(benchmark: Benchmark<Run, object>): Benchmark<Run, object> {
  return {
    async measure(playground, block) {
      await poolTransactions(playground);
      return benchmark.measure(playground, block);
    },
    report: (runs) => ({ ...benchmark.report(runs), pooled: true }),
  };
}
