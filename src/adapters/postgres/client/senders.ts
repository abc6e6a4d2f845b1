import type { WalSender } from '../../../domain/checks/inspection.js';
import type { Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';
import { sleep } from '../../../util/time/deadline.js';
import { formatDuration } from '../../../domain/spans.js';
import { settingInMs, sqlState, textOf, type Connection, type Row } from './connection.js';

/**
 * How long a standby may take to acknowledge a WAL record. A standby answers immediately, or after its next fsync if it
 * is busy. The time counts from the primary's own fsync, and grows with what the standby's last fsync took.
 */
const ANSWERS_WITHIN: Milliseconds = 1_500;
/** However slow the disks are, the inspection must end within its own limit. */
const LONGEST_WAIT: Milliseconds = 4_000;
const CHECK_INTERVAL: Milliseconds = 50;
/** Within wal_writer_delay, when a healthy standby answers. */
const EARLY_INTERVAL: Milliseconds = 15;

/**
 * If pgcm cannot force a WAL receiver to reply, it checks how long the receiver has been silent. The receiver counts as
 * stale (unresponsive) after MIN_SILENCE_LIMIT or 75% of wal_sender_timeout, whichever is longer.
 *
 * A healthy receiver replies sooner. By default, it reports every 10 s. It also answers the ping that the server sends
 * after half of wal_sender_timeout. The limit is longer than these intervals to allow for clock skew: pgcm measures the
 * silence with the server's clock, but `reply_time` comes from the receiver's clock.
 */
const MIN_SILENCE_LIMIT: Milliseconds = 20_000;
/**
 * Used instead of MIN_SILENCE_LIMIT if wal_sender_timeout is 0. This limit is longer, because the server then never
 * asks for a reply.
 */
const SILENCE_LIMIT_WITHOUT_PINGS: Milliseconds = 60_000;

/** The application_name of a replication connection that only proves that it can be opened. */
export const REHEARSAL_NAME = 'pgcm rehearsal';

/**
 * Lists the walsenders, except those in which pgcm only asks questions.
 * The column `standby` is true if the receiver reports a replay position and uses no logical
 * slot. pg_receivewal reports no replay position, so it does not count as a standby.
 */
export const SENDERS = `
  SELECT s.pid, s.application_name, host(s.client_addr) AS address, s.state, s.sync_state,
         GREATEST(0, pg_wal_lsn_diff(CASE WHEN pg_is_in_recovery() THEN pg_last_wal_receive_lsn()
                                          ELSE pg_current_wal_lsn() END, s.flush_lsn))::text AS lag,
         GREATEST(0, pg_wal_lsn_diff(s.flush_lsn, s.replay_lsn))::float8 AS backlog,
         s.reply_time::text AS reply,
         (extract(epoch FROM s.flush_lag) * 1000)::float8 AS flush_ms,
         (extract(epoch FROM clock_timestamp() - COALESCE(s.reply_time, s.backend_start)) * 1000)::float8
           AS silent_ms,
         s.replay_lsn IS NOT NULL AND NOT EXISTS (
           SELECT FROM pg_get_replication_slots() l WHERE l.active_pid = s.pid AND l.slot_type = 'logical'
         ) AS standby
  FROM (SELECT w.*, a.application_name, a.client_addr, a.backend_start
        FROM pg_stat_get_wal_senders() w JOIN pg_stat_get_activity(NULL) a USING (pid)) s
  WHERE (s.application_name ~ '^pgcm( |$)' AND s.state = 'startup') IS NOT TRUE
  ORDER BY s.application_name, s.pid`;

const SETTINGS = `
  SELECT ${settingInMs('wal_sender_timeout')} AS sender_timeout,
         ${settingInMs('wal_receiver_status_interval')} AS status_interval,
         ${settingInMs('wal_writer_delay')} AS writer_delay`;

/**
 * Generates a WAL record without changing data: PostgreSQL logs the rollback of any transaction that has an XID. The
 * primary sends this record within wal_writer_delay.
 */
const WRITE_A_RECORD = 'BEGIN; SELECT pg_current_xact_id(); ROLLBACK';

/** Also the error of a server that assigns no more transaction IDs, to prevent a wraparound. */
const PROGRAM_LIMIT_EXCEEDED = '54000';

const WAL_END = 'SELECT pg_current_wal_insert_lsn()::text AS lsn';

/** A primary sends only what it has flushed. */
const FLUSHED_BEYOND = 'SELECT WHERE pg_current_wal_flush_lsn() > $1::pg_lsn';

interface Settings {
  readonly senderTimeout: Milliseconds;
  readonly statusInterval: Milliseconds;
  readonly writerDelay: Milliseconds;
}

/** One row of pg_stat_replication. */
interface SenderRow {
  readonly pid: number;
  readonly sender: WalSender;
  /** The time of the last reply. It is only used to detect that a new reply has arrived. */
  readonly reply: string;
  readonly silentFor: Milliseconds;
  /** How long the standby has lately needed to flush a record. 0 if it is idle. */
  readonly flushTime: Milliseconds;
  readonly standby: boolean;
}

/**
 * Lists the walsenders of this server. A walsender is marked as stale if its standby no longer answers, or is still
 * catching up. A stale walsender would delay a fast shutdown of this server.
 *
 * A healthy but idle standby can be silent for seconds, so silence does not prove that a standby hangs. On a primary,
 * pgcm therefore forces a reply: it writes one WAL record, which every standby has to acknowledge immediately. The
 * function returns once all standbys have answered and caught up. It waits at most LONGEST_WAIT plus
 * wal_writer_delay.
 */
export async function inspectSenders(
  connection: Connection,
  inRecovery: boolean,
  signal: AbortSignal,
): Promise<readonly WalSender[]> {
  const settings = await readSettings(connection);
  const before = await querySenders(connection);
  const bySilence = before.map((one) => ({ ...one.sender, stale: longSilent(one, settings) }));
  if (inRecovery || !before.some(({ standby }) => standby) || settings.statusInterval === 0) {
    // With wal_receiver_status_interval = 0, a standby does not acknowledge new WAL, so writing a record would not
    // force a reply. pgcm assumes that the standbys have the same setting as this server.
    return bySilence;
  }
  const [end] = await connection.query(WAL_END);
  try {
    await connection.query(WRITE_A_RECORD);
  } catch (error) {
    if (sqlState(error) !== PROGRAM_LIMIT_EXCEEDED) throw error;
    // The checkup names the cause. The server still answers, so the inspection must not fail.
    await connection.query('ROLLBACK');
    return bySilence;
  }
  const start = monotonic();
  let ownFlush: Milliseconds = 0;
  for (;;) {
    const waited = monotonic() - start - settings.writerDelay;
    if ((await connection.query(FLUSHED_BEYOND, [end?.['lsn']])).length === 0) ownFlush = Math.max(0, waited);
    const now = await querySenders(connection);
    const judged = now.map((one) => ({
      ...one.sender,
      stale: judge(one, before, settings, monotonic() - start),
    }));
    const waiting = now.some(
      (one, i) =>
        one.standby &&
        judged[i]?.stale !== undefined &&
        waited <= ownFlush + ANSWERS_WITHIN + 2 * one.flushTime,
    );
    if (!waiting || waited > LONGEST_WAIT || signal.aborted) return judged;
    await sleep(waited < 0 ? EARLY_INTERVAL : CHECK_INTERVAL, signal);
  }
}

function judge(
  now: SenderRow,
  before: readonly SenderRow[],
  settings: Settings,
  waited: Milliseconds,
): string | undefined {
  if (!now.standby) return longSilent(now, settings);
  // A standby that is not in `before` has only just connected, so it is alive.
  const then = before.find(({ pid }) => pid === now.pid);
  if (then?.reply === now.reply) {
    return `the standby has not acknowledged a record within ${formatDuration(Math.round(waited))}, so its host or its WAL receiver hangs`;
  }
  if (now.sender.state !== 'catchup') return undefined;
  return `the standby is still catching up, and lacks ${now.sender.lag ?? 'an unknown number of'} bytes of WAL`;
}

function longSilent({ silentFor, standby }: SenderRow, { senderTimeout }: Settings): string | undefined {
  const limit =
    senderTimeout === 0 ? SILENCE_LIMIT_WITHOUT_PINGS : Math.max(0.75 * senderTimeout, MIN_SILENCE_LIMIT);
  if (silentFor <= limit) return undefined;
  const who = standby ? 'standby' : 'receiver';
  return `the ${who} has not replied for ${formatDuration(Math.round(silentFor))}`;
}

async function readSettings(connection: Connection): Promise<Settings> {
  const [row] = await connection.query(SETTINGS);
  return {
    senderTimeout: Number(row?.['sender_timeout'] ?? 0),
    statusInterval: Number(row?.['status_interval'] ?? 0),
    writerDelay: Number(row?.['writer_delay'] ?? 0),
  };
}

async function querySenders(connection: Connection): Promise<readonly SenderRow[]> {
  return (await connection.query(SENDERS)).map(toSenderRow);
}

/** Converts a row of SENDERS. Does not check whether the walsender is stale. */
export function toSender(row: Row): WalSender {
  const { sender } = toSenderRow(row);
  return { ...sender, replayLag: sender.lag === undefined ? undefined : sender.lag + Number(row['backlog']) };
}

function toSenderRow(row: Row): SenderRow {
  const lag = row['lag'];
  const syncState = textOf(row['sync_state']);
  return {
    pid: Number(row['pid']),
    sender: {
      name: textOf(row['application_name']),
      address: textOf(row['address']) || undefined,
      state: textOf(row['state']),
      syncState:
        syncState === 'sync' || syncState === 'quorum' || syncState === 'potential' ? syncState : 'async',
      lag: typeof lag === 'string' ? Number(lag) : undefined,
      stale: undefined,
    },
    reply: textOf(row['reply']),
    silentFor: Number(row['silent_ms']),
    flushTime: Number(row['flush_ms'] ?? 0),
    standby: row['standby'] === true,
  };
}
