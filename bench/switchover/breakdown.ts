/**
 * Splits the clients' wait during a switchover into phases, based on the logs of `pgcm failover` and of the daemons.
 * The functions in this file have no side effects.
 */
import { onMachineClock } from '../common/clock.js';
import type { DaemonLine } from '../cluster/daemon-logs.js';
import { stepOf } from '../cluster/failover-command.js';
import { longestGap, spread, type Spread } from '../common/measure.js';
import type { SwitchResult } from './switch.js';

/** An event. `at` is its time on machineClock(). */
export interface Moment {
  readonly at: number;
  readonly what: string;
}

/**
 * The timestamps of the key events of a switchover, in their usual order. A milestone is missing if nothing recorded
 * the event.
 */
export interface Milestones {
  readonly started: number;
  /** The last acknowledged write before the stall. The stall is the longest time without an acknowledged write. */
  readonly stalled: number;
  /** `pgcm failover` finished its `pause` step. */
  readonly paused?: number;
  /** The cluster manager was asked to move the primary. */
  readonly moveIssued?: number;
  /** The new primary accepted its first write. A test client (the prober) checks this every few milliseconds. */
  readonly writable?: number;
  /** The address of the new primary was written to etcd. */
  readonly published?: number;
  /** The slowest proxy pointed its PgBouncer to the new primary. */
  readonly applied?: number;
  /** `pgcm failover` began to resume the clients. */
  readonly released?: number;
  /** The first PgBouncer resumed. */
  readonly resumed?: number;
  /** The last PgBouncer resumed. */
  readonly allResumed?: number;
  /** The first acknowledged write after the stall. */
  readonly written: number;
}

/** The report shows the time from each milestone in this list to the next one. */
const milestoneOrder = [
  'started',
  'stalled',
  'paused',
  'moveIssued',
  'writable',
  'published',
  'released',
  'resumed',
  'written',
] as const satisfies readonly (keyof Milestones)[];

export function milestonesOf(result: SwitchResult): Milestones {
  const { command, daemons, before, window, acks } = result;
  const stall = longestGap(acks, window);
  const target = before.sync.address;
  const steps = command.lines.map((line) => ({
    at: onMachineClock(line.ts),
    event: line.event,
    step: stepOf(line),
  }));
  const inStall = ({ at }: Moment | DaemonLine): boolean => at > stall.from - 50 && at < stall.to + 2_000;
  const of = (event: string): DaemonLine[] => daemons.filter((line) => line.event === event && inStall(line));
  const led = (line: DaemonLine): boolean => [line.fields['host'], line.fields['addr']].includes(target);
  const resumed = of('pgbouncer.resumed').filter(({ fields }) => fields['outcome'] !== 'was-not-paused');
  return defined({
    started: command.started,
    stalled: stall.from,
    paused: steps.find(({ event, step }) => event === 'step.end' && step === 'pause')?.at,
    moveIssued: result.moveIssued,
    writable: result.writable,
    published: of('etcd.update').find(led)?.at,
    applied: of('route.applied').filter(led).at(-1)?.at,
    released: steps.find(({ event, step }) => event.endsWith('.start') && step === 'release')?.at,
    resumed: resumed[0]?.at,
    allResumed: resumed.at(-1)?.at,
    written: stall.to,
  });
}

function defined<T extends object>(value: { [K in keyof T]: T[K] | undefined }): T {
  return Object.fromEntries(Object.entries(value).filter(([, at]) => at !== undefined)) as T;
}

/**
 * Returns the time from each milestone to the next one in milestoneOrder. Missing milestones are skipped. A time is
 * negative if the two events happened in the opposite order.
 */
export function intervals(milestones: Milestones): Map<string, number> {
  const known = milestoneOrder.filter((name) => milestones[name] !== undefined);
  return new Map(
    known.slice(1).map((name, index) => {
      const previous = known[index] ?? name;
      return [`${previous}_to_${name}`, (milestones[name] ?? 0) - (milestones[previous] ?? 0)];
    }),
  );
}

/** Lists the milestones and all log lines in time order. The list ends shortly after clients can write again. */
export function events(result: SwitchResult): string[] {
  const milestones = milestonesOf(result);
  const seen: Moment[] = [
    ...Object.entries(milestones).map(([name, at]) => ({ at: at as number, what: `== ${name}` })),
    ...result.command.lines.map(({ ts, event, fields }) => ({
      at: onMachineClock(ts),
      what: `failover: ${event} ${details(fields)}`,
    })),
    ...result.daemons.map(({ at, host, daemon, event, fields }) => ({
      at,
      what: `${host} ${daemon}: ${event} ${details(fields)}`,
    })),
  ];
  return seen
    .filter(({ at }) => at <= milestones.written + 200)
    .sort((a, b) => a.at - b.at)
    .map(({ at, what }) => `${(at - milestones.stalled).toFixed(0).padStart(8)} ms  ${what.trimEnd()}`);
}

const common = new Set(['ts', 'level', 'event', 'msg', 'id']);
const longestDetail = 140;

/** The fields of a log line, as text. Omits the fields that are listed in `common`, and truncates a long result. */
export function details(fields: Readonly<Record<string, unknown>>): string {
  const own = Object.entries(fields).filter(([name]) => !common.has(name));
  const text = own.map(
    ([name, value]) => `${name}=${typeof value === 'string' ? value : JSON.stringify(value)}`,
  );
  return text.join(' ').slice(0, longestDetail);
}

/** The shortest, median and longest time of each interval over all runs. */
export function summariseIntervals(runs: readonly Milestones[]): Record<string, Spread> {
  const all = runs.map(intervals);
  const names = new Set(all.flatMap((one) => [...one.keys()]));
  return Object.fromEntries(
    [...names].map((name) => [`${snake(name)}_ms`, spread(all.flatMap((one) => one.get(name) ?? []))]),
  );
}

function snake(name: string): string {
  return name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
}
