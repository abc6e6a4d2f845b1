import { once } from 'node:events';
import { connect } from 'node:net';
import type { Milliseconds } from '../../../domain/time.js';
import { runWithDeadline, sleep } from '../../../util/time/deadline.js';
import { startupPacket } from './handshake-probe.js';

/** More bytes than a jumbo frame has, and fewer than the 10,000 that PostgreSQL accepts before a login. */
export const LARGE_MESSAGE = 9_500;

/** How long a small exchange may take. The kernel repeats a lost packet within this time. */
const STEP: Milliseconds = 500;

/** How many small exchanges must overtake the large one. A busy server would hardly favour them all. */
const SMALL_EXCHANGES = 3;

/**
 * Whether the network loses large packets to or from this PostgreSQL, but no small ones. The test needs no login, so
 * locks and rules do not affect it. PostgreSQL logs an error for it, so run it only in doubt.
 */
export async function losesLargePackets(host: string, port: number, signal: AbortSignal): Promise<boolean> {
  const large = connect({ host, port }).on('error', () => undefined);
  // PostgreSQL sends the name of an unknown protocol option back. It then hangs up, because no user is named.
  large.resume().write(startupPacket([`_pq_.${'x'.repeat(LARGE_MESSAGE)}`, '']));
  try {
    for (let count = 0; count < SMALL_EXCHANGES; count += 1) {
      await sleep(STEP, signal);
      if (large.destroyed || large.connecting || !(await answersSmall(host, port, signal))) return false;
    }
    return !large.destroyed;
  } finally {
    large.destroy();
  }
}

async function answersSmall(host: string, port: number, signal: AbortSignal): Promise<boolean> {
  const socket = connect({ host, port });
  try {
    await runWithDeadline(host, STEP, signal, () => once(socket.end().resume(), 'close'));
    return true;
  } catch {
    signal.throwIfAborted();
    return false;
  } finally {
    socket.destroy();
  }
}
