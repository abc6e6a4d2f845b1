/** Runs pgbench at full speed through a PgBouncer, and records every transaction. */
import type { ChildProcess } from 'node:child_process';
import type { Playground } from '../../playground/client.js';
import { collect, type RunResult } from '../../playground/exec.js';
import { onMachineClock } from '../common/clock.js';
import { isComplaint } from './pgbench.js';

/** Times in ms. */
export interface Transaction {
  readonly sent: number;
  readonly done: number;
}

const host = 'client01';
const clients = 8;
const log = '/tmp/full-speed';
/** pgbench exits on its own after this time, even if the benchmark was killed. */
const longestSeconds = 300;

export class FullSpeed {
  readonly #ended: Promise<RunResult>;

  private constructor(
    private readonly playground: Playground,
    private readonly child: ChildProcess,
    signal: AbortSignal,
  ) {
    this.#ended = collect(child, 'pgbench', { timeoutMs: (longestSeconds + 10) * 1_000, signal });
    this.#ended.catch(() => undefined);
  }

  /** @param flags more flags for pgbench */
  static async start(
    playground: Playground,
    signal: AbortSignal,
    flags: readonly string[] = [],
  ): Promise<FullSpeed> {
    const bouncer = (await playground.hostsWith('proxy')).at(-1);
    if (bouncer === undefined) throw new Error('the playground has no PgBouncer');
    await playground.exec(host, ['sh', '-c', `rm -f ${log}.*`]);
    const child = await playground.spawn(host, [
      ...[
        `${playground.postgres.programs}/pgbench`,
        '-n',
        '-c',
        String(clients),
        '-T',
        String(longestSeconds),
      ],
      ...flags,
      ...['--log', `--log-prefix=${log}`, '-h', bouncer.address, '-p', '6432', '-U', 'app', 'app'],
    ]);
    return new FullSpeed(playground, child, signal);
  }

  /** Safe to call twice. SIGALRM tells pgbench that its time is up. After SIGTERM, the end of its log would be missing. */
  async stop(): Promise<void> {
    this.child.kill('SIGALRM');
    await this.#ended;
  }

  /** Call this after stop(). The times are those of machineClock(). */
  async results(): Promise<{ transactions: Transaction[]; errors: string[] }> {
    const { stdout } = await this.playground.exec(host, ['sh', '-c', `cat ${log}.*`]);
    return { transactions: readTransactions(stdout, onMachineClock(0)), errors: errorsOf(await this.#ended) };
  }
}

/**
 * Reads the output of `pgbench --log`. Each line has the client, a counter, the duration in µs, the script, and the end
 * in seconds and µs since 1970. A failed transaction has a word instead of the duration, and is left out.
 * @param offset is added to all times
 */
export function readTransactions(text: string, offset: number): Transaction[] {
  return [...text.matchAll(/^\d+ \d+ (\d+) \d+ (\d+) (\d+)$/gm)].map(([, took, seconds, micros]) => {
    const done = Number(seconds) * 1_000 + Number(micros) / 1_000 + offset;
    return { sent: done - Number(took) / 1_000, done };
  });
}

/** One entry for each client that pgbench has given up. pgbench never retries, so a client has at most one error. */
export function errorsOf({ status, stderr }: RunResult): string[] {
  const complaints = stderr.split('\n').filter(isComplaint);
  const aborted = complaints.filter((line) => /\bclient \d+/.test(line));
  if (aborted.length > 0 || status === 0) return aborted;
  return [complaints[0] ?? `pgbench exited with status ${status}`];
}
