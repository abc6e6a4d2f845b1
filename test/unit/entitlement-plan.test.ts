import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { planFor, type EntitlementSituation } from '../../src/domain/replication/entitlement-plan.js';
import {
  barrierAround,
  followsBarrier,
  followsList,
  isBarrier,
  listOf,
  MAX_STANDBYS,
  standbysIn,
  standbysNeededBy,
} from '../../src/domain/replication/synchronous-names.js';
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

  it('the lowest rank wins among those that can, and a standby without a rank is never entitled', () => {
    const ranked = (ranks: Record<string, number>, more: Partial<EntitlementSituation> = {}) =>
      entitled({ couldTakeOver: () => true, replaceable: [], rank: (name) => ranks[name], ...more });
    assert.deepEqual(ranked({ b: 2, c: 3, d: 1 }, { wanted: 3 }), ['d', 'b', 'c']);
    assert.deepEqual(ranked({ b: 2, c: 1 }, { couldTakeOver: () => false }), ['b']);
    assert.deepEqual(ranked({ d: 1 }, { wanted: 3, preferred: 'c' }), ['d']);
  });

  it('a lost standby is removed if there is no other', () => {
    const { kind, removed } = planFor({ ...situation, there: new Set(), candidates: [] });
    assert.deepEqual([kind, removed], ['shrink', ['b']]);
  });
});

describe('synchronous_standby_names', () => {
  it('a list makes commits wait for all its standbys, in whatever order they are given', () => {
    assert.equal(listOf(['pg-3', 'pg-2']), 'FIRST 2 ("pg-2", "pg-3")');
    assert.equal(listOf([]), '');
  });

  it('a barrier needs more standbys than can connect', () => {
    assert.equal(barrierAround([]), 'FIRST 1000 (pgcm_barrier)');
    assert.equal(barrierAround(['b']), `FIRST 1000 (${'pgcm_barrier, '.repeat(MAX_STANDBYS)}"b")`);
  });

  it('sync_priority tells the longest list from a barrier', () => {
    const places = [0, 1, MAX_STANDBYS, MAX_STANDBYS + 1];
    assert.deepEqual(places.filter(followsList), [1, MAX_STANDBYS]);
    assert.deepEqual(places.filter(followsBarrier), [MAX_STANDBYS + 1]);
  });

  it('lists and barriers can be read back', () => {
    for (const names of [[], ['pg02', 'pg03']]) {
      const values = [listOf(names), barrierAround(names)];
      assert.deepEqual(values.map(standbysIn), [names, names]);
      assert.deepEqual(values.map(isBarrier), [false, true]);
    }
  });

  it('the number of needed standbys is read from every syntax of PostgreSQL', () => {
    const needed = {
      '': 0,
      ' ': 0,
      '*': 1,
      'a, b': 1,
      '"a2(b)"': 1,
      '2(a, b)': 2,
      ' any  3 (*)': 3,
      'FIRST 12 (*)': 12,
    };
    for (const [names, count] of Object.entries(needed)) assert.equal(standbysNeededBy(names), count, names);
  });
});
