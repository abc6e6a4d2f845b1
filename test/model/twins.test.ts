import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { told } from './told.js';
import { exploreTwins, twinRules, type TwinBounds, type TwinRule } from './twins.js';

const withPgcm = { byHand: 2, byPgcm: 1, commits: 1 };
const twice = { byHand: 2, byPgcm: 0, commits: 2, skipped: 2 };
const skipping = { byHand: 1, byPgcm: 1, commits: 1, skipped: 2 };
const restoring = { byHand: 0, byPgcm: 2, commits: 1, restores: true };
const forgetting = { ...restoring, forgets: true };

for (const bounds of [withPgcm, twice, skipping, restoring, forgetting])
  test(`no acknowledged commit is destroyed with ${JSON.stringify(bounds)}`, () => {
    const { finding, complete } = exploreTwins(bounds);
    assert.equal(told(finding), 'nothing');
    assert.ok(complete);
  });

describe('if one rule for twin timelines is missing, the model finds a problem', () => {
  const mixes = /(is destroyed|two timelines with one number)$/;
  const leads: Record<TwinRule, RegExp> = {
    adoption: mixes,
    carry: mixes,
    ancestors: mixes,
    note: mixes,
    alone: /is destroyed$/,
    gone: /has recycled its WAL, and follows/,
    claims: /restores etcd.*is destroyed$/s,
    unlisted: /restores etcd.*is destroyed$/s,
    bytes: /needs an administrator$/,
  };
  const special: Partial<Record<TwinRule, TwinBounds>> = {
    alone: skipping,
    claims: restoring,
    unlisted: forgetting,
  };
  for (const [rule, expected] of Object.entries(leads) as [TwinRule, RegExp][])
    test(`${rule}: ${twinRules[rule]}`, () =>
      assert.match(told(exploreTwins(special[rule] ?? withPgcm, [rule]).finding), expected));

  test('a protocol that trusts timeline numbers mixes two promotions by hand', () =>
    assert.match(told(exploreTwins(twice, ['adoption', 'note', 'alone']).finding), mixes));
});
