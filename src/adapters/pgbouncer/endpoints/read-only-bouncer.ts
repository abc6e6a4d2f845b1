import type { Milliseconds } from '../../../domain/time.js';
import { until } from '../../../util/time/until.js';
import { ConsoleClient, type ConsoleOptions } from '../console-connection.js';
import type { LaneFile } from '../relayed/lane-file.js';
import { RelayedPgBouncer } from '../relayed/relayed-bouncer.js';

/** A login to a standby without power never ends, and must not delay the RELOAD that avoids this standby. */
const LONGEST_LOGIN: Milliseconds = 500;
const CHECK_INTERVAL: Milliseconds = 5;

/**
 * The PgBouncer of the read-only endpoint, whose hosts change while its clients are not paused. A RELOAD that interrupts
 * a login makes PgBouncer refuse statements until the next login: see docs/developers/architecture.md.
 */
export class ReadOnlyBouncer extends RelayedPgBouncer {
  readonly #console: ConsoleClient;

  constructor(options: ConsoleOptions, file?: LaneFile) {
    super(options, file);
    this.#console = new ConsoleClient(options);
  }

  override async reload(signal: AbortSignal): Promise<void> {
    const areLoggedIn = async (): Promise<boolean> =>
      !(await this.#console.ask('SHOW POOLS', signal, 'unused')).some(
        (pool) => Number(pool['sv_login']) > 0 && pool['pool_mode'] !== 'session',
      );
    const waiting = { what: 'waiting for logins', every: CHECK_INTERVAL, limit: LONGEST_LOGIN };
    await this.reloadWith(
      () => this.loader.reload(() => until(areLoggedIn, waiting, signal), signal),
      signal,
    );
  }
}
