import assert from 'node:assert/strict';
import { it } from 'node:test';
import { seededShare } from '../support/share.js';

const cases = [1, 2, 3, 4, 5, 6, 7];

it('consecutive seeds choose each case once', () => {
  const chosen = ['7', '8', '9', '10'].flatMap((seed) => seededShare(cases, 4, { PGCM_TEST_SEED: seed }));
  assert.deepEqual(
    chosen.toSorted((one, other) => one - other),
    cases,
  );
});

it('PGCM_TEST_CASES=all chooses every case', () => {
  assert.deepEqual(seededShare(cases, 4, { PGCM_TEST_CASES: 'all' }), cases);
});

it('a wrong seed fails, instead of choosing nothing', () => {
  assert.throws(() => seededShare(cases, 4, { PGCM_TEST_SEED: 'x' }), /whole number/);
});
