/** `bench switchover --report`: how long the other clients wait if a long transaction runs during a switchover. */
import type { Playground } from '../../playground/client.js';
import { collect, type RunResult } from '../../playground/exec.js';
import { inTurn, type Benchmark } from '../common/benchmark.js';
import { repairCluster } from '../cluster/cluster.js';
import { spread, type Spread } from '../common/measure.js';
import {
  measureSwitchover,
  seriesOf,
  type Run,
  type Series,
  type SwitchoverOptions,
} from './switchover-run.js';

export interface LongReportSeries extends Series {
  readonly bench: 'switchover';
  /** The long transaction. The other fields describe only the other clients. */
  readonly report: { readonly seconds: number; readonly errors: number };
  /** How long `pgcm failover` ran. */
  readonly command_ms: Spread;
}

type ReportRun = Run & { readonly reportErrors: number };

const spareMs = 60_000;

export function longReportBenchmark(
  options: SwitchoverOptions,
  seconds: number,
): Benchmark<ReportRun, LongReportSeries> {
  return {
    async measure(playground, { numbers }) {
      await repairCluster(playground, options.signal);
      return inTurn(numbers, (number) => measure(playground, options, seconds, number));
    },
    report: (runs) => ({
      bench: 'switchover',
      ...seriesOf(runs, options),
      report: { seconds, errors: runs.reduce((sum, { reportErrors }) => sum + reportErrors, 0) },
      command_ms: spread(runs.map(({ result: { command } }) => command.ended - command.started)),
    }),
  };
}

async function measure(
  playground: Playground,
  options: SwitchoverOptions,
  seconds: number,
  number: number,
): Promise<ReportRun> {
  // If the switchover is refused, the next attempt gets a transaction of its own.
  const reports: Promise<RunResult>[] = [];
  const beforeCommand = async (): Promise<void> => {
    await Promise.all(reports);
    reports.push((await beginReport(playground, seconds, options.signal)).ended);
  };
  const run = await measureSwitchover(playground, options, String(number), { beforeCommand });
  const failed = (await Promise.all(reports)).filter(({ status }) => status !== 0);
  for (const { stderr } of failed) options.print(`  the report failed: ${stderr.trim()}`);
  return { ...run, reportErrors: failed.length };
}

/** Resolves as soon as the transaction holds a server connection of PgBouncer. */
async function beginReport(
  playground: Playground,
  seconds: number,
  signal: AbortSignal,
): Promise<{ ended: Promise<RunResult> }> {
  const bouncer = (await playground.hostsWith('proxy')).at(-1);
  if (bouncer === undefined) throw new Error('the playground has no PgBouncer');
  const statements = ['begin read only', "select 'begun'", `select pg_sleep(${seconds})`, 'commit'];
  const child = await playground.spawn('client01', [
    ...['psql', '-XAtq', '-v', 'ON_ERROR_STOP=1', `host=${bouncer.address} port=6432 dbname=app user=app`],
    ...statements.flatMap((statement) => ['-c', statement]),
  ]);
  const ended = collect(child, 'the report', { timeoutMs: seconds * 1_000 + spareMs, signal });
  const begun = new Promise<undefined>((resolve) => child.stdout?.once('data', () => resolve(undefined)));
  const early = await Promise.race([begun, ended]);
  if (early !== undefined) throw new Error(`the report did not begin: ${early.stderr.trim()}`);
  return { ended };
}
