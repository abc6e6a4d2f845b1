import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { arenas } from './arenas.js';
import { clusterModel, running } from './cluster.js';
import { explore } from './explorer.js';
import { acknowledges } from './properties.js';
import { rulesWithout } from './rules.js';
import type { State } from './state.js';
import { has } from './state.js';
import { commitsIn } from './wal.js';

const world = { rules: rulesWithout(), bounds: arenas.pair.bounds };

/**
 * States that the cluster model must be able to reach. A model in which nothing happens would trivially pass every
 * safety check.
 */
const milestones: Record<string, (state: State) => boolean> = {
  'a commit is acknowledged, and the entitlement record lists only the primary': ({ acknowledged, record }) =>
    acknowledged !== 0 && record.entitled === 0b01,
  'a commit is acknowledged, and both members have it': ({ acknowledged, members }) =>
    acknowledged !== 0 && members.every(({ postgres }) => commitsIn(postgres.wal) === acknowledged),
  'another member becomes the primary, and has the acknowledged commit': (state) =>
    state.record.primary === 1 && state.acknowledged !== 0 && acknowledges(world.rules, state),
  'the old primary is promoted again': ({ record, members }) =>
    record.primary === 0 && record.timeline === 2 && members[0]?.postgres.waits === false,
  'after a failover, both members are back in the entitlement record': (state) =>
    state.record.timeline === 2 && has(state.record.entitled, 0) && has(state.record.entitled, 1),
  'pg_rewind removes an unacknowledged commit, and the rewound member is back in the entitlement record': ({
    record,
    members,
    issued,
  }) => issued === 1 && record.entitled === 0b11 && members.every(({ postgres }) => postgres.wal === '2'),
  'two primaries are running, and the entitlement record names the new one': ({ members, record }) =>
    members.every(({ postgres }) => postgres.run === 'primary') && record.primary === 1,
  'an old supervise process can still write to etcd while its replacement is running': ({ members }) =>
    members[0]?.frozen?.stage === 'proven' && members[0].manager.stage === 'altered',
};

describe('the model can reach these states', () => {
  const model = clusterModel(world, [running(world, 0b11)]);
  for (const [what, isReached] of Object.entries(milestones)) {
    test(what, () => {
      const broken = (state: State) => (isReached(state) ? what : undefined);
      const { finding } = explore(model, { broken }, { states: 100_000, depth: Infinity });
      assert.equal(finding.kind, 'broken');
    });
  }
});
