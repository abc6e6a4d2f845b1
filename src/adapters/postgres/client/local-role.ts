import type { LocalRole, LocalRoles, LocalStandbys } from '../../../domain/replication/local-role.js';
import type { Milliseconds } from '../../../domain/time.js';
import { parsePosition } from '../../../domain/replication/wal-position.js';
import { textOf, WRITTEN_TIMELINE, type PostgresOptions } from './connection.js';
import { KeptConnection } from './kept-connection.js';
import { WalDisk } from './wal-disk.js';
import { LAG, lagIn, RECEIVER } from './postgres.js';
import { excuseAt, failureOf } from '../process/waits.js';
import { oneLine } from '../../../domain/one-line.js';
import { quoteStatement, Statement } from '../../../domain/checks/statements.js';

const QUERY = `
  SELECT (SELECT system_identifier FROM pg_control_system())::text AS system, pg_is_in_recovery() AS in_recovery,
         CASE WHEN pg_is_in_recovery() THEN 0 ELSE ${WRITTEN_TIMELINE} END AS timeline,
         CASE WHEN pg_is_in_recovery() THEN greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn())
              ELSE pg_current_wal_flush_lsn() END::text AS position, pg_last_wal_replay_lsn()::text AS replayed,
         CASE WHEN r.status = 'streaming' THEN r.received_tli END AS received, r.sender_host, r.sender_port,
         pg_is_in_recovery() AND pg_last_wal_receive_lsn() IS NULL AS before_stream,
         1000 * extract(epoch FROM r.last_msg_receipt_time - r.last_msg_send_time)::float AS clock_ahead, ${LAG}
  FROM ${RECEIVER}`;

/** A standby starts its WAL receiver only when it has read its own files to their end. Without a source, it idles then. */
const IS_IDLE = `
  SELECT FROM pg_stat_activity WHERE backend_type = 'startup'
  AND wait_event IN ('RecoveryWalStream', 'RecoveryRetrieveRetryInterval')`;

const STANDBYS = `
  SELECT current_setting('synchronous_standby_names') AS names,
         ARRAY(SELECT application_name FROM pg_stat_get_wal_senders() AS w JOIN pg_stat_get_activity(NULL) USING (pid)
               WHERE w.state = 'streaming') AS streaming`;

/** Catalogs have OIDs below 16384. The functions, unlike their views, read none of the shared catalogs. */
const CATALOG_LOCKER = `
  SELECT pid, application_name, left(query, 100) AS query, array_to_string((pg_blocking_pids(pid))[:3], ', ') AS behind
  FROM pg_lock_status() AS l JOIN pg_stat_get_activity(NULL) AS a USING (pid)
  WHERE mode = 'AccessExclusiveLock' AND locktype = 'relation' AND relation < 16384
  ORDER BY l.database, xact_start LIMIT 1`;

/** If the lock blocks the query above too, status must still answer in time. */
const LOCKER_LIMIT: Milliseconds = 500;

/** After this time, a backend that sleeps has certainly received its statement. */
const OVERDUE: Milliseconds = 250;

const END_OWN_SESSIONS = `
  SELECT pg_terminate_backend(pid) FROM pg_stat_get_activity(NULL)
  WHERE application_name IN ('pgcm', 'pgcm check') AND datid IS NOT NULL AND pid <> pg_backend_pid()`;

/**
 * Asks the local PostgreSQL whether it is a primary or a standby, and checks that its disk accepts writes. Each of the
 * two tasks uses a separate connection.
 */
export class LocalRoleReader implements LocalRoles {
  readonly #options: PostgresOptions;
  readonly #role: KeptConnection;
  readonly #disk: KeptConnection;
  readonly #wal: WalDisk;

  /** @param onEnd called when a shutdown or crash of PostgreSQL closes the connection used by `read()` */
  constructor(options: PostgresOptions, onEnd: () => void) {
    this.#options = options;
    this.#role = new KeptConnection(options, onEnd);
    this.#disk = new KeptConnection(options, () => undefined);
    this.#wal = new WalDisk(this.#disk);
  }

  async read(signal: AbortSignal): Promise<LocalRole> {
    try {
      let [row] = await this.#role.query(QUERY, signal);
      let readsOwnWal = row?.['before_stream'] === true;
      if (readsOwnWal && (await this.#role.query(IS_IDLE, signal)).length > 0) {
        // The replay may have gone on since the first answer.
        [row] = await this.#role.query(QUERY, signal);
        readsOwnWal = false;
      }
      return {
        kind: 'answered',
        system: textOf(row?.['system']),
        inRecovery: row?.['in_recovery'] !== false,
        timeline: Number(row?.['timeline'] ?? 0),
        position: parsePosition(textOf(row?.['position'])) ?? 0n,
        replayed: parsePosition(textOf(row?.['replayed'])),
        ...(readsOwnWal && { readsOwnWal }),
        receives: typeof row?.['received'] === 'number',
        received: Number(row?.['received'] ?? 0),
        ...(typeof row?.['sender_host'] === 'string' && {
          sender: { host: row['sender_host'], port: Number(row['sender_port']) },
        }),
        lag: lagIn(row),
        clockAhead: Number(row?.['clock_ahead'] ?? 0),
      };
    } catch (error) {
      if (signal.aborted) throw error;
      return { kind: 'failed', ...failureOf(error, this.#options, this.#role.backend) };
    }
  }

  flush(limit: Milliseconds, signal: AbortSignal): Promise<void> {
    return this.#wal.check(limit, signal, () => {
      const { backend, busyFor } = this.#disk;
      // A login that waits says nothing about the disk. LoginCheck judges that.
      return backend === undefined ? 'closed' : excuseAt(this.#options, backend, busyFor >= OVERDUE);
    });
  }

  async catalogLocker(signal: AbortSignal): Promise<string | undefined> {
    if (this.#disk.backend === undefined) return undefined;
    const [row] = await this.#disk.query(CATALOG_LOCKER, signal, LOCKER_LIMIT).catch(() => []);
    if (row === undefined) return undefined;
    const behind = textOf(row['behind']);
    const session = `PID ${Number(row['pid'])} (${textOf(row['application_name'])})`;
    const state = behind === '' ? 'has it' : `waits for it behind PID ${behind}`;
    // `withoutStatements` hides what follows this label.
    return oneLine(`${session} ${state}. QUERY: ${quoteStatement(new Statement(textOf(row['query'])))}`);
  }

  async endOwnSessions(signal: AbortSignal): Promise<void> {
    // In a fast shutdown, the sessions end by themselves.
    if (this.#role.backend !== undefined)
      await this.#role.query(END_OWN_SESSIONS, signal).catch(() => undefined);
    this.close();
  }

  async standbys(signal: AbortSignal): Promise<LocalStandbys> {
    const [row] = await this.#role.query(STANDBYS, signal);
    const streaming = row?.['streaming'];
    return {
      names: textOf(row?.['names']),
      streaming: Array.isArray(streaming) ? streaming.map(textOf) : [],
    };
  }

  close(): void {
    this.#role.close();
    this.#disk.close();
  }
}
