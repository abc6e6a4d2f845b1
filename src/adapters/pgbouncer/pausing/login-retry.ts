import { LOGIN_RETRY_WHILE_PAUSED, type Bouncer } from '../../../domain/routing/bouncer.js';
import { describeError } from '../../../domain/errors.js';
import { events } from '../../../domain/events.js';
import type { Log } from '../../../domain/log.js';
import type { Limit } from '../../../domain/time.js';
import { runWithDeadline } from '../../../util/time/deadline.js';

/**
 * If PgBouncer fails to log in to PostgreSQL, it waits for server_login_retry (15 s by default) before it tries again.
 * This class shortens the setting during a pause, so that PgBouncer reaches the new primary quickly. Some time after
 * the RESUME, the caller uses `restore` to set the original value again. The methods must not be called concurrently.
 */
export class LoginRetry {
  readonly #log: Log;
  /** The time limit for each SET command that restores server_login_retry. */
  readonly #timeout: Limit;
  /**
   * Maps each PgBouncer with a shortened server_login_retry to the original value. That value is unknown (undefined) if
   * an earlier pgcm process had already shortened the setting.
   */
  readonly #originalValues = new Map<Bouncer, string | undefined>();

  constructor(timeout: Limit, log: Log) {
    this.#timeout = timeout;
    this.#log = log;
  }

  isShort(bouncer: Bouncer): boolean {
    return this.#originalValues.has(bouncer);
  }

  /**
   * Shortens server_login_retry. Sends the SET command on every call, because a RELOAD may have restored the original
   * value since the last call.
   */
  async shorten(bouncer: Bouncer, signal: AbortSignal): Promise<void> {
    if (!this.#originalValues.has(bouncer)) {
      const value = await bouncer.setting('server_login_retry', signal);
      this.#originalValues.set(bouncer, value === LOGIN_RETRY_WHILE_PAUSED ? undefined : value);
    }
    await bouncer.set('server_login_retry', LOGIN_RETRY_WHILE_PAUSED, signal);
  }

  /** Restores the original server_login_retry on each PgBouncer. Logs errors instead of throwing them. */
  async restore(signal: AbortSignal): Promise<void> {
    for (const [bouncer, value] of this.#originalValues) {
      // The original value is not known here. The next RELOAD restores it.
      if (value === undefined) continue;
      try {
        await runWithDeadline(
          `restoring server_login_retry on ${bouncer.name}`,
          this.#timeout,
          signal,
          (on) => bouncer.set('server_login_retry', value, on),
        );
      } catch (error) {
        // Only log the error, because the next RELOAD restores the original value.
        this.#log.warn(events.pgbouncerError, { bouncer: bouncer.name, error: describeError(error) });
      }
    }
    this.#originalValues.clear();
  }
}
