import {
  nextPace,
  QUICK_PACE,
  SLOW_WRITE,
  standsOut,
  type DiskHealth,
  type Volume,
  type WriteOutcome,
} from '../../domain/checks/disk-health.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';

// These spans are in ticks of DiskCheck. So a time in which this host was paused does not count.

/** The pause between two writes. A slow disk has enough to do. */
const PAUSE = { inDoubt: 2, usual: 5, slow: 10 } as const;

/** A disk hangs if a write takes this long. */
export const HANG_TICKS = 5;

/** How long a write counts as recent. */
const RECENT = 15;

const LEAST_WRITES = 3;

/** Times the test writes to one file system, one at a time. */
export class WriteTimer {
  volume: Volume;
  readonly #write: () => Promise<WriteOutcome>;
  readonly #tick: Milliseconds;
  #now = 0;
  #began: { readonly tick: number; readonly at: Milliseconds } | undefined;
  #ended = -Infinity;
  #writes: readonly { readonly tick: number; readonly took: Milliseconds }[] = [];
  #isLongEnough = false;
  #failures = 0;
  #hangs = false;
  #pace = QUICK_PACE;

  constructor(volume: Volume, write: () => Promise<WriteOutcome>, tick: Milliseconds) {
    this.volume = volume;
    this.#write = write;
    this.#tick = tick;
  }

  /** Undefined while nothing is known. */
  get health(): DiskHealth | undefined {
    const fault = this.#hangs ? 'hangs' : this.#failures > 1 ? 'fails' : undefined;
    if (fault !== undefined) return { ...this.volume, ...QUICK_PACE, fault };
    return this.#writes.length > 0 ? { ...this.volume, ...this.#pace } : undefined;
  }

  /** The time of the last write, or of the current one if that is longer already. */
  get latest(): Milliseconds {
    return Math.max(this.#writes.at(-1)?.took ?? 0, this.#began ? monotonic() - this.#began.at : 0);
  }

  tick(): void {
    this.#now += 1;
    const waiting = this.#waitingTicks;
    this.#hangs ||= waiting >= HANG_TICKS;
    const recent = this.#writes.map(({ took }) => took);
    // A write can begin just before a tick.
    this.#pace = nextPace(this.#pace, recent, this.#isLongEnough, waiting > 1 ? this.latest : 0);
  }

  /** @param isUrgent something suggests that the last result is outdated */
  writeIfDue(isUrgent: boolean): void {
    if (this.#began !== undefined || this.#now - this.#ended < (isUrgent ? 1 : this.#pause)) return;
    this.#began = { tick: this.#now, at: monotonic() };
    void this.#write().then((outcome) => this.#note(outcome));
  }

  get #waitingTicks(): number {
    return this.#now - (this.#began?.tick ?? this.#now);
  }

  get #pause(): number {
    if (this.#hangs) return 0;
    const isChanging = standsOut(this.latest, this.#pace) || this.latest < this.#pace.usual / 2;
    if (isChanging || this.#failures > 0) return PAUSE.inDoubt;
    return this.#pace.usual >= SLOW_WRITE ? PAUSE.slow : PAUSE.usual;
  }

  #note(outcome: WriteOutcome): void {
    [this.#began, this.#ended] = [undefined, this.#now];
    this.#failures = outcome === 'failed' ? this.#failures + 1 : 0;
    // A disk near the limit must not change its state with each write.
    this.#hangs &&= typeof outcome === 'number' && outcome >= (HANG_TICKS * this.#tick) / 2;
    if (outcome === 'untried') [this.#writes, this.#isLongEnough, this.#pace] = [[], false, QUICK_PACE];
    if (typeof outcome !== 'number') return;
    const all = [...this.#writes, { tick: this.#now, took: outcome }];
    this.#writes = all.filter(
      ({ tick }, at) => this.#now - tick <= RECENT || at >= all.length - LEAST_WRITES,
    );
    this.#isLongEnough ||= this.#writes.length < all.length;
  }
}
