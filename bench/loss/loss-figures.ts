/** Pure functions that calculate and summarise the figures of benchmark runs in which the primary fails. */
import { details } from '../switchover/breakdown.js';
import { summarise, type RunFigures } from '../common/figures.js';
import type { LossResult } from './lose.js';
import {
  longestGap,
  longestWait,
  lostAndDoubt,
  mostPerClient,
  slowestRate,
  spread,
} from '../common/measure.js';
import type { LossReport } from './loss.js';
import { clientsOf } from '../switchover/switch.js';

/**
 * The figures of one run. `manager` is the time that the cluster manager needed: from the failure of the primary until
 * a node accepted writes again.
 */
export interface LossFigures extends RunFigures {
  readonly errorsPerClient: number;
  /** How long fencing took, or undefined if the lost host was not fenced. `manager` includes this time. */
  readonly fencing: number | undefined;
}

export function lossFigures(result: LossResult): LossFigures {
  const { window, faultTime, writable, acks, failures, targets } = result;
  const gap = longestGap(acks, window);
  const stall = gap.to - gap.from;
  const manager = writable - faultTime.from;
  const { lost, doubt } = lostAndDoubt(acks, failures, result.present);
  const clients = clientsOf(targets, () => true);
  return {
    stall,
    maxWait: longestWait(acks),
    manager,
    overhead: stall - manager,
    errors: failures.length,
    errorsPerClient: mostPerClient(failures),
    fencing: result.fencing,
    lost: lost.length,
    doubt: doubt.length,
    rate: slowestRate(acks, clients, { from: window.from, to: faultTime.from }),
  };
}

export function describeRun(figures: LossFigures): string {
  const ms = (value: number): string => `${Math.round(value)} ms`;
  const { stall, maxWait, manager, overhead, errors, errorsPerClient, fencing, lost, doubt } = figures;
  const fenced = fencing === undefined ? '' : `, of which fencing took ${ms(fencing)}`;
  return (
    `no writes for ${ms(stall)} (cluster manager ${ms(manager)}${fenced}; overhead ${ms(overhead)}); ` +
    `slowest write ${ms(maxWait)}; ${errors} errors, at most ${errorsPerClient} for one client; ` +
    `${lost} lost writes, ${doubt} writes in doubt`
  );
}

export function summariseLosses(
  runs: readonly LossFigures[],
): Omit<LossReport, 'bench' | 'fault' | 'clients'> {
  const fencing = runs.flatMap((run) => run.fencing ?? []);
  return {
    ...summarise(runs),
    ...(fencing.length > 0 ? { fencing_ms: spread(fencing) } : {}),
    errors_per_client_max: Math.max(0, ...runs.map(({ errorsPerClient }) => errorsPerClient)),
  };
}

const eventsAfterStallMs = 1_000;

/** The events of one run, sorted by time. Times are relative to the failure. */
export function lossEvents({ faultTime, writable, primary, acks, window, daemons }: LossResult): string[] {
  const gap = longestGap(acks, window);
  const seen = [
    { at: faultTime.from, what: '== failure' },
    { at: gap.from, what: '== last acknowledged write before the stall' },
    { at: writable, what: `== ${primary.name} accepts writes` },
    { at: gap.to, what: '== first acknowledged write after the stall' },
    ...daemons.map(({ at, host, daemon, event, fields }) => ({
      at,
      what: `${host} ${daemon}: ${event} ${details(fields)}`,
    })),
  ];
  return seen
    .filter(({ at }) => at <= gap.to + eventsAfterStallMs)
    .sort((one, other) => one.at - other.at)
    .map(({ at, what }) => `${(at - faultTime.from).toFixed(0).padStart(8)} ms  ${what.trimEnd()}`);
}
