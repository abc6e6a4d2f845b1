import { readFileSync } from 'node:fs';
import { activityOf, sendSignal } from '../../../src/adapters/postgres/process/processes.js';
import type { NativeMember } from '../native-member.js';

const TICK = 20;
const BYTES_PER_TICK = 14_000;

/** A longer pause could look like a replay that a query holds up. */
const MOST_SKIPPED_TICKS = 10;

function procFile(pid: number, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, 'utf8');
  } catch {
    return '';
  }
}

const replays = (pid: number): boolean => /^postgres: .*startup/.test(procFile(pid, 'cmdline'));

const bytesReadBy = (pid: number): number => Number(/rchar: (\d+)/.exec(procFile(pid, 'io'))?.[1] ?? 0);

function replayerOf({ postmaster }: NativeMember): number | undefined {
  return procFile(postmaster, `task/${postmaster}/children`).split(' ').map(Number).find(replays);
}

const sleeper = new Int32Array(new SharedArrayBuffer(4));

/** Lets the process read a little. This blocks, because a timer could fire so late that the whole backlog is gone. */
function step(pid: number): void {
  const before = bytesReadBy(pid);
  sendSignal(pid, 'SIGCONT');
  for (let left = 5; left > 0; left -= 1) {
    Atomics.wait(sleeper, 0, 0, 1);
    if (bytesReadBy(pid) !== before || activityOf(pid)?.sleeps !== false) break;
  }
  sendSignal(pid, 'SIGSTOP');
}

/** Lets this member's replay advance slowly, also after a restart, until `isOver`. */
export function slowReplay(member: NativeMember, isOver: () => boolean): void {
  let pid: number | undefined;
  let allowed = 0;
  const timer = setInterval(() => {
    if (pid === undefined || !replays(pid)) {
      pid = replayerOf(member);
      allowed = pid === undefined ? 0 : bytesReadBy(pid);
    }
    const ends = isOver();
    if (ends) clearInterval(timer);
    if (pid === undefined) return;
    const read = bytesReadBy(pid);
    allowed = Math.max(allowed, read - MOST_SKIPPED_TICKS * BYTES_PER_TICK) + BYTES_PER_TICK;
    if (ends) sendSignal(pid, 'SIGCONT');
    else if (read <= allowed) step(pid);
  }, TICK);
}
