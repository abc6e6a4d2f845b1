/** pgbench at full speed, for as long as a step of `bench size` takes. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Playground } from '../../playground/client.js';
import { collect } from '../../playground/exec.js';
import { errorsOf } from '../load/full-speed.js';
import { LONGEST_MS } from './size-data.js';

/** How long pgbench runs before the work. */
const LEAD_MS = 3_000;

/** @param target libpq's words for the hosts and the port */
export async function whileWriting<T>(
  playground: Playground,
  target: string,
  signal: AbortSignal,
  work: () => Promise<T>,
): Promise<{ readonly result: T; readonly transactions: number; readonly errors: number }> {
  const child = await playground.spawn('client01', [
    ...[`${playground.postgres.programs}/pgbench`, '-n', '--client=8', `--time=${LONGEST_MS / 1_000}`],
    `${target} user=app dbname=app`,
  ]);
  const ended = collect(child, 'pgbench', { timeoutMs: LONGEST_MS, signal });
  ended.catch(() => undefined);
  // SIGALRM tells pgbench that its time is up, so it prints its counts.
  const result = await delay(LEAD_MS, undefined, { signal })
    .then(work)
    .finally(() => child.kill('SIGALRM'));
  const output = await ended;
  const transactions = Number(/actually processed: (\d+)/.exec(output.stdout)?.[1] ?? 0);
  if (transactions === 0) throw new Error(`pgbench has written nothing: ${output.stderr.trim()}`);
  return { result, transactions, errors: errorsOf(output).length };
}
