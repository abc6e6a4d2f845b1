import { hasCode } from '../../../domain/errors.js';
import type { ConsoleClient } from '../console-connection.js';

/** With this default_pool_size, a pool that has a server connection opens no other. */
const SMALLEST = '1';

/** An aborted SET could still arrive after the SET that undoes it. So only pgbouncer-timeout limits these commands. */
const never = new AbortController().signal;

/**
 * Stops the pools from growing just before a PAUSE, so that the PAUSE interrupts no login. Only PgBouncer's memory has
 * the small size, and never its file. The methods run in the order of their calls, and throw like those of `Bouncer`.
 */
export class PoolGrowth {
  readonly #console: Pick<ConsoleClient, 'ask'>;
  /** The size that this process still has to restore. */
  #original: string | undefined;
  #hasRecovered = false;
  #queue: Promise<unknown> = Promise.resolve();

  constructor(console: Pick<ConsoleClient, 'ask'>) {
    this.#console = console;
  }

  stop(): Promise<void> {
    return this.#serially(async () => {
      const size = await this.#size();
      if (size === SMALLEST || !/^\d+$/.test(size)) return;
      // A SET whose answer is lost may still have arrived, so the size is noted first.
      this.#original = size;
      await this.#setSize(SMALLEST);
    });
  }

  /** Undoes `stop`, unless a RELOAD or an administrator has set another size since. */
  restore(): Promise<void> {
    return this.#serially(async () => {
      if (this.#original === undefined) return;
      if ((await this.#size()) === SMALLEST) await this.#setSize(this.#original);
      this.#original = undefined;
    });
  }

  /**
   * Undoes the `stop` of an earlier process that has died. Its original size is unknown, so PgBouncer reads its file
   * again. That does no harm if the file itself has the smallest size. After one success, further calls do nothing.
   */
  recover(reload: () => Promise<void>): Promise<void> {
    return this.#serially(async () => {
      if (this.#hasRecovered) return;
      try {
        if ((await this.#size()) === SMALLEST) await reload();
      } catch (error) {
        // PgBouncer logs why it refuses its file. The RELOAD after the correction of the file restores the size.
        if (!hasCode(error, 'refused')) throw error;
      }
      this.#hasRecovered = true;
    });
  }

  async #size(): Promise<string> {
    const settings = await this.#console.ask('SHOW CONFIG', never);
    return String(settings.find(({ key }) => key === 'default_pool_size')?.['value']);
  }

  async #setSize(size: string): Promise<void> {
    await this.#console.ask(`SET default_pool_size=${size}`, never);
  }

  #serially(work: () => Promise<void>): Promise<void> {
    const done = this.#queue.then(work);
    this.#queue = done.catch(() => undefined);
    return done;
  }
}
