/** The generator has 32 bits, so a higher seed would repeat a lower one. */
export const HIGHEST_SEED = 2 ** 32 - 1;

/** A random number generator (mulberry32). Unlike Math.random, it takes a seed, so its numbers are reproducible. */
export class Random {
  #state: number;

  constructor(seed: number) {
    this.#state = seed >>> 0;
  }

  /** Returns a number in the range [0, 1). */
  next(): number {
    this.#state = (this.#state + 0x6d2b79f5) >>> 0;
    let mixed = this.#state;
    mixed = Math.imul(mixed ^ (mixed >>> 15), mixed | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32;
  }

  between(least: number, most: number): number {
    return least + (most - least) * this.next();
  }

  shuffled<T>(items: readonly T[]): T[] {
    const draws = items.map((item) => ({ item, draw: this.next() }));
    return draws.sort((a, b) => a.draw - b.draw).map(({ item }) => item);
  }
}

/** Uses `draw`, a random number in the range [0, 1), to select an item. */
export function pick<T>(draw: number, items: readonly T[]): T | undefined {
  return items[Math.floor(draw * items.length)];
}
