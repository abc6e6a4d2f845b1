import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { exploreForgetting, forgettingRules, type ForgettingRule } from './forgetting.js';
import { told } from './told.js';

for (const [members, timelines] of [
  [2, 3],
  [3, 2],
] as const)
  // oxfmt-ignore
  test(`one disk that forgets destroys no acknowledged commit of ${members} members`, () => {
    const { finding, complete } = exploreForgetting(members, [], timelines);
    assert.equal(told(finding), 'nothing');
    assert.ok(complete);
  });

describe('if one rule for such a disk is missing, the model finds a problem', () => {
  const leads: Record<Exclude<ForgettingRule, 'fetch' | 'donor'>, RegExp> = {
    compare: /although nobody was late$/,
    wait: /although nobody was late$/,
    limit: /stuck$/,
    'catch-up': /although nobody was late$/,
    note: /is destroyed$/,
    proof: /needs an administrator$/,
    tail: /half a record.*is destroyed$/s,
  };
  for (const [rule, expected] of Object.entries(leads) as [ForgettingRule, RegExp][])
    test(`${rule}: ${forgettingRules[rule]}`, () =>
      assert.match(told(exploreForgetting(2, [rule]).finding), expected));

  test(`fetch: ${forgettingRules.fetch}`, () =>
    assert.match(told(exploreForgetting(3, ['fetch'], 2).finding), /has more WAL than the primary$/));

  test(`donor: ${forgettingRules.donor}`, () =>
    assert.match(
      told(exploreForgetting(3, ['donor'], 2, 2).finding),
      /B entitles C.*lacks an acknowledged commit/s,
    ));

  test('a protocol that trusts flushed WAL loses commits', () =>
    assert.match(
      told(exploreForgetting(2, ['compare', 'wait', 'note']).finding),
      /loses WAL.*lacks an acknowledged/s,
    ));
});
