/** Calculates the results of `bench pooler`. Pure functions. */
import { spread, type Spread } from '../common/measure.js';

/** The flags of pgbench for each workload. */
export const workloads = {
  'select-only': ['--builtin=select-only'],
  'select-only-prepared': ['--builtin=select-only', '--protocol=prepared'],
  'tpcb-like': ['--builtin=tpcb-like'],
} as const;

export interface PoolerRun {
  readonly workload: string;
  readonly way: 'direct' | 'pooled' | 'session';
  /** The runs of one round follow each other, so they saw a similar machine. */
  readonly round: number;
  readonly tps: number;
  /** PgBouncer's CPU time for one transaction, in microseconds. */
  readonly cpu: number;
  readonly relayCpu: number;
  /** That of all services on the primary's host. */
  readonly primaryCpu: number;
}

export interface PoolerFigures extends Pick<PoolerRun, 'workload' | 'way'> {
  readonly tps: Spread;
  /** The throughput, compared with the direct run of the same round. */
  readonly percent_of_direct: Spread;
  readonly pgbouncer_cpu_us: Spread;
  readonly relay_cpu_us: Spread;
  readonly primary_cpu_us: Spread;
}

/** One way of this checkout, as a multiple of the other build's endpoints. */
export interface BuildRatios extends Pick<PoolerRun, 'workload' | 'way'> {
  readonly tps_to_pooled: number;
  readonly primary_cpu_to_session: number;
}

/** One entry for each workload and way that was measured. */
export function poolerFigures(runs: readonly PoolerRun[]): PoolerFigures[] {
  return [...new Set(runs.map(({ workload }) => workload))].flatMap((workload) => {
    const of = (way: PoolerRun['way']): readonly PoolerRun[] =>
      runs.filter((run) => run.workload === workload && run.way === way);
    const direct = (round: number): number =>
      of('direct').find((run) => run.round === round)?.tps ?? Number.NaN;
    const ways = (['direct', 'session', 'pooled'] as const).filter((way) => of(way).length > 0);
    return ways.map((way) => ({
      workload,
      way,
      tps: spread(of(way).map(({ tps }) => tps)),
      percent_of_direct: spread(of(way).map(({ tps, round }) => (100 * tps) / direct(round))),
      pgbouncer_cpu_us: spread(of(way).map(({ cpu }) => cpu)),
      relay_cpu_us: spread(of(way).map(({ relayCpu }) => relayCpu)),
      primary_cpu_us: spread(of(way).map(({ primaryCpu }) => primaryCpu)),
    }));
  });
}

/** The builds run minutes apart, so each figure is first divided by that of its own build's direct connection. */
export function compareBuilds(own: readonly PoolerFigures[], other: readonly PoolerFigures[]): BuildRatios[] {
  return own
    .filter(({ way }) => way !== 'direct')
    .map(({ workload, way }) => {
      const of = (build: readonly PoolerFigures[], wanted: PoolerRun['way']): PoolerFigures | undefined =>
        build.find((one) => one.workload === workload && one.way === wanted);
      const tps: typeof cpu = (build, wanted) => of(build, wanted)?.percent_of_direct.median ?? Number.NaN;
      const cpu = (build: readonly PoolerFigures[], wanted: PoolerRun['way']): number =>
        Number(of(build, wanted)?.primary_cpu_us.median) / Number(of(build, 'direct')?.primary_cpu_us.median);
      return {
        ...{ workload, way },
        tps_to_pooled: Number((tps(own, way) / tps(other, 'pooled')).toFixed(2)),
        primary_cpu_to_session: Number((cpu(own, way) / cpu(other, 'session')).toFixed(2)),
      };
    });
}

/**
 * Reads pgbench's summary, and its progress for each second. The rate leaves the first second out: the relay ends a
 * login with the client's first statement, so pgbench cannot subtract that time.
 */
export function readPgbench(output: string): { readonly transactions: number; readonly tps: number } {
  const transactions = Number(/^number of transactions actually processed: (\d+)/m.exec(output)?.[1]);
  const rates = [...output.matchAll(/^progress: [\d.]+ s, ([\d.]+) tps/gm)]
    .slice(1)
    .map(([, rate]) => Number(rate));
  const tps = rates.reduce((sum, rate) => sum + rate, 0) / rates.length;
  if (transactions > 0 && tps > 0) return { transactions, tps };
  throw new Error(`pgbench reported no transactions:\n${output}`);
}
