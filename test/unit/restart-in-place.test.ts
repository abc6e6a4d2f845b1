import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { finding } from '../support/made-up-findings.js';
import { PgcmError } from '../../src/domain/errors.js';
import { EMPTY_SPEC } from '../../src/domain/operations/spec.js';
import { ofRestart } from '../../src/domain/problems/operations/restart.js';
import { foreign, type Problem } from '../../src/domain/problems/problem.js';
import { CLAIM_LIFETIME, type Entitlement } from '../../src/domain/replication/entitlement.js';
import { withClaim } from '../../src/domain/replication/known-past.js';
import type { TimelineSwitch } from '../../src/domain/replication/wal-position.js';
import type { Upstream } from '../../src/domain/server.js';
import { RestartInPlace } from '../../src/member/act/restart-in-place.js';
import { SharedState, type SharedStateOptions } from '../../src/member/shared.js';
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

  async function stopped(shutdown: TimelineSwitch | undefined, isDiskFull = false) {
    const store = new FakeEntitlements();
    store.put(record);
    const world = {
      shutdown,
      note: undefined as TimelineSwitch | undefined,
      received: { b: 0x280n, c: 0x280n } as Record<string, bigint | 'silent' | undefined>,
      /** The entitled members at each start. */
      starts: [] as string[],
      failure: undefined as Error | undefined,
    };
    const stored = () => (store.reading.kind === 'record' ? store.reading.record : assert.fail());
    /** A pgcm process that has not heard from etcd yet. */
    const begin = () => {
      const memory = { write: () => Promise.resolve() };
      const shared = new SharedState({ memory, onChange: () => undefined } as unknown as SharedStateOptions);
      shared.upstream = (name) => ({ name }) as Upstream;
      const restart = new RestartInPlace({
        ...{ member: 'a', store, shared, onWritten: shared.see.bind(shared) },
        postgres: {
          note: {
            read: () => Promise.resolve(world.note),
            write: (note) =>
              isDiskFull ? Promise.reject(new Error()) : Promise.resolve(void (world.note = note)),
          },
          lastCheckpoint: () => Promise.resolve({ timeline: 3, position: 0x1c0n }),
          cleanShutdown: () => Promise.resolve(world.shutdown),
          receivedBy: async ({ name }, _timeline, signal) =>
            world.received[name] === 'silent' ? setTimeout(60_000, 0x280n, { signal }) : world.received[name],
          start: () =>
            world.failure
              ? Promise.reject(world.failure)
              : Promise.resolve(void world.starts.push([...stored().entitled.keys()].join())),
        },
      });
      return { restart, shared, isPossible: () => restart.mayResume('stopped') };
    };
    const first = begin();
    first.shared.see(store.reading);
    await first.restart.mayResume('primary');
    await first.restart.expectShutdown(never);
    return { ...first, begin, store, world, stored };
  }
  const clean = { timeline: 3, position: 0x200n };

  it('writes the record, and then starts with the standbys that have all its WAL', async () => {
    const { restart, world, stored, isPossible } = await stopped(clean);
    assert.ok(await isPossible());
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

  it('must start as a standby after an unclean shutdown, one on another timeline, or an older one', async () => {
    for (const shutdown of [undefined, { ...clean, timeline: 2 }, { ...clean, position: 0x180n }]) {
      const { restart, world, isPossible } = await stopped(shutdown);
      await restart.resume(never);
      assert.deepEqual([world.starts, await isPossible()], [[], false]);
    }
  });

  it('is started by the next pgcm process, also before that has heard from etcd, and only once', async () => {
    const { begin, world } = await stopped(clean);
    const { restart, isPossible } = begin();
    await restart.mayResume('stopping');
    assert.ok(await isPossible());
    await restart.resume(never);
    assert.deepEqual([world.starts, await begin().isPossible()], [['a,b,c'], false]);
  });

  it('is not expected back once it was seen running', async () => {
    const { begin } = await stopped(clean);
    await begin().restart.mayResume('primary');
    assert.equal(await begin().isPossible(), false);
  });

  it('needs no room on the disk for its note', async () => {
    const { restart, world } = await stopped(clean, true);
    await restart.resume(never);
    assert.deepEqual(world.starts, ['a,b,c']);
  });

  it('yields to a promotion that its watch has not shown yet', async () => {
    const { restart, world, store, stored, isPossible } = await stopped(clean);
    store.put({ ...record, primary: 'b', timeline: 4 });
    await restart.resume(never);
    assert.deepEqual([world.starts, await isPossible(), stored().counter], [[], false, 9]);
  });

  it('waits for a claim, and removes it once it has expired', async () => {
    const { restart, world, store, stored, isPossible } = await stopped(clean);
    store.put(withClaim(record, 'b'));
    await restart.resume(never);
    assert.deepEqual([world.starts, await isPossible(), stored().counter], [[], true, 10]);
    await setTimeout(CLAIM_LIFETIME + 1);
    await restart.resume(never);
    assert.deepEqual([world.starts, stored().claim], [['a,b,c'], undefined]);
  });

  it('tries again after a failed start, but then leaves even an expired claim alone', async () => {
    const { restart, shared, world, store, isPossible } = await stopped(clean);
    world.failure = new PgcmError('refused', 'the port is in use');
    await assert.rejects(restart.resume(never));
    assert.ok(await isPossible());
    store.put(withClaim(store.record, 'b'));
    shared.see(store.reading);
    await setTimeout(CLAIM_LIFETIME + 1);
    assert.equal(await isPossible(), false);
  });

  it('stays stopped while etcd takes no write, and may still start afterwards', async () => {
    const { restart, world, store, isPossible } = await stopped(clean);
    store.write = () => Promise.reject(new PgcmError('unavailable', 'no leader'));
    await assert.rejects(restart.resume(never), { code: 'unavailable' });
    assert.deepEqual([world.starts, await isPossible()], [[], true]);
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
