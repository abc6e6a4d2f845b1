/** Calculates the benchmark results for one cluster manager from what the clients recorded. Pure functions. */
import {
  longestGap,
  longestWait,
  lostAndDoubt,
  mostPerClient,
  slowestRate,
  spread,
  type Spread,
} from '../common/measure.js';
import { clientsOf } from '../switchover/switch.js';
import type { Observation } from './observe.js';

/** The figures of one run. Times are in milliseconds. */
export interface PeerRun {
  readonly stall: number;
  readonly maxWait: number;
  readonly errors: number;
  readonly errorsPerClient: number;
  readonly lost: number;
  readonly doubt: number;
  /** The slowest client's throughput before the switchover or power loss, in acknowledged statements per second. */
  readonly rate: number;
}

/** The figures of several runs, as they appear in the report. */
export interface PeerFigures {
  readonly runs: number;
  readonly stall_ms: Spread;
  readonly max_wait_ms: Spread;
  /** Errors per run. */
  readonly errors: Spread;
  readonly errors_per_client_max: number;
  /** Acknowledged writes that are missing on the new primary, summed over all runs. */
  readonly lost: number;
  readonly doubt: number;
}

export function peerRun({ window, eventTime, targets, acks, failures, present }: Observation): PeerRun {
  const gap = longestGap(acks, window);
  const { lost, doubt } = lostAndDoubt(acks, failures, present);
  const clients = clientsOf(targets, () => true);
  return {
    stall: gap.to - gap.from,
    maxWait: longestWait(acks),
    errors: failures.length,
    errorsPerClient: mostPerClient(failures),
    lost: lost.length,
    doubt: doubt.length,
    rate: slowestRate(acks, clients, { from: window.from, to: eventTime }),
  };
}

export function summarisePeer(runs: readonly PeerRun[]): PeerFigures {
  const total = (of: (run: PeerRun) => number): number => runs.reduce((sum, run) => sum + of(run), 0);
  return {
    runs: runs.length,
    stall_ms: spread(runs.map(({ stall }) => stall)),
    max_wait_ms: spread(runs.map(({ maxWait }) => maxWait)),
    errors: spread(runs.map(({ errors }) => errors)),
    errors_per_client_max: Math.max(0, ...runs.map(({ errorsPerClient }) => errorsPerClient)),
    lost: total(({ lost }) => lost),
    doubt: total(({ doubt }) => doubt),
  };
}

export function describeRun({ stall, maxWait, errors, errorsPerClient, lost, doubt }: PeerRun): string {
  const ms = (value: number): string => `${Math.round(value)} ms`;
  return (
    `no writes for ${ms(stall)}; slowest write ${ms(maxWait)}; ${errors} errors, at most ${errorsPerClient} for one client; ` +
    `${lost} lost writes, ${doubt} writes in doubt`
  );
}
