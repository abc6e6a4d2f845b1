import type { ConsoleClient, ConsoleRow } from './console-connection.js';

/**
 * Reads SHOW POOLS without the dead pools: those that are unused, and whose login was found closed. Nobody asks about their
 * logins again, so such a pool counts again only when a client uses it.
 */
export class LivingPools {
  readonly #console: Pick<ConsoleClient, 'ask'>;
  readonly #isClosed: (pool: ConsoleRow) => boolean;
  /** Only pools that PgBouncer had at the last read. */
  #dead: ReadonlySet<string> = new Set();

  constructor(console: Pick<ConsoleClient, 'ask'>, isClosed: (pool: ConsoleRow) => boolean) {
    this.#console = console;
    this.#isClosed = isClosed;
  }

  async read(signal: AbortSignal): Promise<readonly ConsoleRow[]> {
    const dead = new Set<string>();
    const rows = await this.#console.ask('SHOW POOLS', signal, (database, user) => {
      const key = `${database}\0${user}`;
      const isDead = this.#dead.has(key) || this.#isClosed({ database, user });
      if (isDead) dead.add(key);
      return isDead;
    });
    this.#dead = dead;
    return rows;
  }
}
