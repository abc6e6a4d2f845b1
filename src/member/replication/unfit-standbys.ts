import type { Milliseconds } from '../../domain/time.js';

/** A change of the synchronous standbys stalls commits for a moment. A restart of pgcm on a standby is not worth it. */
const GRACE: Milliseconds = 5_000;

/** Tracks for how long entitled standbys have been unable to take over. */
export class UnfitStandbys {
  #since: ReadonlyMap<string, Milliseconds> = new Map();

  /** Returns those of the `unfit` standbys that have been unfit in every call for some seconds. */
  lasting(unfit: readonly string[], now: Milliseconds): readonly string[] {
    this.#since = new Map(unfit.map((name) => [name, this.#since.get(name) ?? now]));
    return [...this.#since].filter(([, since]) => now - since >= GRACE).map(([name]) => name);
  }
}
