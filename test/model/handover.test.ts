import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { decisions } from '../../src/member/decide/decide.js';
import { broken, exploreHandover, handoverRules, type Handover, type HandoverRule } from './handover.js';
import { told } from './told.js';

test('a planned switchover loses no commit, needs no repair unless it is forced, and never leaves clients paused', () => {
  const { finding, complete, states } = exploreHandover();
  console.log(`handover: ${states} states`);
  assert.equal(told(finding), 'nothing');
  assert.ok(complete);
});

describe('if one rule of the handover is missing, the model finds a problem', () => {
  const late = /after the clients had returned to the old one$/;
  const direct = /a commit of a direct client is lost$/;
  const leads: Record<HandoverRule, RegExp> = {
    drain: /an acknowledged commit is lost$/,
    last: direct,
    giveUp: direct,
    shutdown: /a member needs a repair$/,
    limit: /stuck$/,
    request: late,
    lock: late,
  };
  for (const [rule, expected] of Object.entries(leads) as [HandoverRule, RegExp][]) {
    // The loss of a direct client's commit would hide what else a rule prevents.
    const isForbidden = expected === direct ? broken : (state: Handover) => broken({ ...state, direct: 0 });
    test(`${rule}: ${handoverRules[rule]}`, () =>
      assert.match(told(exploreHandover(rule, decisions, isForbidden).finding), expected));
  }
});

describe('the model of the handover reaches these states', () => {
  const isClean = ({ clients, isForced }: Handover) => clients === 'moved' && !isForced;
  const reaches = (is: (state: Handover) => boolean, table = [...decisions]) =>
    exploreHandover(undefined, table, (state) => (is(state) ? 'reached' : undefined)).finding.kind ===
    'broken';

  test('a clean handover, but only with the row `requested-away` of the decision table', () => {
    assert.ok(reaches(isClean));
    assert.ok(
      !reaches(
        isClean,
        decisions.filter(({ name }) => name !== 'requested-away'),
      ),
    );
  });
  test('a forced handover that needs a repair', () =>
    assert.ok(reaches(({ clients, written, received }) => clients === 'moved' && written > received)));
  test('the old primary is back after a failed promotion', () =>
    assert.ok(
      reaches(({ clients, old, target }) => clients === 'back' && old === 'again' && target === 'failed'),
    ));
});
