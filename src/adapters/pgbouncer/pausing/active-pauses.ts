import type { Bouncer } from '../../../domain/routing/bouncer.js';
import type { Milliseconds } from '../../../domain/time.js';
import { monotonic, timerSpan } from '../../../util/time/clock.js';

/**
 * Why clients are paused.
 *
 * - `request:ID`: the switchover with this ID has asked for the pause through etcd.
 * - `api`: a caller has asked for the pause through the failover API of `pgcm supervise`.
 * - `hold`: the primary is lost.
 */
export type PauseReason = `request:${string}` | 'api' | 'hold';

/** A `PauseReason` without the switchover id. It is used in metrics. */
export type PauseKind = (typeof pauseKinds)[number];

export const pauseKinds = ['request', 'api', 'hold'] as const;

export function kindOfPause(reason: PauseReason): PauseKind {
  return reason === 'api' || reason === 'hold' ? reason : 'request';
}

export interface ActivePause {
  readonly reason: PauseReason;
  /** The time at which the pause ends, on the monotonic clock. It is Infinity if the pause has no time limit. */
  readonly endsAt: Milliseconds;
  /**
   * A strict pause waits for open transactions, and pauses either all PgBouncers or none.
   * A non-strict pause is used when the primary is lost. It does not wait for transactions. It pauses every PgBouncer
   * that can be reached.
   */
  readonly isStrict: boolean;
  /** For each PgBouncer, the databases that pointed to the primary when the pause began. */
  readonly ledBefore: Map<Bouncer, ReadonlySet<string>>;
  /** The PAUSE has failed, and so has the RESUME after it. The pause remains only to repeat that RESUME. */
  readonly hasFailed?: true;
  /** Whether the PAUSE has succeeded, and no RESUME has begun. */
  complete: boolean;
}

/** The pauses that are in force now, at most one per reason. Each pause with a time limit has a timer that ends it. */
export class ActivePauses {
  readonly #pauses = new Map<
    PauseReason,
    { readonly pause: ActivePause; readonly timer: NodeJS.Timeout | undefined }
  >();
  readonly #onExpiry: (pause: ActivePause) => void;

  constructor(onExpiry: (pause: ActivePause) => void) {
    this.#onExpiry = onExpiry;
  }

  get size(): number {
    return this.#pauses.size;
  }

  get reasons(): readonly PauseReason[] {
    return [...this.#pauses.keys()];
  }

  get completeReasons(): readonly PauseReason[] {
    return this.#all.filter(({ complete }) => complete).map(({ reason }) => reason);
  }

  get hasStrict(): boolean {
    return this.#all.some(({ isStrict }) => isStrict);
  }

  /** The time at which all pauses will have ended. Undefined if there is no pause. */
  get endsAt(): Milliseconds | undefined {
    return this.size === 0 ? undefined : Math.max(...this.#all.map(({ endsAt }) => endsAt));
  }

  get #all(): readonly ActivePause[] {
    return [...this.#pauses.values()].map(({ pause }) => pause);
  }

  /**
   * Clears the `complete` flag of every pause. While this flag is set, a periodic check resends PAUSE in case PgBouncer
   * has restarted. Call `markIncomplete()` before a RESUME. Then the check stops resending PAUSE, even if the RESUME
   * fails.
   */
  markIncomplete(): void {
    for (const pause of this.#all) pause.complete = false;
  }

  get(reason: PauseReason): ActivePause | undefined {
    return this.#pauses.get(reason)?.pause;
  }

  /** Adds a pause. An existing pause that has the same reason is replaced. */
  put(pause: ActivePause): void {
    this.delete(pause.reason);
    this.#pauses.set(pause.reason, { pause, timer: this.#timer(pause) });
  }

  delete(reason: PauseReason): void {
    clearTimeout(this.#pauses.get(reason)?.timer);
    this.#pauses.delete(reason);
  }

  clear(): void {
    for (const reason of this.reasons) this.delete(reason);
  }

  /** After this call, the pauses stay in force, but no longer expire. */
  stopTimers(): void {
    for (const { timer } of this.#pauses.values()) clearTimeout(timer);
  }

  #timer(pause: ActivePause): NodeJS.Timeout | undefined {
    if (pause.endsAt === Number.POSITIVE_INFINITY) return undefined;
    const left: Milliseconds = Math.max(0, pause.endsAt - monotonic());
    return setTimeout(() => this.#onExpiry(pause), timerSpan(left));
  }
}
