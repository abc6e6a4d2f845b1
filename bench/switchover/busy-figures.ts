/** Calculates what a switchover does to a busy database. Pure functions. Times are in ms. */
import type { DaemonLine } from '../cluster/daemon-logs.js';
import type { Entitled } from '../cluster/entitlement-watch.js';
import type { Transaction } from '../load/full-speed.js';
import { histogram, spread, type Spread, type Window } from '../common/measure.js';

export interface Throughput {
  /** Transactions per second before the switchover. */
  readonly before: number;
  /** The transactions in each second after the pause, in percent of `before`. */
  readonly percent: readonly number[];
}

export interface BusyFigures {
  /** The members that needed pg_rewind or a copy. */
  readonly repaired: readonly string[];
  /** The time without a promotable standby. */
  readonly unprotected: number;
  readonly throughput: Throughput;
  readonly pgbench: { readonly errors: number; readonly maxWait: number };
}

export interface BusySummary {
  readonly repairs: number;
  readonly unprotected_ms: Spread;
  readonly tps_before: Spread;
  /** One entry for each second after the pause. */
  readonly throughput_percent: readonly Spread[];
  readonly pgbench: { readonly errors: number; readonly max_wait_ms: Spread };
}

/** The benchmark may learn of the promotion this much later than the clients. */
const lateMs = 100;

/** A repair logs several lines, and a failed rewind is followed by a copy. So each member counts once. */
export function repairedMembers(lines: readonly Pick<DaemonLine, 'event' | 'host'>[]): string[] {
  const repairs = lines.filter(({ event }) => event === 'native.repaired' || event === 'native.copy');
  return [...new Set(repairs.map(({ host }) => host))];
}

/**
 * The earlier of two moments: the target acknowledged the prober's write, or the record named it as the primary.
 * @throws if the record never named it
 */
export function promotedAt(
  versions: readonly Entitled[],
  target: string,
  writable: number | undefined,
): number {
  const named = versions.find(({ primary }) => primary === target);
  if (named === undefined) throw new Error(`the entitlement record never named ${target} as the primary`);
  return Math.min(named.at, writable ?? named.at);
}

/**
 * How long, within the window, the record listed no standby of `target`. If a standby is listed and then removed
 * again, for example for a repair, the second period counts too.
 */
export function timeUnprotected(versions: readonly Entitled[], target: string, { from, to }: Window): number {
  const inside = (at: number): number => Math.min(to, Math.max(from, at));
  const covered = versions.map(({ at, primary, standbys }, index) =>
    primary === target && standbys.length > 0 ? inside(versions[index + 1]?.at ?? to) - inside(at) : 0,
  );
  return covered.reduce((left, ms) => left - ms, to - from);
}

/**
 * The end of the clients' pause. The pause is the longest gap around the promotion: a gap at another time, such as
 * during a checkpoint, may be longer. If no transaction ended afterwards, the result is `promoted`.
 */
export function resumedAt(transactions: readonly Transaction[], promoted: number): number {
  const times = transactions.map(({ done }) => done).sort((a, b) => a - b);
  const [pause] = times
    .map((to, index) => ({ from: times[index - 1] ?? to, to }))
    .filter(({ from, to }) => from <= promoted && to > promoted - lateMs)
    .sort((a, b) => b.to - b.from - (a.to - a.from));
  return pause === undefined || (times.at(-1) ?? 0) <= promoted ? promoted : pause.to;
}

/** @throws if no transaction ended in `before` */
export function throughputOf(
  transactions: readonly Transaction[],
  before: Window,
  resumed: number,
  seconds: number,
): Throughput {
  const times = transactions.map(({ done }) => done);
  const count = times.filter((at) => at >= before.from && at < before.to).length;
  if (count === 0) throw new Error('pgbench completed no transaction before the switchover');
  const rate = (count * 1_000) / (before.to - before.from);
  const after = histogram(
    times.map((at) => at - resumed),
    { from: 0, to: seconds * 1_000 },
    1_000,
  );
  return { before: rate, percent: after.map((done) => (100 * done) / rate) };
}

export function describeBusy({ repaired, unprotected, throughput, pgbench }: BusyFigures): string[] {
  return [
    `repaired: ${repaired.join(', ') || 'nobody'}; no promotable standby for ${Math.round(unprotected)} ms`,
    `pgbench: ${pgbench.errors} errors; slowest transaction ${Math.round(pgbench.maxWait)} ms; ` +
      `${Math.round(throughput.before)} per second before, then ${throughput.percent.map(Math.round).join(', ')} %`,
  ];
}

export function summariseBusy(runs: readonly BusyFigures[]): BusySummary {
  const seconds = runs[0]?.throughput.percent.keys() ?? [];
  return {
    repairs: runs.flatMap(({ repaired }) => repaired).length,
    unprotected_ms: spread(runs.map(({ unprotected }) => unprotected)),
    tps_before: spread(runs.map(({ throughput }) => throughput.before)),
    throughput_percent: [...seconds].map((second) =>
      spread(runs.flatMap(({ throughput }) => throughput.percent[second] ?? [])),
    ),
    pgbench: {
      errors: runs.reduce((sum, { pgbench }) => sum + pgbench.errors, 0),
      max_wait_ms: spread(runs.map(({ pgbench }) => pgbench.maxWait)),
    },
  };
}
