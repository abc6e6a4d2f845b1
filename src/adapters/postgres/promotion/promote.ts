import { join } from 'node:path';
import { PgcmError } from '../../../domain/errors.js';
import { events } from '../../../domain/events.js';
import type { Log } from '../../../domain/log.js';
import type { NewTimeline } from '../../../domain/server.js';
import type { Milliseconds } from '../../../domain/time.js';
import { parsePosition } from '../../../domain/replication/wal-position.js';
import { monotonic } from '../../../util/time/clock.js';
import { until } from '../../../util/time/until.js';
import {
  isStarting,
  placeOf,
  textOf,
  withConnection,
  WRITTEN_TIMELINE,
  type Connection,
} from '../client/connection.js';
import { replaceDurably } from '../files.js';
import { HeldWal } from '../wal/held-wal.js';
import { reserveTimelines } from '../wal/histories.js';
import { canLowerLimits, restartWithOwnLimits } from './lower-limits.js';
import type { ServerOptions } from '../options.js';
import { isAlive, sendSignal } from '../process/processes.js';
import { promoteByFile } from './promote-file.js';
import {
  checkFork,
  guardPromotion,
  unreplayedIn,
  unreplayedOn,
  type BeforePromotion,
} from './promotion-guards.js';
import { END_BLOCKERS } from './replay-conflicts.js';
import { isRestoreCommandPaused, isStartupIdle, pauseForPromotion } from './restore-command.js';
import { keepingStandbySignal } from './standby-signal.js';
import { recoveryProcesses, untilStreamEnds, type RecoveryProcesses } from './stream-end.js';
import { whileAdvancing } from '../../../util/time/advancing.js';
import { watchWork } from '../process/work-watch.js';
import { forLongWork } from '../data/patience.js';

/** How long a promotion may stand still. While the standby replays WAL, it may take any time. */
const PROMOTION_STALL: Milliseconds = 60_000;
/** How long pgcm waits for a reload. PostgreSQL ignores a reload if a configuration file has a syntax error. */
const RELOAD_LIMIT: Milliseconds = 5_000;
/** How long pgcm waits for the calls of restore_command that PostgreSQL has already begun. */
const RESTORE_LIMIT: Milliseconds = 30_000;
const POLL_INTERVAL: Milliseconds = 4;

/**
 * How long queries on the standby may delay the promotion before pgcm terminates them. pgcm does not search for such
 * queries earlier, because the search itself takes time.
 */
const BLOCKER_GRACE: Milliseconds = 50;

/**
 * Wakes PostgreSQL's startup process with a reload. That process can overlook pg_promote() if streaming fails at the
 * same moment. Without the reload, the promotion would then wait for wal_retrieve_retry_interval.
 */
const WAKE_STARTUP = `
  SELECT pg_reload_conf() FROM pg_stat_get_activity(NULL)
  WHERE backend_type = 'startup' AND wait_event = 'RecoveryRetrieveRetryInterval'`;

/**
 * Writes a WAL record to the disk, but does not wait for standbys. Such a wait would never end: until the promotion is
 * confirmed in etcd, pgcm keeps synchronous_standby_names at a value that no standby can satisfy.
 */
const FLUSH = `
  BEGIN; SET LOCAL synchronous_commit = local; SELECT pg_logical_emit_message(true, 'pgcm', 'promoted'); COMMIT`;

/** The old primary enforces the limit of its shutdown, and ends the stream. This margin covers its late start. */
const SHUTDOWN_MARGIN: Milliseconds = 250;

/**
 * If the stream outlasts that, the old primary's pgcm is late or dead. A late one gets this much longer to send the last
 * commits, or to withdraw the request.
 */
const LATE_START: Milliseconds = 2_000;

/** How often to wake the startup process, and to look whether it has exited. */
const WAKE_INTERVAL: Milliseconds = 2;

export interface Promotion {
  readonly timeline: number;
  /** How long to wait for the shutdown of the old primary. Undefined if it is lost, or has been stopped already. */
  readonly shutdown?: Milliseconds | undefined;
  readonly lowersLimits?: boolean | undefined;
}

/**
 * Promotes a running standby. Safe to retry: if the server is already a primary on `timeline`, only the steps after
 * pg_promote() run. See `Server.promote`.
 */
export async function promote(
  given: ServerOptions,
  promotion: Promotion,
  log: Log,
  signal: AbortSignal,
  spare?: Connection,
): Promise<NewTimeline> {
  const held = new HeldWal(given.dataDirectory);
  try {
    return await promoteHolding(forLongWork(given), { ...promotion, held, spare }, log, signal);
  } finally {
    held.release();
  }
}

interface Attempt extends Promotion {
  readonly held: HeldWal;
  readonly spare: Connection | undefined;
}

