import type { Socket } from 'node:net';
import { Latest } from '../../../util/tasks/latest.js';

/** More than one, so that a single frozen backend does not shut pgcm out. */
const MAX_ABANDONED = 3;

/**
 * The logins that this process has given up, and that the server still works on. Each keeps a connection slot, for
 * example while it waits for a lock. So further logins wait here instead.
 *
 * This is only for a Unix socket, where the end of a backend is never missed. For TCP, see process/orphaned-logins.ts.
 */
export class AbandonedLogins {
  readonly #counts = new Map<string, number>();
  readonly #ended = new Latest(0);

  /** Closes only this side of the connection. The other side closes when the backend exits. */
  add(target: string, socket: Socket): void {
    this.#count(target, 1);
    socket.once('close', () => {
      this.#count(target, -1);
      this.#ended.set(this.#ended.value + 1);
    });
    socket.removeAllListeners('data').end().resume().unref();
  }

  /** Also returns when the signal is aborted. */
  async untilFew(target: string, signal: AbortSignal): Promise<void> {
    while (!signal.aborted && (this.#counts.get(target) ?? 0) >= MAX_ABANDONED)
      await this.#ended.changed(undefined, signal);
  }

  #count(target: string, change: number): void {
    const count = (this.#counts.get(target) ?? 0) + change;
    if (count === 0) this.#counts.delete(target);
    else this.#counts.set(target, count);
  }
}
