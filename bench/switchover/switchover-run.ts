/** One run of `bench switchover`, of any kind: measures a switchover, prints the result, and lets the cluster recover. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Playground } from '../../playground/client.js';
import { messageOf } from '../../playground/errors.js';
import { milestonesOf, events, summariseIntervals, type Milestones } from './breakdown.js';
import { repairCluster, waitUntilHealthy } from '../cluster/cluster.js';
import {
  distinctFailures,
  everyTarget,
  figuresOf,
  describeRun,
  summarise,
  type Figures,
  type RunFigures,
} from '../common/figures.js';
import { spread, type Spread } from '../common/measure.js';
import { flushOf } from '../cluster/patience.js';
import { switchUnderLoad, type SwitchOptions, type SwitchResult } from './switch.js';
import { rateWarnings, type Workload } from '../load/under-load.js';
import { describeWaits, summariseWaits, waitsOf, type Waits } from '../common/waits.js';
import { waitUntilProtected } from '../cluster/replication.js';

export interface SwitchoverOptions {
  /** The number of clients. They are spread over the PgBouncers of all Postgres nodes and application hosts. */
  readonly clients: number;
  /** How many more clients are connected, and rest. */
  readonly idle?: number;
  readonly workload: Workload;
  /** How long the clients write before `pgcm failover` starts, and after it exits. */
  readonly leadMs: number;
  readonly afterMs: number;
  readonly breakdown: boolean;
  readonly print: (line: string) => void;
  readonly signal: AbortSignal;
}

/** The results of several runs of the same kind. */
export interface Series extends Figures, Waits<Spread> {
  readonly command_ms: Spread;
  /** With `--breakdown`: how long each phase of a switchover took. */
  readonly breakdown?: Readonly<Record<string, Spread>>;
}

export interface Run {
  readonly result: SwitchResult;
  readonly figures: RunFigures;
  readonly waits: Waits;
  readonly milestones: Milestones;
}

type Variation = Partial<Pick<SwitchOptions, 'leadMs' | 'afterMs' | 'flags' | 'extraLoad' | 'beforeCommand'>>;

/** The exit status of `pgcm failover` when a check refuses the switchover. */
const refused = 3;
const maxAttempts = 3;
const retryMs = 5_000;
/**
 * How long to wait until the cluster is healthy again. `pgcm failover` exits as soon as the old primary streams as a
 * standby, but Pacemaker takes a few more seconds to notice.
 */
const rejoinMs = 20_000;

export function seriesOf(runs: readonly Run[], { breakdown }: SwitchoverOptions): Series {
  const figures = {
    ...summarise(runs.map((run) => run.figures)),
    ...summariseWaits(runs),
    command_ms: spread(runs.map(({ result: { command } }) => command.ended - command.started)),
  };
  if (!breakdown) return figures;
  return { ...figures, breakdown: summariseIntervals(runs.map(({ milestones }) => milestones)) };
}

/** Measures one switchover. Then waits until the cluster is healthy again, and repairs it if necessary. */
export async function measureSwitchover(
  playground: Playground,
  options: SwitchoverOptions,
  title: string,
  how: Variation = {},
): Promise<Run> {
  const { workload, breakdown, print, signal } = options;
  const result = await switchWithRetries(playground, options, how);
  const figures = figuresOf(result, everyTarget);
  print(`run ${title}: ${result.before.primary.name} -> ${result.before.sync.name}: ${describeRun(figures)}`);
  const waits = waitsOf(result, result.command.started);
  print(`  ${describeWaits(waits)}`);
  for (const line of [
    ...distinctFailures(result),
    ...accuracyWarnings(result, figures, flushOf(playground), workload),
  ])
    print(`  ${line}`);
  if (breakdown) for (const line of events(result)) print(line);
  await waitUntilHealthy(playground, signal, rejoinMs).catch(async (error: unknown) => {
    signal.throwIfAborted();
    print(`  the cluster did not recover by itself, so the benchmark repairs it: ${messageOf(error)}`);
    await repairCluster(playground, signal);
  });
  return { result, figures, waits, milestones: milestonesOf(result) };
}

/** Retries if `pgcm failover` refuses the switchover. This is safe, because a refusal leaves the cluster unchanged. */
async function switchWithRetries(
  playground: Playground,
  { clients, idle = 0, workload, leadMs, afterMs, print, signal }: SwitchoverOptions,
  how: Variation,
): Promise<SwitchResult> {
  for (let tries = 1; ; tries++) {
    const result = await switchUnderLoad(playground, {
      spread: [{ clients, idle }],
      workload,
      beforeStop: () => waitUntilProtected(playground, { print, signal }),
      format: 'json',
      leadMs,
      afterMs,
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
  flushMs: number,
  workload: Workload,
): string[] {
  return [
    ...rateWarnings(rate, flushMs, workload),
    ...(longestProbeGap > 50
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
