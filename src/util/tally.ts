/**
 * Counts events by kind. The counters for `kinds` exist from the start, with the value 0. Otherwise a counter would
 * first appear with the value 1. Prometheus would then miss the first event, because it would see no rise from 0 to 1.
 */
export class Tally<K extends string = string> implements Iterable<readonly [K, number]> {
  readonly #counts = new Map<K, number>();

  constructor(kinds: Iterable<K> = []) {
    for (const kind of kinds) this.#counts.set(kind, 0);
  }

  add(kind: K): void {
    this.#counts.set(kind, this.of(kind) + 1);
  }

  of(kind: K): number {
    return this.#counts.get(kind) ?? 0;
  }

  [Symbol.iterator](): IterableIterator<[K, number]> {
    return this.#counts.entries();
  }
}