async function promoteHolding(
  options: ServerOptions,
  { timeline, shutdown, lowersLimits, held, spare }: Attempt,
  log: Log,
  signal: AbortSignal,
): Promise<NewTimeline> {
  const { local, dataDirectory, member } = options;
  const replay = watchWork(dataDirectory, ['startup']);
  const advancing = {
    what: `promoting PostgreSQL of ${member}`,
    gauge: async (): Promise<number> => (await replay()).mark,
    stall: PROMOTION_STALL,
  };
  let received = 0n;
  const work = async (connection: Connection, on: AbortSignal): Promise<NewTimeline> => {
    if (await guardPromotion(options, connection, log, on)) {
      await reserveTimelines(dataDirectory, timeline);
      await disableRestoreCommand(options, connection, log, on);
      await held.hold(() => unreplayedOn(connection));
      const processes = await recoveryProcesses(connection);
      if (shutdown !== undefined)
        await untilStreamEnds(processes, shutdown + (shutdown > 0 ? LATE_START : SHUTDOWN_MARGIN), on);
      await keepingStandbySignal(dataDirectory, async () => {
        await connection.query('SELECT pg_promote(false)');
        if (!(await untilRecoveryEnds(processes, on))) await connection.query(END_BLOCKERS);
        await waitUntil(isPrimary, connection, Infinity, on);
      });
    } else await replaceDurably(join(dataDirectory, 'standby.signal'), '');
    return flushed(options, connection, { timeline, received, held }, on);
  };
  try {
    if (lowersLimits !== true || !(await canLowerLimits(options, log)))
      return await whileAdvancing(advancing, signal, (on) =>
        withConnection(local, Infinity, on, work, spare),
      );
    spare?.destroy();
    received = await restartWithOwnLimits(options, (shutdown ?? 0) + SHUTDOWN_MARGIN, log, signal);
  } catch (error) {
    if (!isStarting(error)) throw error;
  }
  return whileAdvancing(advancing, signal, async (on) => {
    await held.hold(() => unreplayedIn(options, received, on));
    await promoteByFile(options, timeline, on);
    return withConnection(local, Infinity, on, work);
  });
}

/**
 * Watches the startup process, which exits when the promotion is complete. Queries would slow the promotion down.
 * @returns false if the promotion takes so long that queries may block it
 */
function untilRecoveryEnds({ startup }: RecoveryProcesses, signal: AbortSignal): Promise<boolean> {
  const hasEnded = (): boolean => {
    if (startup === undefined || !isAlive(startup)) return true;
    // The stream has often just ended. Repeat PostgreSQL's own promotion signal, for the reason given at WAKE_STARTUP.
    sendSignal(startup.pid, 'SIGUSR2');
    return false;
  };
  return until(
    hasEnded,
    { what: 'promoting PostgreSQL', every: WAKE_INTERVAL, limit: BLOCKER_GRACE },
    signal,
  );
}

async function isPrimary(connection: Connection): Promise<boolean> {
  const [row] = await connection.query('SELECT pg_is_in_recovery() AS recovery');
  return row?.['recovery'] === false;
}

/** If restore_command stays enabled, the promotion is slower, but just as safe. So a timeout here is only a warning. */
async function disableRestoreCommand(
  options: ServerOptions,
  connection: Connection,
  log: Log,
  signal: AbortSignal,
): Promise<void> {
  if (!(await pauseForPromotion(options, connection, log))) return;
  const { member, logFile } = options;
  const warn = (why: string): void =>
    log.warn(
      events.postgresWarning,
      {},
      `pgcm could not disable restore_command on ${member}: ${why}. The promotion continues, but may be slow. Run: tail ${logFile}`,
    );
  if ((await waitUntil(isRestoreCommandPaused, connection, RELOAD_LIMIT, signal)) === 'timed-out') {
    warn('PostgreSQL did not reload its configuration');
  } else if ((await waitUntil(isStartupIdle, connection, RESTORE_LIMIT, signal)) === 'timed-out') {
    warn('PostgreSQL is still running the command, or replaying WAL');
  }
}

/**
 * Polls until `isDone` returns true, or until `limit` has passed. While it waits, it terminates the queries that block
 * recovery. It also wakes PostgreSQL's startup process: see WAKE_STARTUP.
 */
async function waitUntil(
  isDone: (connection: Connection) => Promise<boolean>,
  connection: Connection,
  limit: Milliseconds,
  signal: AbortSignal,
): Promise<'done' | 'timed-out'> {
  let unblockAt = monotonic() + BLOCKER_GRACE;
  const check = async (): Promise<boolean> => {
    if (await isDone(connection)) return true;
    if (monotonic() <= unblockAt) return false;
    await connection.query(END_BLOCKERS);
    await connection.query(WAKE_STARTUP);
    unblockAt = monotonic() + BLOCKER_GRACE;
    return false;
  };
  const polling = { what: 'promoting PostgreSQL', every: POLL_INTERVAL, limit };
  return (await until(check, polling, signal)) ? 'done' : 'timed-out';
}

/** Proves that the new primary can write to its disk. */
async function flushed(
  options: ServerOptions,
  connection: Connection,
  before: BeforePromotion,
  signal: AbortSignal,
): Promise<NewTimeline> {
  const { timeline } = before;
  const tail = await checkFork(options, connection, before, signal);
  await connection.query(FLUSH);
  const [row] = await connection.query(
    `SELECT ${WRITTEN_TIMELINE} AS timeline, pg_current_wal_flush_lsn()::text AS position`,
  );
  if (row?.['timeline'] !== timeline) {
    throw new PgcmError(
      'conflict',
      `${placeOf(options.local)} should have been promoted to timeline ${timeline}, but is on timeline ${String(row?.['timeline'])}`,
    );
  }
  const position = parsePosition(textOf(row['position']));
  if (position !== undefined) return { position, tail };
  throw new PgcmError('invalid-answer', `${placeOf(options.local)} reports no LSN`);
}
