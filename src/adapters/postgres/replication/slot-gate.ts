import { COPYING, GATE, gateFor } from '../../../domain/replication/failover-slots.js';
import type { Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';
import { textOf, type Connection } from '../client/connection.js';
import { IS_COPYING } from '../client/slot-conditions.js';
import { setWhileRunning, type Settings } from '../settings/settings.js';

const IS_NEEDED = `${IS_COPYING} OR EXISTS (SELECT FROM pg_get_replication_slots() WHERE failover)`;

const LOOK = `
  SELECT ${IS_NEEDED} AS is_needed, ${IS_COPYING} AS is_announced, current_setting('${GATE}') AS gate,
         pg_current_wal_flush_lsn()::text AS position`;

const HAVE_FLUSHED = `
  SELECT FROM unnest(string_to_array($1, ',')) AS name LEFT JOIN pg_get_replication_slots() ON slot_name = name
  HAVING count(*) = count(*) FILTER (WHERE restart_lsn >= $2::pg_lsn)`;

/**
 * A new copy is ready only after its slot has passed a list of the running transactions in the WAL. PostgreSQL writes
 * such a list every 15 s, and none while it is idle.
 */
const HELP_SLOTS_ADVANCE = `
  SELECT pg_log_standby_snapshot() WHERE EXISTS (
    SELECT FROM pg_get_replication_slots()
    WHERE failover AND active AND catalog_xmin <> xid(pg_snapshot_xmin(pg_current_snapshot())))`;

const REPEAT_INTERVAL: Milliseconds = 2_000;

/**
 * Keeps synchronized_standby_slots on the primary in step with synchronous_standby_names. It changes nothing until
 * there is a failover slot. The connection must hold NAMES_LOCK.
 */
export class SlotGate {
  readonly #connection: Connection;
  #isNeeded: boolean;
  /** The end of the WAL when the gate was seen in effect. A consumer may have read this far without it. */
  #position: string | undefined;
  #last: { readonly what: string; readonly at: Milliseconds } | undefined;

  private constructor(connection: Connection, isNeeded: boolean) {
    this.#connection = connection;
    this.#isNeeded = isNeeded;
  }

  /** The server must fulfil CAN_COPY. */
  static async on(connection: Connection): Promise<SlotGate> {
    const [row] = await connection.query(`SELECT ${IS_NEEDED} AS is_needed`);
    return new SlotGate(connection, row?.['is_needed'] === true);
  }

  /** Returns what to set before synchronous_standby_names is set to `names`, so that one reload applies both. */
  prepare(names: string): Settings {
    this.#position = undefined;
    return this.#isNeeded ? { [GATE]: gateFor(names) } : {};
  }

  /** See `ReplicationSession.keepGate`. */
  async keep(names: string): Promise<void> {
    const connection = this.#connection;
    const [row = {}] = await connection.query(LOOK);
    this.#isNeeded ||= row['is_needed'] === true;
    if (!this.#isNeeded) return;
    const gate = gateFor(names);
    if (row['gate'] !== gate) {
      this.#position = undefined;
      if (this.#isDue(GATE)) await setWhileRunning(connection, { [GATE]: gate });
    } else if (row['is_announced'] !== true) {
      this.#position ??= textOf(row['position']);
      const haveFlushed = (await connection.query(HAVE_FLUSHED, [gate, this.#position])).length > 0;
      if (haveFlushed && this.#isDue(COPYING)) await setWhileRunning(connection, { [COPYING]: 'on' });
    } else if (this.#isDue('advance')) {
      await connection.query(HELP_SLOTS_ADVANCE);
    }
  }

  /** `keep` runs several times a second, and a reload has no effect while a configuration file has an error. */
  #isDue(what: string): boolean {
    if (this.#last?.what === what && monotonic() - this.#last.at < REPEAT_INTERVAL) return false;
    this.#last = { what, at: monotonic() };
    return true;
  }
}
