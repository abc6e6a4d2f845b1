import type { Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';
import { textOf, withConnection, type PostgresOptions } from '../client/connection.js';
import type { RoundLogin } from '../client/round-login.js';

/**
 * How long a primary keeps old rows for a standby that is not connected. After a shorter interruption, the standby's
 * queries continue without a recovery conflict.
 */
const GRACE_PERIOD: Milliseconds = 30_000;

/** The message "hot standby feedback" with all fields zero, which means: this standby needs no old rows. */
const NO_FEEDBACK = Buffer.concat([Buffer.from('h'), Buffer.alloc(24)]);

/**
 * Clears the xmin of slots that nobody uses. With hot_standby_feedback, a slot keeps the last xmin of its standby for
 * ever, and VACUUM cannot remove newer rows. A former primary even passes the xmin of its slots on to the new primary.
 */
export class XminRelease {
  readonly #local: PostgresOptions;
  readonly #grace: Milliseconds;
  /** When each unused slot was first seen with its present xmin. The key consists of the slot's name and its xmin. */
  #idleSince: ReadonlyMap<string, Milliseconds> = new Map();

  constructor(local: PostgresOptions, grace: Milliseconds = GRACE_PERIOD) {
    this.#local = local;
    this.#grace = grace;
  }

  async update(login: RoundLogin, slots: readonly string[], signal: AbortSignal): Promise<void> {
    const idle = await login.step(signal, (connection) =>
      connection.query(
        `SELECT slot_name::text AS name, concat_ws(' ', slot_name, xmin, catalog_xmin) AS key,
                pg_is_in_recovery() AS on_standby
         FROM pg_replication_slots
         WHERE slot_name = ANY ($1::text[]) AND slot_type = 'physical' AND NOT active
           AND (xmin IS NOT NULL OR catalog_xmin IS NOT NULL)`,
        [slots],
      ),
    );
    const now = monotonic();
    const since = (key: unknown): Milliseconds => this.#idleSince.get(textOf(key)) ?? now;
    this.#idleSince = new Map(idle.map(({ key }) => [textOf(key), since(key)]));
    for (const { name, key, on_standby: isOnStandby } of idle) {
      if (isOnStandby === true || now - since(key) >= this.#grace) await this.#clear(textOf(name), signal);
    }
  }

  /**
   * No SQL function clears an xmin, and a recreated slot would give up the WAL that its member needs. So pgcm streams
   * from the slot for a moment, and sends empty feedback. It confirms no WAL, so the slot keeps its position.
   */
  async #clear(slot: string, signal: AbortSignal): Promise<void> {
    const options = { ...this.#local, isReplication: true };
    await withConnection(options, options.timeout, signal, async (connection) => {
      // No member has a space in its name, so nothing mistakes this connection for a standby.
      await connection.query(`SET application_name = 'pgcm slots'`);
      const [system] = await connection.query('IDENTIFY_SYSTEM');
      // A slot's name consists of letters, digits and underscores.
      const command = `START_REPLICATION SLOT "${slot}" PHYSICAL ${textOf(system?.['xlogpos'])}`;
      await connection.sendInStream(command, NO_FEEDBACK);
    });
  }
}
