/** Measures how a member gets back to streaming, with any cluster manager. */
import type { Playground } from '../../playground/client.js';
import { sql, waitUntilNothingMissing } from '../cluster/cluster.js';
import { primaryOf } from '../cluster/replication.js';
import { machineClock } from '../common/clock.js';
import { watchPhases } from './phases.js';
import { LONGEST_MS } from './size-data.js';
import type { Details } from './size-table.js';

/** Waits until `host` streams on a connection that is newer than this call. @returns that time */
export async function untilStreams(
  playground: Playground,
  primary: string,
  host: string,
  signal: AbortSignal,
  withinMs = LONGEST_MS,
): Promise<number> {
  // pg_basebackup streams too, but replays nothing.
  const query = `select pid from pg_stat_replication where application_name = '${host}' and state = 'streaming'
    and replay_lsn is not null and backend_start > '${new Date().toISOString()}'`;
  const missing = async (): Promise<string | undefined> =>
    (await sql(playground, primary, query)) === '' ? `${host} to stream` : undefined;
  await waitUntilNothingMissing(missing, withinMs, signal);
  return machineClock();
}

/** Switches a lost host on. */
export async function bootAndRejoin(
  playground: Playground,
  host: string,
  signal: AbortSignal,
  withinMs = LONGEST_MS,
): Promise<Details> {
  const { name: primary } = await primaryOf(playground);
  const from = machineClock();
  const streams = untilStreams(playground, primary, host, signal, withinMs);
  streams.catch(() => undefined);
  await playground.start(host);
  const boot = { host, phase: 'boot', ms: Math.round(machineClock() - from) };
  const phases = await watchPhases(playground, [host], () => streams);
  if (!phases.some(({ phase }) => phase === 'pg_rewind')) throw new Error(`${host} has needed no rewind`);
  return { streams_ms: Math.round((await streams) - from), phases: [boot, ...phases] };
}

/** Waits until the standbys have replayed what the primary has written by now. */
export async function untilReplayed(playground: Playground, signal: AbortSignal): Promise<void> {
  const { name } = await primaryOf(playground);
  const position = (await sql(playground, name, 'select pg_current_wal_flush_lsn()')).trim();
  const behind = `select string_agg(application_name, ', ') || ' to replay' from pg_stat_replication where replay_lsn < '${position}'`;
  await waitUntilNothingMissing(
    async () => (await sql(playground, name, behind)).trim() || undefined,
    LONGEST_MS,
    signal,
  );
}
