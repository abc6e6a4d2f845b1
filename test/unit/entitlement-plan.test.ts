import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { planFor, type EntitlementSituation } from '../../src/domain/replication/entitlement-plan.js';
import { listOf } from '../../src/domain/replication/synchronous-names.js';
import { UnfitStandbys } from '../../src/member/replication/unfit-standbys.js';

describe('standbys that could not take over', () => {
  const situation: EntitlementSituation = {
    record: {
      ...{ system: '7', counter: 1, primary: 'a', timeline: 1, claim: undefined, highest: 1 },
      entitled: new Map(['a', 'b'].map((name) => [name, 0n])),
    },
    ...{ self: 'a', names: listOf(['b']), there: new Set(['b']), candidates: ['b', 'c', 'd'] },
    ...{ couldTakeOver: (name) => name === 'd', replaceable: ['b'], wanted: 1, strict: false },
  };
  const entitled = (change: Partial<EntitlementSituation>) => [
    ...planFor({ ...situation, ...change }).standbys,
  ];

  it('one that can replaces the entitled standby in one step', () => {
    const { kind, added, removed } = planFor(situation);
    assert.deepEqual([kind, added, removed], ['grow', ['d'], ['b']]);
  });

  it('the entitled standby stays if no other one is better, or if it has only just become unfit', () => {
    assert.deepEqual(entitled({ couldTakeOver: () => false }), ['b']);
    assert.deepEqual(entitled({ replaceable: [] }), ['b']);
  });

  it('a lost standby is replaced by one that can take over, or else by any other', () => {
    const lost = { there: new Set<string>(), candidates: ['c', 'd'] };
    assert.deepEqual(entitled(lost), ['d']);
    assert.deepEqual(entitled({ ...lost, couldTakeOver: () => false }), ['c']);
  });

  it('the target of a switchover replaces a fit standby, but only if it streams', () => {
    const fit = { couldTakeOver: () => true, replaceable: [] };
    assert.deepEqual(entitled({ ...fit, preferred: 'c' }), ['c']);
    assert.deepEqual(entitled({ ...fit, preferred: 'c', wanted: 2 }), ['c', 'b']);
    assert.deepEqual(entitled({ ...fit, preferred: 'e' }), ['b']);
  });

  it('a standby becomes replaceable only after some seconds without a break', () => {
    const unfit = new UnfitStandbys();
    assert.deepEqual(unfit.lasting(['b', 'c'], 0), []);
    assert.deepEqual(unfit.lasting(['b'], 4_000), []);
    assert.deepEqual(unfit.lasting(['b', 'c'], 5_000), ['b']);
  });
});
