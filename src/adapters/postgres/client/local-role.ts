import type { LocalRole, LocalRoles, LocalStandbys } from '../../../domain/replication/local-role.js';
import type { Milliseconds } from '../../../domain/time.js';
import { parsePosition } from '../../../domain/replication/wal-position.js';
import {
  sqlState,
  textOf,
  WRITTEN_TIMELINE,
  type PostgresOptions,
  TOO_MANY_CONNECTIONS,
} from './connection.js';
import { KeptConnection } from './kept-connection.js';
import { WalDisk } from './wal-disk.js';
import { LAG, lagIn, RECEIVER } from './postgres.js';

const QUERY = `
  SELECT (SELECT system_identifier FROM pg_control_system())::text AS system, pg_is_in_recovery() AS in_recovery,
         CASE WHEN pg_is_in_recovery() THEN 0 ELSE ${WRITTEN_TIMELINE} END AS timeline,
         CASE WHEN pg_is_in_recovery() THEN greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn())
              ELSE pg_current_wal_flush_lsn() END::text AS position, pg_last_wal_replay_lsn()::text AS replayed,
         CASE WHEN r.status = 'streaming' THEN r.received_tli END AS received,
         pg_is_in_recovery() AND pg_last_wal_receive_lsn() IS NULL AS before_stream,
         1000 * extract(epoch FROM r.last_msg_receipt_time - r.last_msg_send_time)::float AS clock_ahead, ${LAG}
  FROM ${RECEIVER}`;

/** A standby starts its WAL receiver only when it has read its own files to their end. Without a source, it idles then. */
const IS_IDLE = `
  SELECT FROM pg_stat_activity WHERE backend_type = 'startup'
  AND wait_event IN ('RecoveryWalStream', 'RecoveryRetrieveRetryInterval')`;

const STANDBYS = `
  SELECT current_setting('synchronous_standby_names') AS names,
         ARRAY(SELECT application_name FROM pg_stat_replication WHERE state = 'streaming') AS streaming`;

const CANNOT_CONNECT_NOW = '57P03';

/**
 * Asks the local PostgreSQL whether it is a primary or a standby, and checks that its disk accepts writes. Each of the
 * two tasks uses a separate connection.
 */
export class LocalRoleReader implements LocalRoles {
  readonly #role: KeptConnection;
  readonly #disk: KeptConnection;
  readonly #wal: WalDisk;

  /** @param onEnd called when a shutdown or crash of PostgreSQL closes the connection used by `read()` */
  constructor(options: PostgresOptions, onEnd: () => void) {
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
        lag: lagIn(row),
        clockAhead: Number(row?.['clock_ahead'] ?? 0),
      };
    } catch (error) {
      if (signal.aborted) throw error;
      const cause = error instanceof Error ? error.cause : undefined;
      if (sqlState(cause) === TOO_MANY_CONNECTIONS) return { kind: 'full' };
      return sqlState(cause) === CANNOT_CONNECT_NOW ? { kind: 'starting' } : { kind: 'silent', error };
    }
  }

  flush(limit: Milliseconds, signal: AbortSignal): Promise<void> {
    return this.#wal.check(limit, signal);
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
