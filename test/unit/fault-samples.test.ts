import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { doublePrimaries, primaryPeriods, type Sample } from '../faults/samples.js';

/**
 * Builds the samples of a node that is polled every 200 ms and answers in 5 ms. `timelines` has one entry per poll. The
 * entry is the node's timeline, or undefined if the node does not accept writes.
 */
function samples(from: number, ...timelines: readonly (number | undefined)[]): readonly Sample[] {
  return timelines.map((timeline, index) => {
    const asked = from + index * 200;
    const base = { kind: 'sample', asked, answered: asked + 5 } as const;
    return timeline === undefined ? base : { ...base, timeline };
  });
}

describe('the code that finds out which node was the primary, and when', () => {
  it('merges consecutive samples on the same timeline into one period', () => {
    assert.deepEqual(primaryPeriods('pg01', samples(0, 1, 1, undefined, 1, 3)), [
      { node: 'pg01', timeline: 1, from: 5, to: 205 - 5 },
      { node: 'pg01', timeline: 1, from: 605, to: 605 },
      { node: 'pg01', timeline: 3, from: 805, to: 805 },
    ]);
  });

  it('finds no conflict if the primary moves from one node to another', () => {
    const seen = new Map([
      ['pg01', samples(0, 1, 1, undefined, undefined)],
      ['pg02', samples(3, undefined, undefined, undefined, 2)],
    ]);
    assert.deepEqual(doublePrimaries(seen), []);
  });

  it('detects two simultaneous primaries', () => {
    const seen = new Map([
      ['pg01', samples(0, 1, 1, 1, undefined)],
      ['pg02', samples(3, undefined, 2, 2, 2)],
    ]);
    assert.deepEqual(doublePrimaries(seen), [
      'pg01 (timeline 1) and pg02 (timeline 2) were primaries at the same time, for 192 ms',
    ]);
  });

  it('detects that two nodes wrote on the same timeline, even at different times', () => {
    const seen = new Map([
      ['pg01', samples(0, 2, undefined, undefined)],
      ['pg02', samples(3, undefined, undefined, 2)],
    ]);
    assert.deepEqual(doublePrimaries(seen), ['pg01 and pg02 accepted writes on the same timeline (2)']);
  });
});
