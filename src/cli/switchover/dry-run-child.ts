import type { ChildProcessByStdio } from 'node:child_process';
import { createInterface } from 'node:readline';
import type { Readable, Writable } from 'node:stream';
import type { Milliseconds } from '../../domain/time.js';

/** With this job, `pgcm failover --dry-run` answers each line on stdin, which is a `DryRunRequest` in JSON. */
export const DRY_RUNS = 'dry-runs';

export interface DryRunRequest {
  readonly to: string;
  /** Asks for the result of `passesRehearsal` instead of a plan. */
  readonly isRehearsal?: boolean;
}

/** Long enough for the restart of a small standby. */
const IDLE_LIMIT: Milliseconds = 10_000;

type Child = ChildProcessByStdio<Writable, Readable, null>;

interface Running {
  readonly child: Child;
  readonly lines: AsyncIterator<string, undefined>;
}

/** A restart makes a dry run after each standby. They share one process, because its start costs more than the checks. */
export class DryRunChild {
  #idle: (Running & { readonly key: string; readonly timer: NodeJS.Timeout }) | undefined;

  /**
   * @param key only runs with the same key share a process
   * @returns the answer, or undefined if the process has ended without one
   */
  async run(request: string, key: string, spawn: () => Child): Promise<string | undefined> {
    const idle = this.#take();
    if (idle?.key !== key) idle?.child.stdin.end();
    // A process that has died while it was idle says nothing about the checks.
    const again = idle?.key === key ? await this.#ask(idle, key, request) : undefined;
    return again ?? this.#ask(started(spawn()), key, request);
  }

  async #ask({ child, lines }: Running, key: string, request: string): Promise<string | undefined> {
    child.stdin.write(`${request}\n`);
    const { value } = await lines.next();
    if (value === undefined) return undefined;
    this.#end();
    this.#idle = { child, lines, key, timer: setTimeout(() => this.#end(), IDLE_LIMIT).unref() };
    return value;
  }

  #take(): (Running & { readonly key: string }) | undefined {
    const idle = this.#idle;
    clearTimeout(idle?.timer);
    this.#idle = undefined;
    return idle;
  }

  #end(): void {
    this.#take()?.child.stdin.end();
  }
}

function started(child: Child): Running {
  const failure = Promise.withResolvers<never>();
  child.on('error', failure.reject);
  // The end of its output shows that the process is gone.
  child.stdin.on('error', () => undefined);
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  return { child, lines: { next: () => Promise.race([failure.promise, lines.next()]) } };
}
