import type { Overrides } from '../../../domain/routing/overrides.js';
import type { Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';
import type { ConsoleClient, ConsoleRow } from '../console-connection.js';
import { readConnectionLimits } from './connection-limits.js';

/** With this setting, a pool that has clients logs in although none of them waits. */
const WAKING = { min_pool_size: (usual: string): string => (usual === '0' ? '1' : usual) };

/** The setting applies to all pools. More could exceed this host's usual share of max_connections. */
export const MOST_POOLS_TO_WAKE = 40;

/** Long enough for other pools to close the connections of a burst. PgBouncer tries three times a second. */
const KEEPS_TRYING: Milliseconds = 120_000;

export const poolOf = ({ database, user }: ConsoleRow): string => JSON.stringify([database, user]);

/** A connection to the former primary does not count, because it is about to be closed. */
export const isReady = (server: ConsoleRow): boolean =>
  server['state'] !== 'new' && Number(server['close_needed']) === 0;

/** Makes idle pools log in. Only a login that succeeds makes PgBouncer forget one that has failed. */
export class PoolWaker {
  readonly #console: ConsoleClient;
  readonly #overrides: Overrides;
  readonly #adminDatabase: string;
  #endsAt: Milliseconds | undefined;

  constructor(console: ConsoleClient, overrides: Overrides, adminDatabase: string) {
    this.#console = console;
    this.#overrides = overrides;
    this.#adminDatabase = adminDatabase;
  }

  begin(signal: AbortSignal): Promise<void> {
    this.#endsAt = monotonic() + KEEPS_TRYING;
    return this.#overrides.declare('idle-pools', WAKING, signal);
  }

  /** A pause would break these logins. `endIfDone` goes on with them. */
  suspend(signal: AbortSignal): Promise<void> {
    return this.#overrides.withdraw('idle-pools', signal);
  }

  /** PostgreSQL may refuse the very login that `begin` has caused. To stop then would spoil a pool that was sound. */
  async endIfDone(signal: AbortSignal): Promise<void> {
    const endsAt = this.#endsAt;
    if (endsAt === undefined) return;
    const wasSuspended = this.#overrides.stateOf('idle-pools') === 'none';
    const isDone = monotonic() >= endsAt || (await this.#haveAllLoggedIn(signal));
    if (this.#endsAt !== endsAt) return;
    if (isDone) this.#endsAt = undefined;
    if (isDone || wasSuspended) await this.#overrides.declare('idle-pools', isDone ? {} : WAKING, signal);
  }

  async #haveAllLoggedIn(signal: AbortSignal): Promise<boolean> {
    const servers = await this.#console.ask('SHOW SERVERS', signal);
    const served = new Set(servers.filter(isReady).map(poolOf));
    const empty = (await this.#console.ask('SHOW POOLS', signal))
      .filter((pool) => pool['database'] !== this.#adminDatabase && Number(pool['cl_active']) > 0)
      .filter((pool) => !served.has(poolOf(pool)));
    if (empty.length === 0) return true;
    // At PgBouncer's own limits, an idle pool does not even try.
    const isAtLimit = await readConnectionLimits(this.#console, signal);
    return empty.every((pool) => isAtLimit(pool, servers));
  }
}
