import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { finding } from '../support/made-up-findings.js';
import { PgcmError } from '../../src/domain/errors.js';
import { EMPTY_SPEC } from '../../src/domain/operations/spec.js';
import { ofRestart } from '../../src/domain/problems/operations/restart.js';
import { foreign, type Problem } from '../../src/domain/problems/problem.js';
import type { Entitlement } from '../../src/domain/replication/entitlement.js';
import type { TimelineSwitch } from '../../src/domain/replication/wal-position.js';
import { RestartInPlace, type RestartInPlaceOptions } from '../../src/member/act/restart-in-place.js';
import { FakeEntitlements } from '../fakes/entitlements.js';
import { SimulatedCluster } from '../fakes/operated-cluster.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const never = new AbortController().signal;

describe('a primary that has stopped for a restart in place', () => {
  const record: Entitlement = {
    ...{ system: '7', counter: 9, primary: 'a', timeline: 3, claim: undefined, highest: 3 },
    entitled: new Map(['a', 'b', 'c'].map((name) => [name, 0x100n])),
  };

  async function stopped(shutdown: TimelineSwitch | undefined) {
    const store = new FakeEntitlements();
    store.put(record);
    const world = {
      shutdown,
      received: { b: 0x280n, c: 0x280n } as Record<string, bigint | 'silent' | undefined>,
      /** The entitled members at each start. */
      starts: [] as string[],
    };
    const stored = () => (store.reading.kind === 'record' ? store.reading.record : assert.fail());
    const restart = new RestartInPlace({
      ...{ member: 'a', store, onWritten: () => undefined },
      shared: { trusted: record, upstream: (name: string) => ({ name }) },
      postgres: {
        cleanShutdown: () => Promise.resolve(world.shutdown),
        receivedBy: async ({ name }: { name: string }, signal: AbortSignal) =>
          world.received[name] === 'silent' ? setTimeout(60_000, 0x280n, { signal }) : world.received[name],
        start: () => Promise.resolve(world.starts.push([...stored().entitled.keys()].join())),
      },
    } as unknown as RestartInPlaceOptions);
    await restart.noteShutdown(never);
    return { restart, store, world, stored };
  }
  const clean = { timeline: 3, position: 0x200n };

  it('writes the record, and then starts with the standbys that have all its WAL', async () => {
    const { restart, world, stored } = await stopped(clean);
    assert.ok(restart.isPossible);
    await restart.resume(never);
    assert.deepEqual([world.starts, stored().counter], [['a,b,c'], 10]);
  });

  it('lets no member be promoted that has lost its WAL back to before the shutdown', async () => {
    const { restart, stored } = await stopped(clean);
    await restart.resume(never);
    assert.deepEqual([...stored().entitled.values()], Array(3).fill(clean.position));
  });

  for (const [why, received] of [
    ['lacks WAL', 0x1ffn],
    ['does not answer', 'silent'],
    ['is no standby', undefined],
  ] as const)
    it(`first removes a standby that ${why}`, async () => {
      const { restart, world } = await stopped(clean);
      world.received['b'] = received;
      await restart.resume(never);
      assert.deepEqual(world.starts, ['a,c']);
    });

  it('must start as a standby after an unclean shutdown, or one on another timeline', async () => {
    for (const shutdown of [undefined, { ...clean, timeline: 2 }])
      assert.equal((await stopped(shutdown)).restart.isPossible, false);
  });

  it('does not start data that has changed since the shutdown', async () => {
    const { restart, world } = await stopped(clean);
    world.shutdown = { ...clean, position: 0x180n };
    await restart.resume(never);
    assert.deepEqual([world.starts, restart.isPossible], [[], false]);
  });

  it('yields to a promotion that its watch has not shown yet', async () => {
    for (const change of [{ claim: { member: 'b', timeline: 4 } }, { primary: 'b', timeline: 4 }]) {
      const { restart, world, store, stored } = await stopped(clean);
      store.put({ ...record, ...change });
      await restart.resume(never);
      assert.deepEqual([world.starts, restart.isPossible, stored().counter], [[], false, 9]);
    }
  });

  it('stays stopped while etcd takes no write, and may still start afterwards', async () => {
    const { restart, world, store } = await stopped(clean);
    store.write = () => Promise.reject(new PgcmError('unavailable', 'no leader'));
    await assert.rejects(restart.resume(never), { code: 'unavailable' });
    assert.deepEqual([world.starts, restart.isPossible], [[], true]);
  });
});

