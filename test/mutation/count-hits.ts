// Loaded before a check: saves which mutants it has reached, and in which of its tests.
import { writeFileSync } from 'node:fs';
import { beforeEach } from 'node:test';

/** How often each mutant was reached, by its id. */
type Hits = Readonly<Record<string, number>>;

export interface Coverage {
  /** Outside of any test. */
  readonly static: Hits;
  readonly perTest: Readonly<Record<string, Hits>>;
}

const stryker: { readonly mutantCoverage: Coverage; currentTestId?: string } = {
  mutantCoverage: { static: {}, perTest: {} },
};
Object.assign(globalThis, { __stryker__: stryker });
if (process.execArgv.includes('--test-reporter'))
  beforeEach(({ name, signal }) => {
    if (stryker.currentTestId !== undefined) return;
    stryker.currentTestId = name;
    signal.addEventListener('abort', () => delete stryker.currentTestId);
  });
process.on('exit', () =>
  writeFileSync(process.env['PGCM_HITS'] ?? '', JSON.stringify(stryker.mutantCoverage)),
);
