import assert from 'node:assert/strict';

const DAY = 86_400_000;

/**
 * Chooses every `parts`-th of some slow cases, so that `parts` consecutive seeds cover them all. The seed is
 * PGCM_TEST_SEED, or else the number of the day. PGCM_TEST_CASES=all chooses every case.
 */
export function seededShare<T>(
  cases: readonly T[],
  parts: number,
  env: NodeJS.ProcessEnv = process.env,
): readonly T[] {
  if (env['PGCM_TEST_CASES'] === 'all') return cases;
  const seed = Number(env['PGCM_TEST_SEED'] ?? Math.floor(Date.now() / DAY));
  assert.ok(Number.isSafeInteger(seed), 'PGCM_TEST_SEED must be a whole number');
  process.stdout.write(
    `# PGCM_TEST_SEED=${seed} chooses 1/${parts} of the cases. PGCM_TEST_CASES=all runs all.\n`,
  );
  return cases.filter((_, index) => (index + seed) % parts === 0);
}
