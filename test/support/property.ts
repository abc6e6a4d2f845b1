import { Random } from '../torture/random.js';

/** Makes random test inputs. */
export class Draw {
  readonly #random: Random;

  constructor(seed: number) {
    this.#random = new Random(seed);
  }

  /** A whole number from `least` to `most`, both included. */
  int(least: number, most: number): number {
    return Math.floor(this.#random.between(least, most + 1));
  }

  bool(): boolean {
    return this.int(0, 1) === 1;
  }

  one<const T>(...items: readonly T[]): T {
    return items[this.int(0, items.length - 1)] as T;
  }

  /** Up to `most` results of `make`. */
  many<T>(most: number, make: (index: number) => T): T[] {
    return Array.from({ length: this.int(0, most) }, (_, index) => make(index));
  }

  /** A text that consists of up to `most` of these pieces. */
  text(most: number, pieces: readonly string[]): string {
    return this.many(most, () => this.one(...pieces)).join('');
  }

  shuffled<T>(items: readonly T[]): T[] {
    return this.#random.shuffled(items);
  }

  /** Damages a text in a few places: inserts one of `pieces`, or deletes some characters. */
  damaged(text: string, pieces: readonly string[]): string {
    let result = text;
    for (let left = this.int(1, 3); left > 0; left -= 1) {
      const at = this.int(0, result.length);
      result = result.slice(0, at) + this.one('', ...pieces) + result.slice(at + this.one(0, 0, 1, 4));
    }
    return result;
  }
}

/**
 * Checks a property with `cases` random inputs. Every run uses the same inputs, unless PGCM_TEST_SEED names another
 * first seed. A failure names its seed.
 */
export async function forAll(cases: number, check: (draw: Draw) => void | Promise<void>): Promise<void> {
  const first = Number(process.env['PGCM_TEST_SEED'] ?? 1);
  for (let seed = first; seed < first + cases; seed += 1) {
    try {
      await check(new Draw(seed));
    } catch (cause) {
      throw new Error(`the property does not hold with PGCM_TEST_SEED=${seed}`, { cause });
    }
  }
}
