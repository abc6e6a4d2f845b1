import { Socket } from 'node:net';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { sleep } from '../../util/time/deadline.js';

/** A remote host, and the TCP port that pgcm connects to in order to check that the host is alive. */
export interface WatchedHost {
  readonly host: string;
  readonly port: number;
}

/**
 * The state of the watched host.
 * - `answers`: a program accepts connections on the watched port.
 * - `refuses`: the host is up, but nothing listens on the port.
 * - `silent`: the host has not answered within the time set by the option `silence-timeout`.
 * - `unknown`: pgcm has not watched the host long enough to tell.
 */
export type HostState = 'answers' | 'refuses' | 'silent' | 'unknown';

/** The time between two attempts to connect. */
const INTERVAL: Milliseconds = 100;

/**
 * If pgcm itself stalls for longer than this, it may have missed answers. It then resets the state of the watched host
 * to `unknown`.
 */
const MAX_OWN_STALL: Milliseconds = 3 * INTERVAL;

/**
 * If a host has not answered for this fraction of `silence-timeout`, `isQuiet` becomes true. This early warning gives
 * pgcm time to check through etcd whether the primary on that host is alive (see second-opinion.ts).
 */
const QUIET_FRACTION = 0.4;

/** pgcm logs a warning if this process was frozen for longer than this. */
const FROZEN_AFTER: Milliseconds = 5_000;

/**
 * Monitors another host by repeatedly connecting to one of its TCP ports. The kernel of that host answers, even if its
 * programs are busy. So silence means that the host or the network is down. Connection attempts overlap, so that one
 * lost packet does not make the host look dead.
 */
export class HostWatch {
  readonly #silence: Milliseconds;
  readonly #onChange: () => void;
  readonly #onFrozen: (span: Milliseconds) => void;
  readonly #open = new Set<Socket>();
  #target: WatchedHost | undefined;
  #state: HostState = 'unknown';
  #isQuiet = false;
  /** The start time of the latest connection attempt that got an answer. */
  #heardAt: Milliseconds = 0;
  #longestSilence: Milliseconds = 0;

  /**
   * @param silence - The value of the option `silence-timeout`.
   * @param onChange - Called when `state` or `isQuiet` has changed.
   * @param onFrozen - Called when this process resumes after being frozen for several seconds.
   */
  constructor(silence: Milliseconds, onChange: () => void, onFrozen: (span: Milliseconds) => void) {
    this.#silence = silence;
    this.#onChange = onChange;
    this.#onFrozen = onFrozen;
  }

  get state(): HostState {
    return this.#state;
  }

  /** Whether the host has stopped answering. This is an early warning that `state` may become `silent`. */
  get isQuiet(): boolean {
    return this.#isQuiet;
  }

  get heardAt(): Milliseconds {
    return this.#heardAt;
  }

  /** The longest time between two answers of a watched host. A host that never came back does not count. */
  get longestSilence(): Milliseconds {
    return this.#longestSilence;
  }

  /** @param target the host to watch, or undefined to stop watching */
  watch(target: WatchedHost | undefined): void {
    if (target?.host === this.#target?.host && target?.port === this.#target?.port) return;
    this.#target = target;
    this.#forgetAll();
  }

  async run(signal: AbortSignal): Promise<void> {
    let last = monotonic();
    while ((await sleep(INTERVAL, signal)) === 'elapsed') {
      const now = monotonic();
      // If pgcm woke up late from the sleep, an answer from the host may still be unread. In that case, do not mark the
      // host as quiet.
      const isOnTime = now - last < 2 * INTERVAL;
      if (now - last > MAX_OWN_STALL) this.#forgetAll();
      if (now - last > FROZEN_AFTER) this.#onFrozen(now - last);
      last = now;
      if (this.#target === undefined) continue;
      const silence = now - this.#heardAt;
      if (silence >= this.#silence) this.#change('silent');
      else if (isOnTime && silence >= Math.max(2 * INTERVAL, QUIET_FRACTION * this.#silence)) {
        this.#change(this.#state, true);
      }
      this.#connect(this.#target, now);
    }
    this.#forgetAll();
  }

  #forgetAll(): void {
    for (const socket of this.#open) socket.destroy();
    this.#open.clear();
    this.#heardAt = monotonic();
    this.#change('unknown');
  }

  #connect(target: WatchedHost, began: Milliseconds): void {
    const socket = new Socket();
    this.#open.add(socket);
    const heard = (state: HostState): void => {
      if (!this.#open.has(socket)) return;
      this.#longestSilence = Math.max(this.#longestSilence, monotonic() - this.#heardAt);
      this.#heardAt = Math.max(this.#heardAt, began);
      this.#change(state);
    };
    socket.once('connect', () => {
      heard('answers');
      socket.destroy();
    });
    socket.once('error', (error: NodeJS.ErrnoException) => {
      // Only these two errors prove that the watched host is up. All other errors come from the local host or from a
      // router.
      if (error.code === 'ECONNREFUSED' || error.code === 'ECONNRESET') heard('refuses');
    });
    socket.once('close', () => this.#open.delete(socket));
    socket.setTimeout(4 * this.#silence, () => socket.destroy());
    socket.connect(target);
  }

  #change(state: HostState, isQuiet = state === 'silent'): void {
    if (state === this.#state && isQuiet === this.#isQuiet) return;
    this.#state = state;
    this.#isQuiet = isQuiet;
    this.#onChange();
  }
}
