import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { consumerRules, exploreConsumers, type ConsumerRule, type Consumers } from './consumers.js';
import { told } from './told.js';

test('a consumer sees no change that a failover takes back, and no lost standby stops it for good', () => {
  const { finding, complete, states } = exploreConsumers();
  console.log(`consumers: ${states} states`);
  assert.equal(told(finding), 'nothing');
  assert.ok(complete);
});

describe('if one rule for consumers is missing, the model finds a problem', () => {
  const takenBack = /lacks a change that the consumer has seen$/;
  const leads: Record<ConsumerRule, RegExp> = {
    barrier: takenBack,
    record: takenBack,
    standby: /a timeline that is not confirmed$/,
    flush: takenBack,
    repair: /stuck$/,
    release: /stuck$/,
  };
  for (const [rule, expected] of Object.entries(leads) as [ConsumerRule, RegExp][]) {
    test(`${rule}: ${consumerRules[rule]}`, () =>
      assert.match(told(exploreConsumers(rule).finding), expected));
  }
});

test('the model reaches a consumer that has passed a standby which is not entitled', () => {
  const reached = ({ entitled, flushed, isAnnounced, seen }: Consumers) =>
    isAnnounced && entitled.join() === 'b' && flushed.c < seen ? 'reached' : undefined;
  assert.match(told(exploreConsumers(undefined, reached).finding), /reached$/);
});
