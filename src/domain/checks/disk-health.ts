import { formatSpan } from '../spans.js';
import type { Milliseconds } from '../time.js';

/*
 * Each member times a synced write on each of its file systems. A move helps only if another member is better, so every
 * rule here compares the best recent time of one member with the worst recent time of another.
 */

export const diskUses = ['data', 'wal', 'tablespace', 'state', 'etcd'] as const;
export const diskFaults = ['hangs', 'fails'] as const;

/** A file system that a member needs. */
export interface Volume {
  /** A folder on it. */
  readonly path: string;
  readonly holds: readonly ((typeof diskUses)[number] | 'unknown')[];
}

/** How long synced writes take. The values are coarse, because each change is a write to etcd. 0 means quick. */
export interface WritePace {
  /** What every recent write has taken at least. */
  readonly usual: Milliseconds;
  /** The slowest recent write. */
  readonly peak: Milliseconds;
}

export interface DiskHealth extends Volume, WritePace {
  readonly fault?: (typeof diskFaults)[number] | 'unknown' | undefined;
}

/** `untried` says nothing about the disk. For example, the folder does not exist yet. */
export type WriteOutcome = Milliseconds | 'failed' | 'untried';

/** A call to a disk cannot be interrupted, so these methods return only when the disk does. They block nothing else. */
export interface DiskProbe {
  volumes(): Promise<readonly Volume[]>;
  write(path: string): Promise<WriteOutcome>;
  close(): void;
}

/** The most disks in a report. */
export const MOST_DISKS = 4;

/** Disks that are faster than this count as equal. */
const QUICK: Milliseconds = 25;

/** "Clearly better" means this many times as fast. */
export const CLEARLY = 4;

export const SLOW_WRITE: Milliseconds = CLEARLY * QUICK;

/** A failover aborts transactions. That is worth it only if the primary is this slow. */
const TOO_SLOW_TO_SERVE: Milliseconds = 1_000;

export const QUICK_PACE: WritePace = { usual: 0, peak: 0 };

/** Whether this write was much slower than usual. */
export const standsOut = (took: Milliseconds, { usual }: WritePace): boolean =>
  took >= Math.max(QUICK, 2 * usual);

/** A value changes only if it is off by a factor of two. */
function steadied(
  before: Milliseconds,
  low: Milliseconds,
  high: Milliseconds,
  least: Milliseconds,
): Milliseconds {
  if (low < Math.max(least, 2 * before) && high >= before / 2) return before;
  return low < least ? 0 : Number(low.toPrecision(2));
}

/**
 * @param recent the times of the recent writes
 * @param isLongEnough whether they cover more time than a spike does
 * @param waiting how long the current write has taken so far
 */
export function nextPace(
  before: WritePace,
  recent: readonly Milliseconds[],
  isLongEnough: boolean,
  waiting: Milliseconds,
): WritePace {
  const sorted = recent.toSorted((one, other) => one - other);
  const [best = 0, median = 0] = [sorted[0], sorted[Math.floor((sorted.length - 1) / 2)]];
  const worst = Math.max(waiting, ...recent);
  return {
    usual: isLongEnough ? steadied(before.usual, best, median, QUICK) : before.usual,
    peak: steadied(before.peak, worst, worst, SLOW_WRITE),
  };
}

/** The disks that are not quick, the worst first. */
export function notable(disks: readonly DiskHealth[]): readonly DiskHealth[] {
  const weight = ({ fault, usual, peak }: DiskHealth): number =>
    fault === undefined ? Math.max(usual, peak) : Number.MAX_SAFE_INTEGER;
  return disks.filter((disk) => weight(disk) > 0).sort((one, other) => weight(other) - weight(one));
}

const servesClients = ({ holds }: Volume): boolean => holds.some((use) => use !== 'state' && use !== 'etcd');

/** Whether a primary with this disk cannot do its work. */
export const cripples = (disk: DiskHealth): boolean =>
  servesClients(disk) && (disk.fault !== undefined || disk.usual >= TOO_SLOW_TO_SERVE);

const worstOf = (disks: readonly DiskHealth[]): Milliseconds =>
  Math.max(QUICK, ...disks.flatMap(({ usual, peak }) => [usual, peak]));

/**
 * Whether a member with the disks `other` would be a clearly better primary than the one with the disk `own`.
 * @param waited how long a write to `own` has taken, if that disk hangs
 * @param other undefined if that member has not measured its disks. It is then only better than a dead disk.
 */
export function isClearlyBetter(
  other: readonly DiskHealth[] | undefined,
  own: DiskHealth,
  waited: Milliseconds,
): boolean {
  if (other === undefined) return own.fault !== undefined;
  if (other.some(({ fault }) => fault !== undefined)) return false;
  const time = own.fault === 'hangs' ? waited : own.usual;
  return own.fault === 'fails' || time >= CLEARLY * worstOf(other.filter(servesClients));
}

/**
 * Whether commits would wait much longer for the standby with the disks `own` than for the one with the disks `other`.
 * @param wasSlower it takes less to uphold this verdict than to reach it
 */
export function isMuchSlower(
  own: readonly DiskHealth[],
  other: readonly DiskHealth[],
  wasSlower: boolean,
): boolean {
  const ofWal = (disks: readonly DiskHealth[]): readonly DiskHealth[] =>
    disks.filter(({ holds }) => holds.includes('wal'));
  const usualOf = (disks: readonly DiskHealth[]): Milliseconds => ofWal(disks)[0]?.usual ?? 0;
  if (other.some(({ fault }) => fault !== undefined)) return false;
  return usualOf(own) >= (wasSlower ? 2 * Math.max(QUICK, usualOf(other)) : CLEARLY * worstOf(ofWal(other)));
}

/** PostgreSQL itself gives a standby up after 5 s (wal_sender_timeout). */
const MOST_PATIENCE: Milliseconds = 4_500;

/** How long a standby may need for a reply without being clearly worse than a primary whose writes take this long. */
export const patienceFor = (own: Milliseconds): Milliseconds => Math.min(MOST_PATIENCE, CLEARLY * own);

/** Such as `the disk of /srv/wal (wal) hangs`. */
export function describeDisk({ path, holds, fault, usual }: DiskHealth): string {
  const how =
    fault === undefined
      ? `is slow: a synced write takes about ${formatSpan(usual)}`
      : fault === 'hangs'
        ? 'hangs'
        : 'fails to write';
  return `the disk of ${path} (${holds.join(', ')}) ${how}`;
}
