import assert from 'node:assert/strict';
import { test } from 'node:test';
import { rulesWithout } from './rules.js';
import { barrier } from './state.js';
import type { Walsender } from './synchronous.js';
import { none, releasedUpTo } from './synchronous.js';

const rules = rulesWithout();
const [b, c, d] = [1, 2, 3];
const [B, C, D] = [1 << b, 1 << c, 1 << d];

function walsender(standby: number, names: number, flushed: number): Walsender {
  return { standby, names, flushed, diverged: false };
}

test('waiting commits are released up to the WAL position that all synchronous standbys have flushed', () => {
  assert.equal(releasedUpTo(rules, [walsender(b, B | C, 5), walsender(c, B | C, 3)]), 3);
  assert.equal(releasedUpTo(rules, [walsender(b, B | C, 5)]), none);
  assert.equal(releasedUpTo(rules, [walsender(b, B, 5), walsender(c, B, 3)]), 5);
  assert.equal(releasedUpTo(rules, []), none);
});

test('a standby that is not in synchronous_standby_names releases no commit', () => {
  assert.equal(releasedUpTo(rules, [walsender(c, B, 9)]), none);
});

test('a standby that is connected twice counts as two synchronous standbys', () => {
  assert.equal(releasedUpTo(rules, [walsender(b, B | C, 4), walsender(b, B | C, 5)]), 4);
});

test('standbys B and D can release a commit without C while a reload adds D to the setting FIRST 2 (B, C)', () => {
  // The walsender of B still has the old setting. The walsender of D already has the new one.
  const older = walsender(b, B | C, 5);
  const newcomer = walsender(d, B | C | D | barrier, 4);
  assert.equal(releasedUpTo(rules, [older, newcomer]), 4);
  assert.equal(
    releasedUpTo(rules, [older, newcomer, walsender(c, B | C, 1)]),
    1,
    'C has a higher priority than D, so the flush position of C must count',
  );
});

test('two connections from standby B satisfy the setting FIRST 2 (B, dummy), but not FIRST 1000 (B)', () => {
  // To make all commits wait, pgcm sets synchronous_standby_names to FIRST 1000 (B). This value is the `barrier`.
  // If the rule `3-count` (rules.ts) is off, the model uses a weaker barrier: FIRST 2 (B, dummy). `dummy` is a standby
  // that never connects.
  const twice = [walsender(b, B | barrier, 4), walsender(b, B | barrier, 5)];
  assert.equal(releasedUpTo(rules, twice), none);
  assert.equal(releasedUpTo(rulesWithout('3-count'), twice), 4);
  assert.equal(releasedUpTo(rulesWithout('3-count'), twice.slice(1)), none);
});
