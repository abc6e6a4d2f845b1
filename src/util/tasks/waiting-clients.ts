import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../time/clock.js';
import type { Chore } from './chores.js';
import { anyChanged, Latest, type Changing } from './latest.js';

/** After the RESUME, clients still wait for PgBouncer's logins to the new primary. */
export const FIRST_LOGINS: Milliseconds = 300;

/** Clients that wait for longer than this do not wait for a processor. */
export const LONGEST_HOLD_BACK: Milliseconds = 2_000;

/** A reason for which work can no longer wait. `isUrgent` is asked again after each change of an input. */
interface Exception {
  readonly isUrgent: () => boolean;
  readonly inputs: readonly Changing[];
}

/**
 * The one signal of a daemon that clients are waiting. Work that can wait gives way to them. "Work that gives way" in
 * docs/developers/architecture.md says which work must not.
 */
export class WaitingClients {
  readonly #endsAt = new Latest<Milliseconds>(Number.NEGATIVE_INFINITY);
  #cause: string | undefined;

  /** @param cause what the clients wait for, or undefined once they are resumed. Each cause has its own time limit. */
  see(cause: string | undefined): void {
    if (cause === this.#cause) return;
    this.#cause = cause;
    this.#endsAt.set(monotonic() + (cause === undefined ? FIRST_LOGINS : LONGEST_HOLD_BACK));
  }

  get comeFirst(): boolean {
    return monotonic() < this.#endsAt.value;
  }

  /** Waits while the clients come first. Even a series of pauses cannot starve the caller. Never rejects. */
  async giveWay(signal: AbortSignal, unless?: Exception): Promise<void> {
    const latest = monotonic() + LONGEST_HOLD_BACK + FIRST_LOGINS;
    const left = (): Milliseconds => Math.ceil(Math.min(latest, this.#endsAt.value) - monotonic());
    while (left() > 0 && !signal.aborted && unless?.isUrgent() !== true)
      await anyChanged([this.#endsAt, ...(unless?.inputs ?? [])], signal, left());
  }

  /** The same chore, but each look gives way first. Its snapshot can then be old. */
  deferring<Snapshot>(chore: Chore<Snapshot>): Chore<Snapshot> {
    return {
      name: chore.name,
      every: chore.every ?? 0,
      begin: async (signal) => chore.begin?.(signal),
      look: async (signal, snapshot) => {
        await this.giveWay(signal);
        if (!signal.aborted) await chore.look(signal, snapshot);
      },
      end: async () => chore.end?.(),
    };
  }
}
