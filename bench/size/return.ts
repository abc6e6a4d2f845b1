/** Measures how a member gets back to streaming, with any cluster manager. */
import type { Playground } from '../../playground/client.js';
import { sql, waitUntilNothingMissing } from '../cluster/cluster.js';
import { primaryOf } from '../cluster/replication.js';
import { machineClock } from '../common/clock.js';
import { watchPhases } from './phases.js';
import { checkpointOn, hasLastCommit, LONGEST_MS } from './size-data.js';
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

/** Prints the age of the process whose pid follows, in milliseconds. The kernel counts its start in hundredths of a second. */
const AGE = `awk 'NR == 1 { now = $1 } NR == 2 { sub(/.*\\) /, ""); print int(1000 * now - 10 * $20) }' /proc/uptime`;

/**
 * Switches on a host that `killWhileWriting` has lost.
 * @param manager a command that prints the pid of the cluster manager's service
 */
export async function bootAndRejoin(
  playground: Playground,
  host: string,
  manager: string,
  signal: AbortSignal,
  withinMs = LONGEST_MS,
): Promise<Details> {
  const { name: primary } = await primaryOf(playground);
  if (await hasLastCommit(playground, primary)) throw new Error(`${host} has no WAL that ${primary} lacks`);
  const from = machineClock();
  const streams = untilStreams(playground, primary, host, signal, withinMs);
  streams.catch(() => undefined);
  await playground.start(host);
  const boot = { host, phase: 'boot', ms: Math.round(machineClock() - from) };
  const phases = await watchPhases(playground, [host], () => streams);
  const { status, stdout, stderr } = await playground.exec(host, [
    'sh',
    '-ec',
    `${AGE} /proc/$(${manager})/stat`,
  ]);
  if (status !== 0) throw new Error(`${host}: cannot read when the cluster manager has started: ${stderr}`);
  const started = machineClock() - Number(stdout);
  return {
    streams_ms: Math.round((await streams) - from),
    service_ms: Math.round((await streams) - started),
    phases: [boot, ...phases],
  };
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

/** A standby that has just got all data still has it in its buffers, and would write it only after its promotion. */
export async function saveEverywhere(playground: Playground, signal: AbortSignal): Promise<void> {
  await checkpointOn(playground, (await primaryOf(playground)).name);
  await untilReplayed(playground, signal);
  await Promise.all((await playground.hosts('postgres')).map(({ name }) => checkpointOn(playground, name)));
}
