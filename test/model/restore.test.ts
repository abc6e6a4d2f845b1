import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { decisions } from '../../src/member/decide/decide.js';
import { exploreRestore, restoreRules, type RestoreRule } from './restore.js';
import { told } from './told.js';

test('a restore that crashes or is cancelled keeps the old commits, and can end with a primary', () => {
  const { finding, complete } = exploreRestore();
  assert.equal(told(finding), 'nothing');
  assert.ok(complete);
});

describe('if one rule of the restore is missing, the model finds a problem', () => {
  const leads: Record<RestoreRule, RegExp> = {
    halt: /under a running server$/,
    record: /under the old record$/,
    aside: /is destroyed$/,
    keeper: /is destroyed$/,
  };
  for (const [rule, expected] of Object.entries(leads) as [RestoreRule, RegExp][])
    test(`${rule}: ${restoreRules[rule]}`, () => assert.match(told(exploreRestore(rule).finding), expected));

  test('the row `halted` of the decision table', () => {
    const table = decisions.filter(({ name }) => name !== 'halted');
    assert.match(told(exploreRestore(undefined, table).finding), /under a running server$/);
  });
});