describe('a restart whose switchover would lose something', () => {
  function clusterWithLosses(): SimulatedCluster {
    const cluster = new SimulatedCluster();
    cluster.losses = [finding('unlogged-tables', 'a', 'a switchover empties carts')];
    return cluster;
  }
  const standbys = ['restart c', 'restart b'];
  const namesLoss = (problem?: Problem): boolean =>
    JSON.stringify(problem?.values['losses'] ?? []).includes('empties carts');

  function assertInPlace(plan: Problem | undefined): void {
    assert.ok(ofRestart.is(plan, 'restart-planned') && namesLoss(plan));
    assert.deepEqual(plan.values.turns?.at(-1), { name: 'a', how: 'in-place' });
  }

  it('restarts the primary in place, and only while the clients are paused', () => {
    const cluster = clusterWithLosses();
    assert.equal(cluster.run({ kind: 'restart' }).result, 'done');
    assert.deepEqual(cluster.actions, [...standbys, 'pause', 'restart-primary a', 'resume']);
    assert.deepEqual(cluster.harms, []);
  });

  it('does so too if only the switchover finds the loss', () => {
    const cluster = clusterWithLosses();
    assert.equal(cluster.run({ kind: 'restart', flags: ['tried'] }).result, 'done');
    assert.deepEqual(cluster.actions, [...standbys, 'pause', 'restart-primary a', 'resume']);
  });

  it('says so in its dry run', () => {
    const cluster = clusterWithLosses();
    const { problem } = cluster.run({ kind: 'restart', flags: ['dry-run'] });
    assertInPlace(problem);
    assert.deepEqual(cluster.actions, []);
  });

  it('says so in the dry run of a change with --restart', () => {
    const cluster = clusterWithLosses();
    const proposal = { ...EMPTY_SPEC, settings: { max_connections: '200' } };
    const { problem } = cluster.run({ kind: 'configure', proposal, flags: ['restart', 'dry-run'] });
    assertInPlace(problem);
    assert.deepEqual([cluster.actions, cluster.spec], [[], EMPTY_SPEC]);
  });

  it('leaves the primary running if the clients cannot be paused', () => {
    const cluster = clusterWithLosses();
    cluster.pauseProblem = 'a transaction stays open';
    const { result, problem } = cluster.run({ kind: 'restart' });
    assert.deepEqual([result, cluster.actions], ['stopped', standbys]);
    assert.deepEqual(problem, ofRestart('restart-not-paused', 'a', { why: foreign(cluster.pauseProblem) }));
  });

  it('takes back a setting with which the primary does not start, before a standby takes over', () => {
    const cluster = clusterWithLosses();
    cluster.primaryRejects = 'max_connections';
    const proposal = { ...EMPTY_SPEC, settings: { max_connections: '200' } };
    const { result } = cluster.run({ kind: 'configure', proposal, flags: ['restart', 'for:'] });
    assert.deepEqual([result, cluster.spec.settings, cluster.primary], ['undone', {}, 'a']);
  });

  it('never reports success after a promotion has emptied the tables', () => {
    const results = new Set<string>();
    const undisturbed = clusterWithLosses();
    undisturbed.run({ kind: 'restart' });
    for (let turn = 0; turn <= undisturbed.resumedAt + 1; turn += 1) {
      const cluster = clusterWithLosses();
      const { result, problem } = cluster.run({ kind: 'restart' }, { turn, host: 'a' });
      if (!cluster.actions.includes('restart-primary a') || cluster.primary === 'a') continue;
      results.add(`${result} ${namesLoss(problem)}`);
    }
    assert.deepEqual([...results], ['stopped true']);
  });
});
