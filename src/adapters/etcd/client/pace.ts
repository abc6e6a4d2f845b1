import type { Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';

/** A request may take this many times as long as the slowest recent one, and as its limit. */
export const MOST_STRETCH = 4;

/** Between writes, even an etcd on slow disks answers reads at once. So quick answers do not end a slow time. */
const REMEMBERED_FOR: Milliseconds = 15_000;

/**
 * How slowly etcd works at the moment. Requests that give up or go to a second member too early only add to its work,
 * until none succeeds. Only answers count, so an etcd that is down is given no extra time.
 */
export class EtcdPace {
  /** The answers that no later one has exceeded, oldest and slowest first. */
  #slowest: readonly { readonly took: Milliseconds; readonly at: Milliseconds }[] = [];

  /** @param took how long the member that has answered has needed */
  note(took: Milliseconds): void {
    this.#slowest = [...this.#recent.filter((one) => one.took > took), { took, at: monotonic() }];
  }

  /** The time limit of a request that usually has this one. */
  limit(usual: Milliseconds): Milliseconds {
    return Math.max(usual, MOST_STRETCH * Math.min(usual, this.#took));
  }

  /** How long to wait for one member before the next is asked too. */
  patience(usual: Milliseconds, limit: Milliseconds): Milliseconds {
    return Math.max(usual, Math.min(2 * this.#took, limit / 2));
  }

  get #took(): Milliseconds {
    return this.#recent[0]?.took ?? 0;
  }

  get #recent(): readonly { readonly took: Milliseconds; readonly at: Milliseconds }[] {
    return this.#slowest.filter(({ at }) => monotonic() - at < REMEMBERED_FOR);
  }
}
