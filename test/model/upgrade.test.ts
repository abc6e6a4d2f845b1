import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { decisions } from '../../src/member/decide/decide.js';
import { told } from './told.js';
import { exploreUpgrade, upgradeRules, type UpgradeRule } from './upgrade.js';

test('an upgrade ends on the version that the record names, and loses nothing', () => {
  const { finding, complete } = exploreUpgrade();
  assert.equal(told(finding), 'nothing');
  assert.ok(complete);
});

describe('if one rule of the upgrade is missing, the model finds a problem', () => {
  const leads: Record<UpgradeRule, RegExp> = {
    mark: /runs on linked files$/,
    ready: /lacks the new data$/,
    fence: /lacks the new data$/,
    order: /lacks the new data$/,
    unused: /commit is lost$/,
  };
  for (const [rule, expected] of Object.entries(leads) as [UpgradeRule, RegExp][])
    test(`${rule}: ${upgradeRules[rule]}`, () => assert.match(told(exploreUpgrade(rule).finding), expected));

  for (const row of ['upgrading', 'upgrade-ended', 'upgrade-unknown']) {
    test(`the row \`${row}\` of the decision table`, () =>
      assert.notEqual(
        told(
          exploreUpgrade(
            undefined,
            decisions.filter(({ name }) => name !== row),
          ).finding,
        ),
        'nothing',
      ));
  }
});
