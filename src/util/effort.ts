import { kernelFile, kernelNames } from './kernel-files.js';
import { flushOf, hasFlushed, type FlushReading } from './flush-progress.js';

/** A process that only wakes up to look for work uses at most this many clock ticks between two readings. */
const IDLE_TICKS = 2;

interface Effort {
  readonly state: string;
  readonly ticks: number;
  /** Read and written, in files and pipes. */
  readonly bytes: number;
  /** How often the process has begun to wait. */
  readonly waits: number;
  /** Set while it waits for a flush. */
  readonly flush?: FlushReading | undefined;
}

/**
 * A gauge for work that reports no position, such as a checkpoint or a sync of many files. It moves while one of the
 * processes computes, reads, writes, or gets answers from a disk. It stands still while all of them sleep, are frozen,
 * or wait for a disk that hangs. It reads only /proc and /sys, which never wait for a disk.
 *
 * @param pids only the processes that do the work: any other busy one would hide a hang
 * @param root the directory that has `proc` and `sys`
 */
export function effortOf(
  pids: () => readonly number[] | Promise<readonly number[]>,
  root = '',
): () => Promise<number> {
  let last = new Map<number, Effort | undefined>();
  let count = 0;
  const measure = (pid: number): Effort | undefined => {
    const effort = readEffort(pid, root);
    if (effort?.state !== 'D') return effort;
    const before = last.get(pid);
    return {
      ...effort,
      flush: flushOf(pid, before?.waits === effort.waits ? before.flush : undefined, root),
    };
  };
  return async () => {
    const now = new Map((await pids()).map((pid) => [pid, measure(pid)]));
    if ([...now].some(([pid, effort]) => effort !== undefined && hasWorked(last.get(pid), effort)))
      count += 1;
    last = now;
    return count;
  };
}

function hasWorked(before: Effort | undefined, now: Effort): boolean {
  if (before === undefined || now.bytes !== before.bytes || now.ticks - before.ticks > IDLE_TICKS)
    return true;
  // A process on a saturated host is ready to run, but gets few ticks.
  if (now.state === 'R' && before.state === 'R') return true;
  // One long fsync moves no bytes, but wakes up whenever the disk has written a part.
  if (now.state === 'D' && now.waits !== before.waits) return true;
  // Before Linux 6.19, a syncfs sleeps through the whole flush.
  return before.flush !== undefined && now.flush !== undefined && hasFlushed(before.flush, now.flush);
}

function readEffort(pid: number, root = ''): Effort | undefined {
  const fields = statOf(pid, root);
  if (fields === undefined) return undefined;
  const counters = `${procFile(pid, 'io', root)}${procFile(pid, 'status', root)}`;
  const counter = (name: string): number =>
    Number(new RegExp(`^${name}:\\s*(\\d+)`, 'm').exec(counters)?.[1] ?? 0);
  return {
    state: fields[0] ?? '',
    ticks: Number(fields[11]) + Number(fields[12]),
    bytes: counter('rchar') + counter('wchar'),
    waits: counter('voluntary_ctxt_switches'),
  };
}

/** Names the wait for a disk in which this process is. The name changes whenever the process has woken up. */
export function diskWaitOf(pid: number): string | undefined {
  const effort = readEffort(pid);
  return effort?.state === 'D' ? `${pid} ${effort.waits}` : undefined;
}

/** A process and all its descendants. */
export function familyOf(pid: number): readonly number[] {
  return [pid, ...childrenOf(pid).flatMap(familyOf)];
}

export function childrenOf(pid: number): readonly number[] {
  const lists = kernelNames(`/proc/${pid}/task`).map((thread) => procFile(pid, `task/${thread}/children`));
  return lists.flatMap((list) => list.match(/\d+/g) ?? []).map(Number);
}

/** The fields of /proc/PID/stat, from the third. Undefined if the process has exited. */
export function statOf(pid: number, root = ''): readonly string[] | undefined {
  const stat = procFile(pid, 'stat', root);
  // The second field is the program's name in parentheses, which can itself contain blanks and parentheses.
  return stat === '' ? undefined : stat.slice(stat.lastIndexOf(')') + 2).split(' ');
}

/** Empty if the process has exited, or if only its owner may read the file. */
export function procFile(pid: number, name: string, root = ''): string {
  return kernelFile(`${root}/proc/${pid}/${name}`);
}
