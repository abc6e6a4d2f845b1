// Which tests get to see a mutant, and in which order.
import { basename } from 'node:path';
import type { Checkout } from '../../scripts/test/runner/checkout.js';
import { InputFinder } from '../../scripts/test/runner/inputs.js';
import type { Mutant } from './mutants.js';
import type { Check, Measured } from './sandbox.js';

/** The files of unit tests that import one of the sources, directly or not. */
export function unitTests(checkout: Checkout, sources: readonly string[], pattern: RegExp): readonly Check[] {
  const finder = new InputFinder(checkout);
  return checkout.files
    .filter(
      (file) => /^test\/(unit|linux)\/.*\.test\.ts$/.test(file) && pattern.test(basename(file, '.test.ts')),
    )
    .filter((file) => [...finder.of(file).imported].some((one) => sources.includes(one)))
    .map((file) => ({
      name: basename(file, '.test.ts'),
      args: [
        '--test-reporter',
        './dist/test/mutation/first-failure.js',
        `dist/${file.replace(/\.ts$/, '.js')}`,
      ],
      usesRealTime: checkout.text(file).includes('export const needsRealTime'),
    }));
}

export function simulation(seed: number): Check {
  return {
    name: `seed ${seed}`,
    args: ['dist/test/simulation/main.js', `--seed=${seed}`],
    usesRealTime: false,
  };
}

/** The checks that reach the mutant. The first has the best chance for its time: it reaches most of the code nearby. */
export function likeliestFirst(
  checks: readonly Measured[],
  mutant: Mutant,
  all: readonly Mutant[],
): readonly Measured[] {
  const nearby = all.filter(({ file, line }) => file === mutant.file && Math.abs(line - mutant.line) < 20);
  const reach = ({ hits }: Measured): number => nearby.filter(({ id }) => id in hits).length;
  return checks
    .filter(({ hits }) => mutant.id in hits)
    .toSorted((a, b) => reach(b) - reach(a) || a.ms - b.ms);
}
