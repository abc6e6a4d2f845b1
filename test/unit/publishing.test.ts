import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { refusalToPublish } from '../../src/domain/cluster/publishing.js';
import type { PublishedTopology } from '../../src/domain/cluster/published-topology.js';
import { topologyOf } from '../fakes/topologies.js';

const lost = (name: string): PublishedTopology['primary'] => ({
  state: 'lost',
  name,
  since: '2026-01-01T00:00:00Z',
});
const published = topologyOf('pg01', { systemIdentifier: '900', timeline: 3 });
const next = (primary: string, parts: Partial<PublishedTopology>): PublishedTopology =>
  topologyOf(primary, { systemIdentifier: '900', timeline: 3, ...parts });

/** A topology is the published state of the cluster: the primary, its timeline and all members. */
describe('replacing the published topology', () => {
  for (const [what, view, over, why] of [
    ['any topology if none is published', next('pg01', { timeline: 1 }), undefined, undefined],
    ['the same topology again', published, published, undefined],
    ['another primary on a later timeline', next('pg02', { timeline: 4 }), published, undefined],
    [
      'an earlier timeline',
      next('pg01', { timeline: 2 }),
      published,
      /^the published topology has timeline 3/,
    ],
    [
      'another primary on the same timeline, while the published primary is up',
      next('pg02', {}),
      published,
      /^pg01 is already published as/,
    ],
    [
      'another primary on the same timeline, if the published primary is lost',
      next('pg02', {}),
      next('pg01', { primary: lost('pg01') }),
      undefined,
    ],
    [
      'a topology that marks the primary as lost',
      next('pg01', { primary: lost('pg01') }),
      published,
      undefined,
    ],
    [
      'a newer cluster (higher system identifier)',
      next('pg02', { systemIdentifier: '1000', timeline: 1 }),
      published,
      undefined,
    ],
    [
      'an older cluster (lower system identifier)',
      next('pg02', { systemIdentifier: '99', timeline: 9 }),
      published,
      /newer cluster/,
    ],
  ] as const) {
    it(`${why === undefined ? 'allowed' : 'refused'}: ${what}`, () => {
      const refusal = refusalToPublish(view, over);
      if (why === undefined) assert.equal(refusal, undefined);
      else assert.match(refusal ?? '', why);
    });
  }
});
