import type { ChildProcess } from 'node:child_process';
import { machineClock } from '../../bench/common/clock.js';
import type { Playground } from '../../playground/client.js';
import { signalIfThere } from '../../playground/exec.js';
import { eventually } from '../support/eventually.js';

export type FailoverLine = Readonly<Record<string, unknown>> & {
  readonly event: string;
  /** The value of `machineClock()` when this line was read. */
  readonly received: number;
};

/** The program to run: pgcm itself, or a test program that replaces or wraps it. */
export interface FailoverProgram {
  readonly argv: readonly string[];
  readonly environment?: Readonly<Record<string, string>>;
}

const pgcm: FailoverProgram = { argv: ['pgcm'] };

/** Runs `pgcm failover` on a host, and reads its log line by line. */
export class FailoverRun {
  readonly lines: FailoverLine[] = [];
  readonly startedAt = performance.now();
  #status: number | undefined;
  #endedAt = 0;
  #rest = '';

  private constructor(private readonly child: ChildProcess) {
    child.stderr?.setEncoding('utf8').on('data', (chunk: string) => this.#read(chunk));
    child.on('close', (status) => {
      this.#status = status ?? -1;
      this.#endedAt = performance.now();
    });
  }

  static start(playground: Playground, host: string, ...args: string[]): Promise<FailoverRun> {
    return FailoverRun.startProgram(playground, host, pgcm, ...args);
  }

  static async startProgram(
    playground: Playground,
    host: string,
    { argv, environment = {} }: FailoverProgram,
    ...args: string[]
  ): Promise<FailoverRun> {
    const common = ['failover', '--config-file', '/etc/pgcm/config.toml', '--log-format', 'json'];
    return new FailoverRun(await playground.spawn(host, [...argv, ...common, ...args], { environment }));
  }

  /** Waits until `pgcm failover` has logged `event`. A test uses this to act at a chosen point of the switchover. */
  async reached(event: string, step?: string): Promise<void> {
    const wanted = step === undefined ? event : `${event} of the step ${step}`;
    const here = (): boolean =>
      this.lines.some((l) => l.event === event && (step === undefined || l['step'] === step));
    await eventually(() => here() || this.#status !== undefined, {
      limit: 60_000,
      what: `pgcm failover has logged ${wanted}`,
    });
    if (!here())
      throw new Error(
        `pgcm failover ended with status ${this.#status ?? ''}, and did not log ${wanted}. Its log:\n${this.text}`,
      );
  }

  interrupt(): void {
    this.child.kill('SIGINT');
  }

  signal(name: NodeJS.Signals): void {
    this.child.kill(name);
  }

  /**
   * Sends SIGCONT to pgcm and to its parent, nsenter. When pgcm gets SIGSTOP, nsenter suspends itself too.
   */
  thaw(): void {
    if (this.child.pid !== undefined && !this.ended) signalIfThere(this.child.pid, 'SIGCONT');
    this.child.kill('SIGCONT');
  }

  get ended(): boolean {
    return this.#status !== undefined;
  }

  /** Waits for the exit status, which is -1 if a signal killed the command. */
  async status(limit = 90_000): Promise<number> {
    await eventually(() => this.ended, { limit, what: 'pgcm failover has ended' });
    return this.#status ?? -1;
  }

  /** The steps that have begun but not ended. */
  get stepsUnderWay(): readonly string[] {
    const named = (event: string): readonly string[] =>
      this.lines.filter((line) => line.event === event).map((line) => String(line['step']));
    const ended = named('step.end');
    return named('step.start').filter((step) => !ended.includes(step));
  }

  get elapsedMs(): number {
    return this.#endedAt - this.startedAt;
  }

  get text(): string {
    return this.lines.map((line) => JSON.stringify(line)).join('\n');
  }

  #read(chunk: string): void {
    const lines = (this.#rest + chunk).split('\n');
    this.#rest = lines.pop() ?? '';
    for (const line of lines.filter((text) => text !== '')) {
      const fields = line.startsWith('{')
        ? (JSON.parse(line) as { readonly event: string })
        : { event: 'text', msg: line };
      this.lines.push({ ...fields, received: machineClock() });
    }
  }
}
