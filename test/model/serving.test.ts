import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { decisions } from '../../src/member/decide/decide.js';
import { exploreServing, servingRules, type ServingRule } from './serving.js';
import { told } from './told.js';

test('whichever connections are blocked, the role moves at most once, and only if the primary is at fault', () => {
  const { finding, complete, states } = exploreServing();
  console.log(`serving: ${states} states`);
  assert.equal(told(finding), 'nothing');
  assert.ok(complete);
});

describe('if one rule for giving the role away is missing, the model finds a problem', () => {
  const leads: Record<ServingRule, RegExp> = {
    keep: /the last standby is removed\nstuck$/,
    release: /stuck$/,
    freeze: /offers its role\nC is entitled\nC is promoted\n.*no other member reaches$/,
    all: /because of a fault of one standby$/,
    open: /a member that no other member reaches$/,
    clients: /a primary that served its clients$/,
    large: /stuck$/,
  };
  for (const [rule, expected] of Object.entries(leads) as [ServingRule, RegExp][]) {
    test(`${rule}: ${servingRules[rule]}`, () => assert.match(told(exploreServing(rule).finding), expected));
  }

  const without = (row: string): string => {
    const table = decisions.filter(({ name }) => name !== row);
    return told(exploreServing(undefined, table).finding);
  };
  test('the row `giving-up` of the decision table', () => assert.match(without('giving-up'), /stuck$/));
  test('the row `maintenance`', () => assert.match(without('maintenance'), /in maintenance mode$/));
});
