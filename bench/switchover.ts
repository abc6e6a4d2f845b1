/** `bench switchover`: how long clients wait during a planned switchover, and how much of this time is due to pgcm. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Playground } from '../playground/client.js';
import { milestonesOf, events, summariseIntervals, type Milestones } from './breakdown.js';
import { repairCluster, waitUntilHealthy, type Roles } from './cluster.js';
import { messageOf } from '../playground/errors.js';
import {
  distinctFailures,
  everyTarget,
  figuresOf,
  describeRun,
  summarise,
  type Figures,
  type RunFigures,
} from './figures.js';
import type { Spread } from './measure.js';
import { addCounts, initialise, Pgbench, type PgbenchCounts, type PgbenchOptions } from './pgbench.js';
import { withProxies } from './proxies.js';
import { switchUnderLoad, type SwitchOptions, type SwitchResult } from './switch.js';
import { rateWarnings } from './under-load.js';

export interface SwitchoverOptions {
  readonly runs: number;
  /** The number of clients. They are spread over the PgBouncers of all Postgres nodes and application hosts. */
  readonly clients: number;
  readonly breakdown: boolean;
  readonly print: (line: string) => void;
  readonly signal: AbortSignal;
}

/** The results of several runs of the same kind. */
export interface Series extends Figures {
  /** With `--breakdown`: how long each phase of a switchover took. */
  readonly breakdown?: Readonly<Record<string, Spread>>;
}

export type SwitchoverReport = { readonly bench: 'switchover' } & Series;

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

/** The exit status of `pgcm failover` when a check refuses the switchover. */
const refused = 3;
const maxAttempts = 3;
const retryMs = 5_000;
const leadMs = 3_000;
/**
 * How long to wait until the cluster is healthy again. `pgcm failover` exits as soon as the old primary streams as a
 * standby, but Pacemaker takes a few more seconds to notice.
 */
const rejoinMs = 20_000;
/** How long pgbench runs before the switchover, so that a checkpoint has something to write. */
const dirtyingMs = 10_000;

export async function benchSwitchover(
  playground: Playground,
  options: SwitchoverOptions,
): Promise<SwitchoverReport> {
  await repairCluster(playground, options.signal);
  return { bench: 'switchover', ...(await measureSeries(playground, options, '')) };
}

/**
 * Measures switchovers under pgbench load. The runs alternate: one with a CHECKPOINT before the switchover, one
 * without.
 */
export async function benchWithPgbench(
  playground: Playground,
  options: SwitchoverOptions,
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
    this.#runs.push(
      await measure(playground, options, title, { flags: this.flags, leadMs: dirtyingMs, extraLoad }),
    );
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
  options: SwitchoverOptions,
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

interface Run {
  readonly figures: RunFigures;
  readonly milestones: Milestones;
}

async function measureSeries(
  playground: Playground,
  options: SwitchoverOptions,
  kind: string,
): Promise<Series> {
  const runs: Run[] = [];
  for (let number = 1; number <= options.runs; number++) {
    runs.push(await measure(playground, options, `${number}${kind}`, { leadMs }));
  }
  return seriesOf(runs, options);
}

function seriesOf(runs: readonly Run[], { breakdown }: SwitchoverOptions): Series {
  const figures = summarise(runs.map((run) => run.figures));
  if (!breakdown) return figures;
  return { ...figures, breakdown: summariseIntervals(runs.map(({ milestones }) => milestones)) };
}

/** Measures one switchover. Then waits until the cluster is healthy again, and repairs it if necessary. */
async function measure(
  playground: Playground,
  options: SwitchoverOptions,
  title: string,
  how: Pick<SwitchOptions, 'leadMs' | 'flags' | 'extraLoad'>,
): Promise<Run> {
  const { breakdown, print, signal } = options;
  const result = await switchWithRetries(playground, options, how);
  const figures = figuresOf(result, everyTarget);
  print(`run ${title}: ${result.before.primary.name} -> ${result.before.sync.name}: ${describeRun(figures)}`);
  for (const line of [...distinctFailures(result), ...accuracyWarnings(result, figures)]) print(`  ${line}`);
  if (breakdown) for (const line of events(result)) print(line);
  await waitUntilHealthy(playground, signal, rejoinMs).catch(async (error: unknown) => {
    signal.throwIfAborted();
    print(`  the cluster did not recover by itself, so the benchmark repairs it: ${messageOf(error)}`);
    await repairCluster(playground, signal);
  });
  return { figures, milestones: milestonesOf(result) };
}

/** Retries if `pgcm failover` refuses the switchover. This is safe, because a refusal leaves the cluster unchanged. */
async function switchWithRetries(
  playground: Playground,
  { clients, print, signal }: SwitchoverOptions,
  how: Pick<SwitchOptions, 'leadMs' | 'flags' | 'extraLoad'>,
): Promise<SwitchResult> {
  for (let tries = 1; ; tries++) {
    const result = await switchUnderLoad(playground, {
      spread: [{ clients }],
      format: 'json',
      signal,
      ...how,
    });
    if (result.command.status !== refused || tries === maxAttempts) {
      requireMove(result);
      return result;
    }
    const reason = String(result.command.lines.at(-1)?.fields['msg']);
    print(`  pgcm failover refused the switchover and changed nothing: ${reason}`);
    await delay(retryMs, undefined, { signal });
  }
}

/**
 * Reasons why the results of this run may be inaccurate. manager_ms is the time that the cluster manager took to move
 * the primary.
 */
function accuracyWarnings(
  { longestProbeGap, moveIssued, writable }: SwitchResult,
  { rate }: RunFigures,
): string[] {
  return [
    ...rateWarnings(rate),
    ...(longestProbeGap > 10
      ? [
          `manager_ms may be up to ${longestProbeGap.toFixed(0)} ms too high, because the benchmark once went that long without probing the new primary`,
        ]
      : []),
    ...(moveIssued === undefined
      ? ['manager_ms is unknown: no log shows when Pacemaker or Patroni was asked to move the primary']
      : []),
    ...(writable === undefined
      ? ['manager_ms is unknown: the benchmark did not see when the new primary accepted its first write']
      : []),
  ];
}

/** @throws if the primary was not moved as planned. The message includes the last lines of the command's log. */
function requireMove({ command, before, primaries }: SwitchResult): void {
  if (command.status === 0 && primaries.length === 1 && primaries[0] === before.sync.name) return;
  const end = command.lines.slice(-8).map(({ text }) => `    ${text}`);
  const found = primaries.length === 0 ? 'none' : primaries.join(', ');
  throw new Error(
    [
      `pgcm failover on ${command.node} exited with status ${command.status}.`,
      `${before.sync.name} should be the only node that accepts writes. Nodes that accept writes: ${found}.`,
      'The last lines of the log are:',
      ...end,
    ].join('\n'),
  );
}
