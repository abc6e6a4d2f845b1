/** `bench switchover`: how long clients wait during a planned switchover, and how much of this time is due to pgcm. */
import type { Playground } from '../../playground/client.js';
import { native } from '../../playground/clusters/native.js';
import { inTurn, runNumbers, type Benchmark } from '../common/benchmark.js';
import { repairCluster, type Roles } from '../cluster/cluster.js';
import { spread, type Spread } from '../common/measure.js';
import { addCounts, initialise, Pgbench, type PgbenchCounts, type PgbenchOptions } from '../load/pgbench.js';
import { plainHandovers } from './plain-handover.js';
import { withProxies } from './proxies.js';
import {
  measureSwitchover,
  seriesOf,
  type Run,
  type Series,
  type SwitchoverOptions,
} from './switchover-run.js';

export interface SwitchoverReport extends Series {
  readonly bench: 'switchover';
  /** In a native cluster: how long PostgreSQL alone needs for a clean handover. */
  readonly postgres_handover_ms?: Spread;
}

type IdleRun = Run & { readonly handover: number | undefined };

type SeriesOptions = SwitchoverOptions & { readonly runs: number };

export type PgbenchSeries = Series & { readonly pgbench: PgbenchCounts };

export interface PgbenchReport {
  readonly bench: 'switchover';
  readonly pgbench: PgbenchOptions;
  readonly with_checkpoint: PgbenchSeries;
  readonly without_checkpoint: PgbenchSeries;
}

export interface ProxiesReport {
  readonly bench: 'switchover';
  readonly proxies: number;
  readonly without_proxies: Series;
  readonly with_proxies: Series;
  /**
   * The increase in the median overhead (overhead_ms) from `without_proxies` to `with_proxies`. The overhead is the
   * time in which no client could write, minus the time that the cluster manager took to move the primary.
   */
  readonly growth_ms: number;
}

export function switchoverBenchmark(options: SwitchoverOptions): Benchmark<IdleRun, SwitchoverReport> {
  return {
    async measure(playground, { numbers, isOtherBuild }) {
      await repairCluster(playground, options.signal);
      const runs = await inTurn(numbers, (number) => measureSwitchover(playground, options, String(number)));
      // The hosts see only the build that they run, and another build may lack the measuring program.
      const isWanted = playground.cluster === native && !isOtherBuild;
      const handovers = isWanted ? await plainHandovers(playground, runs.length, options) : [];
      return runs.map((run, index) => ({ ...run, handover: handovers[index] }));
    },
    report(runs) {
      const handovers = runs.flatMap(({ handover }) => handover ?? []);
      return {
        bench: 'switchover',
        ...seriesOf(runs, options),
        ...(handovers.length > 0 ? { postgres_handover_ms: spread(handovers) } : {}),
      };
    },
  };
}

/**
 * Measures switchovers under pgbench load. The runs alternate: one with a CHECKPOINT before the switchover, one
 * without.
 */
export async function benchWithPgbench(
  playground: Playground,
  options: SeriesOptions,
  pgbench: PgbenchOptions,
): Promise<PgbenchReport> {
  await repairCluster(playground, options.signal);
  const kinds = {
    with_checkpoint: new PgbenchRuns([]),
    without_checkpoint: new PgbenchRuns(['--no-checkpoint']),
  };
  for (let number = 1; number <= options.runs; number++) {
    for (const [name, kind] of Object.entries(kinds)) {
      await kind.run(playground, options, pgbench, `${number} ${name.replace('_', ' ')}`);
    }
  }
  return {
    bench: 'switchover',
    pgbench,
    with_checkpoint: kinds.with_checkpoint.series(options),
    without_checkpoint: kinds.without_checkpoint.series(options),
  };
}

/** Several runs under pgbench load, all with the same flags for `pgcm failover`. */
class PgbenchRuns {
  readonly #runs: Run[] = [];
  readonly #counts: PgbenchCounts[] = [];

  constructor(private readonly flags: readonly string[]) {}

  async run(
    playground: Playground,
    options: SwitchoverOptions,
    pgbench: PgbenchOptions,
    title: string,
  ): Promise<void> {
    let load: Pgbench | undefined;
    const extraLoad = async ({ primary, sync }: Roles): Promise<Pgbench> => {
      options.print(
        `pgbench: creating tables of scale ${pgbench.scale} on ${primary.name}, unless they exist`,
      );
      await initialise(playground, primary, pgbench);
      return (load = await Pgbench.start(playground, sync, pgbench));
    };
    this.#runs.push(await measureSwitchover(playground, options, title, { flags: this.flags, extraLoad }));
    if (load === undefined) throw new Error('pgbench was not started');
    this.#counts.push(load.counts);
    options.print(`  pgbench: ${load.counts.transactions} transactions, ${load.counts.errors} errors`);
    for (const error of load.errors.slice(0, 5)) options.print(`    ${error}`);
  }

  series(options: SwitchoverOptions): PgbenchSeries {
    return { ...seriesOf(this.#runs, options), pgbench: addCounts(this.#counts) };
  }
}

/** Runs the benchmark twice: first on the cluster as it is, then with additional proxies. */
export async function benchWithProxies(
  playground: Playground,
  options: SeriesOptions,
  proxies: number,
): Promise<ProxiesReport> {
  await repairCluster(playground, options.signal);
  const without = await measureSeries(playground, options, ' without additional proxies');
  const series = await withProxies(playground, { ...options, count: proxies }, () =>
    measureSeries(playground, options, ` with ${proxies} additional proxies`),
  );
  return {
    bench: 'switchover',
    proxies,
    without_proxies: without,
    with_proxies: series,
    growth_ms: series.overhead_ms.median - without.overhead_ms.median,
  };
}

async function measureSeries(playground: Playground, options: SeriesOptions, kind: string): Promise<Series> {
  const runs = await inTurn(runNumbers(options.runs), (number) =>
    measureSwitchover(playground, options, `${number}${kind}`),
  );
  return seriesOf(runs, options);
}
