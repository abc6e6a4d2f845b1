import { haveLeft, READERS_QUERY, type Readers } from '../../domain/routing/readers.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { until } from '../../util/time/until.js';
import { runningIn } from '../programs/postmaster.js';
import { sql } from '../programs/postgres.js';
import type { System } from '../system.js';

const LIMIT: Milliseconds = 10_000;
const INTERVAL: Milliseconds = 200;

/**
 * Gives the readers of this standby time to leave. Call it after `pgcm supervise` has stopped: the proxies then send
 * them elsewhere. A PostgreSQL that does not answer has no readers to wait for.
 */
export async function untilReadersLeft(system: System, data: string, signal: AbortSignal): Promise<void> {
  const server = await runningIn(system, data);
  if (server === undefined) return;
  const count = async (): Promise<Readers> => {
    const [sessions = '0', oldest = ''] = (await sql(system, server, READERS_QUERY)).split('|');
    return { sessions: Number(sessions), oldest: oldest === '' ? undefined : Number(oldest) };
  };
  await untilNoReaders(count, signal);
}

/** Waits until `count` shows that the readers have left, or fails. */
export async function untilNoReaders(count: () => Promise<Readers>, signal: AbortSignal): Promise<void> {
  const began = monotonic();
  let seen = began;
  const areGone = async (): Promise<boolean> => {
    const readers = await count().catch(() => undefined);
    if (readers === undefined) return true;
    const now = monotonic();
    if (readers.sessions > 0) seen = now;
    return haveLeft(readers, now - began, now - seen);
  };
  await until(areGone, { what: 'waiting for readers', every: INTERVAL, limit: LIMIT }, signal);
}
