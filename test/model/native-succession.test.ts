import assert from 'node:assert/strict';
import { test } from 'node:test';
import { placeOf, type Candidate } from '../../src/member/decide/succession.js';

const names = ['A', 'B', 'C'];

/** Returns all ways to give each member one of `items`. Each way is a list, in the order of `names`. */
function combinations<T>(items: readonly T[]): readonly (readonly T[])[] {
  return names.reduce<readonly (readonly T[])[]>(
    (found) => found.flatMap((some) => items.map((item) => [...some, item])),
    [[]],
  );
}

/** Returns the member that is first in line for promotion. Also asserts that no two members have the same rank. */
function first(candidates: readonly Candidate[]): Candidate {
  const order = candidates.map(({ name }) => placeOf(name, candidates));
  assert.deepEqual([...order].sort(), [0, 1, 2], JSON.stringify(candidates.map(String)));
  return candidates[order.indexOf(0)] ?? assert.fail();
}

test('if the promotion of a member fails, the other members get their turn, even if they have less WAL', () => {
  for (const positions of combinations([0n, 1n, 2n])) {
    for (const works of combinations([true, false])) {
      if (!works.includes(true)) continue;
      let candidates = names.map((name, i): Candidate => ({
        ...{ name, failedClaims: 0 },
        position: positions[i] ?? 0n,
      }));
      const tried: string[] = [];
      for (let next = first(candidates); ; next = first(candidates)) {
        assert.ok(!tried.includes(next.name), `${next.name} tries again before the others have tried`);
        tried.push(next.name);
        if (works[names.indexOf(next.name)] === true) break;
        candidates = candidates.map((one) => (one.name === next.name ? { ...one, failedClaims: 1 } : one));
      }
    }
  }
});

test('the member with the most WAL is promoted first; ties are broken alphabetically by name', () => {
  const all = (...positions: readonly bigint[]): readonly Candidate[] =>
    names.map((name, i) => ({ name, failedClaims: 0, position: positions[i] ?? 0n }));
  assert.equal(first(all(1n, 2n, 2n)).name, 'B');
  assert.equal(
    first(all(0n, 2n, 2n)).name,
    'A',
    'if any WAL position is unknown (0), members are ranked by name',
  );
});
