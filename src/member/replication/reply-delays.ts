import { CLEARLY } from '../../domain/checks/disk-health.js';
import type { ReplicationSnapshot } from '../../domain/replication/replication.js';
import type { Milliseconds } from '../../domain/time.js';

/** A delay counts only from the next look, so this mean takes many commits that wait for over 100 ms. */
const NOTABLE: Milliseconds = 25;

const WINDOW: Milliseconds = 5_000;

/** One stall touches at most two windows, because PostgreSQL ends a stream that is silent for longer. */
const WINDOWS_IN_A_ROW = 3;

/**
 * Measures how late each standby confirms the primary's WAL. Unlike a test of its disk, this shows a bad link or a
 * starved host too, but only while clients write.
 */
export class ReplyDelays {
  /** The primary's position at each look of the last window's length. */
  #flushed: readonly { readonly position: bigint; readonly at: Milliseconds }[] = [];
  #window = { since: -Infinity, looks: 0, delays: new Map<string, readonly Milliseconds[]>() };
  /** The mean delays of the last windows. They lack a standby that has not streamed throughout. */
  #means: readonly ReadonlyMap<string, Milliseconds>[] = [];

  see({ flushed, walsenders }: ReplicationSnapshot, now: Milliseconds): void {
    if (now - this.#window.since >= WINDOW) this.#nextWindow(now);
    this.#flushed = [...this.#flushed.filter(({ at }) => now - at < WINDOW), { position: flushed, at: now }];
    const { delays } = this.#window;
    this.#window.looks += 1;
    for (const { name, flushed: confirmed = 0n } of walsenders.filter(({ state }) => state === 'streaming')) {
      const owedSince = this.#flushed.find(({ position }) => position > confirmed)?.at ?? now;
      delays.set(name, [...(delays.get(name) ?? []), now - owedSince]);
    }
  }

  isMuchLater(own: string, other: string): boolean {
    const isLater = (means: ReadonlyMap<string, Milliseconds>): boolean =>
      (means.get(own) ?? 0) >= Math.max(NOTABLE, CLEARLY * (means.get(other) ?? Infinity));
    return this.#means.length === WINDOWS_IN_A_ROW && this.#means.every(isLater);
  }

  #nextWindow(now: Milliseconds): void {
    const { since, looks, delays } = this.#window;
    const whole = [...delays].filter(([, all]) => all.length === looks);
    const means = new Map(whole.map(([name, all]) => [name, all.reduce((sum, one) => sum + one) / looks]));
    // After a gap, for example a time as a standby, the old windows say nothing.
    this.#means = now - since < 2 * WINDOW ? [...this.#means, means].slice(-WINDOWS_IN_A_ROW) : [];
    this.#window = { since: now, looks: 0, delays: new Map() };
  }
}
