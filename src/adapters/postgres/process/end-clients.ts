import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Milliseconds } from '../../../domain/time.js';
import { childrenOf } from '../../../util/effort.js';
import { monotonic } from '../../../util/time/clock.js';
import { until } from '../../../util/time/until.js';
import { parseTitle, statusIn } from './process-table.js';
import { activityOf, sendSignal } from './processes.js';

const POLL_INTERVAL: Milliseconds = 1;

export interface SmartShutdown {
  readonly dataDirectory: string;
  readonly postmaster: number;
  /** The backend of the caller's session. The shutdown goes on when it has exited. */
  readonly spared: number;
  /** These backends make no commit for a client. Waiting for their exit would only lengthen the pause. */
  readonly harmless: readonly number[];
  /** How long the other backends may take to exit. */
  readonly limit: Milliseconds;
}

/**
 * Begins a smart shutdown, which refuses logins, and terminates the backends of all other clients. Unlike a fast
 * shutdown, this leaves the caller a session in which it can flush their asynchronous commits.
 * @returns the backends that have outlasted the limit. They can still acknowledge a commit.
 */
export async function endClients(
  { dataDirectory, postmaster, spared, harmless, limit }: SmartShutdown,
  signal: AbortSignal,
): Promise<readonly number[]> {
  const end = monotonic() + limit;
  const polling = { what: 'terminating the sessions of clients', every: POLL_INTERVAL };
  const terminated = new Set<number>();
  const terminate = (): void => {
    for (const pid of childrenOf(postmaster))
      if (pid !== spared && !terminated.has(pid) && mayServeClient(pid)) {
        sendSignal(pid, 'SIGTERM');
        terminated.add(pid);
      }
  };
  sendSignal(postmaster, 'SIGTERM');
  terminate();
  const refusesLogins = async (): Promise<boolean> =>
    statusIn(await readFile(join(dataDirectory, 'postmaster.pid'), 'utf8')) === 'stopping';
  await until(refusesLogins, polling, signal);
  // The kernel's list can skip a child while the postmaster reaps another one, so it is read twice.
  terminate();
  terminate();
  for (const pid of harmless) terminated.delete(pid);
  const haveExited = (): boolean => {
    for (const pid of terminated) {
      if (mayServeClient(pid)) return false;
      terminated.delete(pid);
    }
    return true;
  };
  await until(haveExited, { ...polling, limit: end - monotonic() }, signal);
  return [...terminated].filter(mayServeClient);
}

/**
 * A new child has the postmaster's command line until it has read the client's startup packet. An exiting one has none,
 * even while the kernel still unmaps its buffers.
 */
function mayServeClient(pid: number): boolean {
  const title = activityOf(pid)?.title ?? '';
  return title !== '' && (!title.startsWith('postgres: ') || parseTitle(title).kind === 'client');
}
