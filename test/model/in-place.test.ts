import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { decisions } from '../../src/member/decide/decide.js';
import { exploreInPlace, inPlaceRules, type InPlaceRule } from './in-place.js';
import { told } from './told.js';

test('a restart in place keeps unlogged tables, and no fault in it costs a commit', () => {
  const { finding, complete } = exploreInPlace();
  assert.equal(told(finding), 'nothing');
  assert.ok(complete);
});

describe('if one rule of the restart in place is missing, the model finds a problem', () => {
  const leads: Record<InPlaceRule, RegExp> = {
    own: /two histories$/,
    drop: /a client has seen$/,
    fence: /a client has seen$/,
    barrier: /a client has seen$/,
  };
  for (const [rule, expected] of Object.entries(leads) as [InPlaceRule, RegExp][])
    test(`${rule}: ${inPlaceRules[rule]}`, () => assert.match(told(exploreInPlace(rule).finding), expected));

  test('the row `resume` of the decision table', () => {
    const table = decisions.filter(({ name }) => name !== 'resume');
    assert.match(told(exploreInPlace(undefined, table).finding), /emptied without a fault$/);
  });
});
