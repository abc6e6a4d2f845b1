/** `bench switchover --busy`: switchovers of a native cluster while pgbench runs at full speed. */
import type { Playground } from '../../playground/client.js';
import { native } from '../../playground/clusters/native.js';
import { inTurn, type Benchmark } from '../common/benchmark.js';
import {
  describeBusy,
  promotedAt,
  repairedMembers,
  resumedAt,
  summariseBusy,
  throughputOf,
  timeUnprotected,
  type BusyFigures,
  type BusySummary,
} from './busy-figures.js';
import { machineClock } from '../common/clock.js';
import { configure, rolesOf, waitUntilHealthy } from '../cluster/cluster.js';
import { daemonLines } from '../cluster/daemon-logs.js';
import { watchEntitlement, type Entitled } from '../cluster/entitlement-watch.js';
import { FullSpeed } from '../load/full-speed.js';
import { longestWait } from '../common/measure.js';
import { initialise } from '../load/pgbench.js';
import { UsageError } from '../cli/program.js';
import type { SwitchResult } from './switch.js';
import {
  measureSwitchover,
  seriesOf,
  type Run,
  type Series,
  type SwitchoverOptions,
} from './switchover-run.js';

export interface BusyReport extends Series, BusySummary {
  readonly bench: 'switchover';
  readonly scale: number;
}

type BusyRun = Run & { readonly busy: BusyFigures };

/** Many buffers can be dirty, and autovacuum nearly always has work. It writes while the clients are paused. */
const settings = {
  shared_buffers: '1GB',
  max_wal_size: '4GB',
  autovacuum_naptime: '1s',
  autovacuum_vacuum_scale_factor: '0.001',
};
/** The throughput before the switchover leaves out this time, in which the clients still warm up. */
const warmUpMs = 1_000;

export function busyBenchmark(options: SwitchoverOptions, scale: number): Benchmark<BusyRun, BusyReport> {
  return {
    async measure(playground, { numbers }) {
      await prepare(playground, options, scale);
      return inTurn(numbers, (number) => measure(playground, options, number));
    },
    report: (runs) => ({
      bench: 'switchover',
      scale,
      ...seriesOf(runs, options),
      ...summariseBusy(runs.map(({ busy }) => busy)),
    }),
  };
}

async function prepare(
  playground: Playground,
  { print, signal }: SwitchoverOptions,
  scale: number,
): Promise<void> {
  if (playground.cluster !== native) throw new UsageError('--busy needs a native cluster (see --help)');
  await waitUntilHealthy(playground, signal);
  await configure(playground, settings);
  await waitUntilHealthy(playground, signal);
  print(`pgbench: creating tables of scale ${scale}, unless they exist`);
  await initialise(playground, (await rolesOf(playground)).primary, { scale });
  await waitUntilHealthy(playground, signal);
}

async function measure(playground: Playground, options: SwitchoverOptions, number: number): Promise<BusyRun> {
  const watch = await watchEntitlement(playground);
  try {
    let load: FullSpeed | undefined;
    const extraLoad = async (): Promise<FullSpeed> =>
      (load = await FullSpeed.start(playground, options.signal));
    // This returns only when all members stream again, so every repair is in the logs by then.
    const run = await measureSwitchover(playground, options, String(number), { extraLoad });
    if (load === undefined) throw new Error('pgbench was not started');
    return { ...run, busy: await evaluate(playground, options, run.result, load, watch.versions) };
  } finally {
    watch.stop();
  }
}

async function evaluate(
  playground: Playground,
  { afterMs, print }: SwitchoverOptions,
  { before, command, window, writable }: SwitchResult,
  load: FullSpeed,
  versions: readonly Entitled[],
): Promise<BusyFigures> {
  const ended = machineClock();
  const { transactions, errors } = await load.results();
  const promoted = promotedAt(versions, before.sync.name, writable);
  const calm = { from: window.from + warmUpMs, to: command.started };
  const figures: BusyFigures = {
    repaired: repairedMembers(await daemonLines(playground, { started: command.started, ended })),
    unprotected: timeUnprotected(versions, before.sync.name, { from: promoted, to: ended }),
    throughput: throughputOf(transactions, calm, resumedAt(transactions, promoted), afterMs / 1_000),
    pgbench: { errors: errors.length, maxWait: longestWait(transactions) },
  };
  for (const line of [...describeBusy(figures), ...errors]) print(`  ${line}`);
  return figures;
}
