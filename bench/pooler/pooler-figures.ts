/** Calculates the results of `bench pooler`. Pure functions. */
import { spread, type Spread } from '../common/measure.js';

export interface PoolerRun {
  readonly workload: string;
  readonly way: 'direct' | 'pooled' | 'no-reset' | 'session';
  /** The runs of one round follow each other, so they saw a similar machine. */
  readonly round: number;
  readonly tps: number;
  /** PgBouncer's CPU time for one transaction, in microseconds. */
  readonly cpu: number;
  /** That of all services on the primary's host. */
  readonly primaryCpu: number;
}

export interface PoolerFigures extends Pick<PoolerRun, 'workload' | 'way'> {
  readonly tps: Spread;
  /** The throughput, compared with the direct run of the same round. */
  readonly percent_of_direct: Spread;
  readonly pgbouncer_cpu_us: Spread;
  readonly primary_cpu_us: Spread;
}

/** One entry for each workload and way that was measured. */
export function poolerFigures(runs: readonly PoolerRun[]): PoolerFigures[] {
  return [...new Set(runs.map(({ workload }) => workload))].flatMap((workload) => {
    const of = (way: PoolerRun['way']): readonly PoolerRun[] =>
      runs.filter((run) => run.workload === workload && run.way === way);
    const direct = (round: number): number =>
      of('direct').find((run) => run.round === round)?.tps ?? Number.NaN;
    const ways = (['direct', 'pooled', 'no-reset', 'session'] as const).filter((way) => of(way).length > 0);
    return ways.map((way) => ({
      workload,
      way,
      tps: spread(of(way).map(({ tps }) => tps)),
      percent_of_direct: spread(of(way).map(({ tps, round }) => (100 * tps) / direct(round))),
      pgbouncer_cpu_us: spread(of(way).map(({ cpu }) => cpu)),
      primary_cpu_us: spread(of(way).map(({ primaryCpu }) => primaryCpu)),
    }));
  });
}

/** Reads the summary that pgbench prints at its end. */
export function readPgbench(output: string): { readonly transactions: number; readonly tps: number } {
  const transactions = Number(/^number of transactions actually processed: (\d+)/m.exec(output)?.[1]);
  const tps = Number(/^tps = ([\d.]+)/m.exec(output)?.[1]);
  if (transactions > 0 && tps > 0) return { transactions, tps };
  throw new Error(`pgbench reported no transactions:\n${output}`);
}
