/** Runs pgbench as an additional write load, so that a checkpoint has something to write. */
import type { ChildProcess } from 'node:child_process';
import type { Playground } from '../../playground/client.js';
import { onLine } from '../../playground/lines.js';
import type { HostStatus } from '../../playground/protocol.js';
import { sql } from '../cluster/cluster.js';

export interface PgbenchOptions {
  /** pgbench's scale factor. Each unit adds 100,000 rows. */
  readonly scale: number;
  /** Transactions per second. Without a limit, pgbench would take all the CPU time of a small machine. */
  readonly rate: number;
}

/** The results of pgbench. They are counted separately from the statements of the benchmark's own clients. */
export interface PgbenchCounts {
  readonly transactions: number;
  readonly errors: number;
}

const host = 'client01';
const clients = 4;
/** pgbench exits on its own after this time, even if the benchmark was killed. */
const longestSeconds = 300;
const initTimeoutMs = 300_000;
const endTimeoutMs = 5_000;

/** Creates the pgbench tables on the primary, unless they already exist at the requested scale. */
export async function initialise(
  playground: Playground,
  primary: HostStatus,
  { scale }: Pick<PgbenchOptions, 'scale'>,
): Promise<void> {
  if ((await scaleOf(playground, primary)) === scale) return;
  const program = `${playground.postgres.programs}/pgbench`;
  const argv = [program, '-i', '-q', '-s', String(scale), '-h', primary.address, '-U', 'app', 'app'];
  const { status, stderr } = await playground.exec(host, argv, { timeoutMs: initTimeoutMs });
  if (status !== 0) throw new Error(`pgbench -i: status ${status}: ${stderr.trim()}`);
}

/** The scale of the existing tables, or 0 if there are none. */
async function scaleOf(playground: Playground, { name }: HostStatus): Promise<number> {
  const exists = await sql(playground, name, "select to_regclass('pgbench_branches') is not null", 'app');
  if (exists.trim() !== 't') return 0;
  return Number(await sql(playground, name, 'select count(*) from pgbench_branches', 'app'));
}

/** Runs pgbench through a PgBouncer until stop() is called. */
export class Pgbench {
  #transactions = 0;
  readonly #errors: string[] = [];
  #isStopped = false;
  readonly #ended: Promise<void>;

  private constructor(private readonly child: ChildProcess) {
    for (const stream of [child.stdout, child.stderr]) {
      if (stream !== null) onLine(stream, (line) => this.#read(line));
    }
    this.#ended = new Promise((resolve, reject) => {
      child.once('error', reject);
      child.once('close', (code) => {
        if (!this.#isStopped) this.#errors.push(`pgbench exited unexpectedly with status ${code}`);
        resolve();
      });
    });
    this.#ended.catch(() => undefined);
  }

  static async start(
    playground: Playground,
    bouncer: HostStatus,
    { rate }: Pick<PgbenchOptions, 'rate'>,
    seconds: number = longestSeconds,
  ): Promise<Pgbench> {
    const load = ['-n', '-c', String(clients), '-j', '1', '-R', String(rate), '-T', String(seconds)];
    const where = ['-h', bouncer.address, '-p', '6432', '-U', 'app', 'app'];
    const program = `${playground.postgres.programs}/pgbench`;
    const child = await playground.spawn(host, [program, ...load, '-P', '1', ...where], {
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    return new Pgbench(child);
  }

  /** The totals so far. pgbench reports once per second, so the transactions of the current second are missing. */
  get counts(): PgbenchCounts {
    return { transactions: Math.round(this.#transactions), errors: this.#errors.length };
  }

  get errors(): readonly string[] {
    return this.#errors;
  }

  /** Safe to call after pgbench has exited. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.child.kill('SIGTERM');
    const timer = setTimeout(() => this.child.kill('SIGKILL'), endTimeoutMs);
    await this.#ended.finally(() => clearTimeout(timer));
  }

  #read(line: string): void {
    const transactions = readProgress(line);
    if (transactions !== undefined) this.#transactions += transactions;
    else if (isComplaint(line)) this.#errors.push(line);
  }
}

/** Whether a line of pgbench's output reports an error. */
export function isComplaint(line: string): boolean {
  return /\b(error|aborted|fatal|failed):?\b/i.test(line);
}

/** The number of transactions in a progress line. pgbench prints one such line per second. */
export function readProgress(line: string): number | undefined {
  const match = /^progress: [\d.]+ s, ([\d.]+) tps, /.exec(line);
  return match === null ? undefined : Number(match[1]);
}

export function addCounts(all: readonly PgbenchCounts[]): PgbenchCounts {
  return {
    transactions: all.reduce((sum, { transactions }) => sum + transactions, 0),
    errors: all.reduce((sum, { errors }) => sum + errors, 0),
  };
}
