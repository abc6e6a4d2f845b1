import type { Milliseconds } from '../../domain/time.js';

/** A promotion replays less than this in a moment. */
const LARGE = 16n * 1024n * 1024n;

/** A query or a setting can hold the replay up. Only a promotion ends that. */
const HELD_UP_AFTER: Milliseconds = 1_000;

/** Tells whether a standby is working through a large backlog of WAL. See `View.hasBacklog`. */
export class Backlog {
  #replayed: bigint | undefined;
  #movedAt: Milliseconds = -Infinity;

  isShrinking(received: bigint, replayed: bigint | undefined, now: Milliseconds): boolean {
    if (replayed !== this.#replayed) [this.#replayed, this.#movedAt] = [replayed, now];
    return replayed !== undefined && received - replayed > LARGE && now - this.#movedAt < HELD_UP_AFTER;
  }
}
