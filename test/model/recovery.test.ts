import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { exploreRecovery, recoveryRules, type RecoveryRule } from './recovery.js';
import { told } from './told.js';

test('hosts that return after a recovery get no client back, stop, and keep their commits', () => {
  const { finding, complete } = exploreRecovery();
  assert.equal(told(finding), 'nothing');
  assert.ok(complete);
});

describe('if one rule of the recovery is missing, the model finds a problem', () => {
  const leads: Record<RecoveryRule, RegExp> = {
    identity: /returned to the old cluster$/,
    private: /returned to the old cluster$/,
    store: /returned to the old cluster$/,
    ask: /in reach of the cluster$/,
    wait: /in reach of the cluster$/,
    tell: /in reach of the cluster$/,
    keep: /only copy of a commit is gone$/,
  };
  for (const [rule, expected] of Object.entries(leads) as [RecoveryRule, RegExp][])
    test(`${rule}: ${recoveryRules[rule]}`, () =>
      assert.match(told(exploreRecovery(rule).finding), expected));
});
