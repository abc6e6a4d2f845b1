/** Calculates the results of one switchover, and summarises several switchovers. Pure functions. */
import { longestGap, longestWait, lostAndDoubt, slowestRate, spread, type Spread } from './measure.js';
import type { Target } from '../load/records.js';
import { clientsOf, type SwitchResult } from '../switchover/switch.js';

/**
 * The figures of one run (one switchover). Times are in milliseconds. The help text in main.ts explains the figures.
 */
export interface RunFigures {
  readonly stall: number;
  readonly maxWait: number;
  /** How long the cluster manager took to move the primary. NaN if unknown. */
  readonly manager: number;
  /** The delay that pgcm, PgBouncer and the clients added: `stall` (the time without writes) minus `manager`. */
  readonly overhead: number;
  readonly errors: number;
  readonly lost: number;
  readonly doubt: number;
  /** The throughput of the slowest client before the switchover, in acknowledged statements per second. */
  readonly rate: number;
}

/** The figures of several runs, as they appear in the report. */
export interface Figures {
  readonly runs: number;
  readonly stall_ms: Spread;
  readonly max_wait_ms: Spread;
  readonly manager_ms: Spread;
  readonly overhead_ms: Spread;
  /**
   * The number of runs in which `RunFigures.manager` could not be measured. manager_ms and overhead_ms do not include
   * these runs.
   */
  readonly manager_unknown: number;
  readonly errors: number;
  readonly lost: number;
  readonly doubt: number;
}

export type Match = (target: Pick<Target, 'name'>) => boolean;

export const isNode: Match = ({ name }) => name.startsWith('pg');
export const isApp: Match = (target) => !isNode(target);
export const everyTarget: Match = () => true;

/** Calculates the figures of one run. A client is counted only if `match` returns true for its PgBouncer. */
export function figuresOf(result: SwitchResult, match: Match): RunFigures {
  const { window, command, moveIssued, writable } = result;
  const clients = clientsOf(result.targets, match);
  const acks = result.acks.filter(({ client }) => clients.includes(client));
  const failures = result.failures.filter(({ client }) => clients.includes(client));
  const { lost, doubt } = lostAndDoubt(acks, failures, result.present);
  const gap = longestGap(acks, window);
  const stall = gap.to - gap.from;
  const manager = moveIssued === undefined || writable === undefined ? Number.NaN : writable - moveIssued;
  return {
    stall,
    maxWait: longestWait(acks),
    manager,
    overhead: stall - manager,
    errors: failures.length,
    lost: lost.length,
    doubt: doubt.length,
    rate: slowestRate(acks, clients, { from: window.from, to: command.started }),
  };
}

export function describeRun({ stall, maxWait, manager, overhead, errors, lost, doubt }: RunFigures): string {
  const ms = (value: number): string => (Number.isNaN(value) ? 'unknown' : `${Math.round(value)} ms`);
  return (
    `no writes for ${ms(stall)} (cluster manager ${ms(manager)}, overhead ${ms(overhead)}); ` +
    `slowest write ${ms(maxWait)}; ${errors} errors, ${lost} lost writes, ${doubt} writes in doubt`
  );
}

export function summarise(figures: readonly RunFigures[]): Figures {
  const total = (of: (run: RunFigures) => number): number => figures.reduce((sum, run) => sum + of(run), 0);
  const known = figures.filter(({ manager }) => !Number.isNaN(manager));
  const timed = known.length > 0 ? known : figures;
  return {
    runs: figures.length,
    stall_ms: spread(figures.map(({ stall }) => stall)),
    max_wait_ms: spread(figures.map(({ maxWait }) => maxWait)),
    manager_ms: spread(timed.map(({ manager }) => manager)),
    overhead_ms: spread(timed.map(({ overhead }) => overhead)),
    manager_unknown: figures.length - known.length,
    errors: total(({ errors }) => errors),
    lost: total(({ lost }) => lost),
    doubt: total(({ doubt }) => doubt),
  };
}

/** Lists each distinct failure once, with its count and the host of the PgBouncer. */
export function distinctFailures({
  failures,
  targets,
}: Pick<SwitchResult, 'failures' | 'targets'>): string[] {
  const names = targets.flatMap(({ name, clients }) => Array.from({ length: clients }, () => name));
  const counts = new Map<string, number>();
  for (const { client, during, message } of failures) {
    const text = `${names[client] ?? ''}: ${during}: ${message}`;
    counts.set(text, (counts.get(text) ?? 0) + 1);
  }
  return [...counts].map(([text, count]) => `${count} x ${text}`);
}
