import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { sendSignal } from '../../src/adapters/postgres/process/processes.js';

const LIMIT = 30_000;

/**
 * Sends SIGSTOP, and blocks until every thread has stopped. The kernel gives the signal to one thread, and until that one
 * gets a processor, the others go on answering requests. For a process with one thread, the signal alone is enough.
 */
export function freezeProcess(pid: number): void {
  sendSignal(pid, 'SIGSTOP');
  const deadline = performance.now() + LIMIT;
  while (!hasStopped(pid)) {
    assert.ok(performance.now() < deadline, `process ${pid} still runs ${LIMIT} ms after SIGSTOP`);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1);
  }
}

/** Like `child.kill`, but SIGSTOP is in effect when this returns. */
export function signalChild(child: ChildProcess, signal: NodeJS.Signals): void {
  if (signal !== 'SIGSTOP') child.kill(signal);
  else if (child.pid !== undefined && child.kill(0)) freezeProcess(child.pid);
}

/** A command that does the same as `freezeProcess`, for a process on a test host. */
export function freezeCommand(pid: string): readonly [string, ...string[]] {
  const isRunning = `grep -qs '^State:.[^TtZX]' /proc/$0/task/*/status`;
  return [
    'timeout',
    `${LIMIT / 1_000}`,
    'sh',
    '-ec',
    `kill -STOP $0; while ${isRunning}; do sleep 0.01; done`,
    pid,
  ];
}

function hasStopped(pid: number): boolean {
  const threads = `/proc/${pid}/task`;
  try {
    return readdirSync(threads).every((id) =>
      /^State:\s+[TtZX]/m.test(readFileSync(`${threads}/${id}/status`, 'utf8')),
    );
  } catch {
    // A thread has just ended, or the whole process has.
    return !existsSync(threads);
  }
}
