import assert from 'node:assert/strict';
import { it } from 'node:test';
import {
  addressOf,
  type ClusterControl,
  type ClusterManager,
  type ViewAttempt,
} from '../../src/domain/cluster/cluster.js';
import { hasCode } from '../../src/domain/errors.js';
import { eventually } from '../support/eventually.js';

/** The cluster manager, as seen from one host of the cluster. */
export type ManagerOnHost = ControlOnHost & Omit<ClusterManager, 'follow' | 'hint'>;

export type ControlOnHost = Omit<ClusterControl, 'follow'> & {
  /**
   * Calls `follow()`, which reports the state of the cluster repeatedly, and returns the first `count` reports.
   * While it waits, this method also calls `hint()` once with each kind of hint. A hint adjusts how often pgcm polls
   * the cluster manager.
   */
  attempts(count: number): Promise<readonly ViewAttempt[]>;
};

export interface ManagedCluster<OnHost = ManagerOnHost> {
  /** The name of the primary. The tests do not move the primary. */
  readonly primary: string;
  readonly others: readonly string[];
  readonly on: (member: string) => OnHost;
}

const never = new AbortController().signal;
const first = '3e0ab1de-7d4c-4e4f-8e0b-00000000000a';
const second = '3e0ab1de-7d4c-4e4f-8e0b-00000000000b';

/**
 * Defines the tests that every implementation of ClusterControl must pass. The cluster must be healthy.
 *
 * Some tests check a "view", which is the cluster manager's report on the cluster. A view contains the primary, the
 * state and address of each member, and whether there is a quorum.
 * @param requests how long this cluster manager keeps a switchover request:
 * - 'withdrawn': until someone withdraws the request
 * - 'short-lived': for a few seconds
 */
export function clusterControlContract(
  cluster: () => Promise<ManagedCluster<ControlOnHost>>,
  requests: 'withdrawn' | 'short-lived' = 'withdrawn',
): void {
  it('contract: every host sees the same primary, and knows a distinct address for each member', async () => {
    const { primary, others, on } = await cluster();
    for (const name of [primary, ...others]) {
      const manager = on(name);
      assert.equal(await manager.localName(never), name);
      const view = await manager.look(never);
      assert.equal(view.topology.quorum, true);
      assert.deepEqual(view.topology.primary, { kind: 'one', name: primary });
      const members = view.topology.members.map((member) => member.name);
      assert.deepEqual(members.toSorted(), [primary, ...others].toSorted());
      assert.equal(new Set(members.map((member) => addressOf(view, member))).size, members.length);
    }
  });

  it('contract: `follow` reports a view immediately, and repeats this view while nothing changes', async () => {
    const { primary, on } = await cluster();
    const manager = on(primary);
    const attempts = await manager.attempts(3);
    for (const [index, attempt] of attempts.entries()) {
      assert.ok(attempt.kind === 'seen', 'follow reported an error, although the cluster is healthy');
      assert.deepEqual(attempt.view.topology.primary, { kind: 'one', name: primary });
      const before = attempts[index - 1]?.began ?? attempt.began;
      assert.ok(
        attempt.began - before <= manager.maxSilence,
        `there were ${attempt.began - before} ms between two reports`,
      );
    }
  });

  if (requests === 'withdrawn') {
    it('contract: every host can withdraw a switchover request by its id', async () => {
      const { primary, others, on } = await cluster();
      const [here, there] = [on(primary), on(others[0] ?? primary)];
      // The target of these switchovers is already the primary, so nothing moves.
      for (const id of [first, first, second]) await here.switchover(primary, id, never);
      await eventually(async () => (await there.leftovers(never)).length === 2);
      assert.deepEqual((await here.inspect(never)).moves.toSorted(), [first, second]);
      assert.deepEqual(await there.cancelSwitchover(first, never), [first]);
      assert.deepEqual(await there.cancelSwitchover(first, never), []);
      assert.deepEqual(await there.leftovers(never), [second]);
      assert.deepEqual(await there.cancelSwitchover(undefined, never), [second]);
      await eventually(async () => (await here.leftovers(never)).length === 0);
    });
  }

  it('contract: once all switchover requests are withdrawn, no host lists any', async () => {
    const { primary, others, on } = await cluster();
    const [here, there] = [on(primary), on(others[0] ?? primary)];
    // The target of these switchovers is already the primary, so nothing moves.
    for (const id of [first, second]) await here.switchover(primary, id, never);
    await there.cancelSwitchover(undefined, never);
    for (const manager of [here, there]) {
      await eventually(async () => (await manager.leftovers(never)).length === 0);
      assert.deepEqual((await manager.inspect(never)).moves, []);
    }
  });
}

export function clusterManagerContract(
  cluster: () => Promise<ManagedCluster>,
  requests?: 'withdrawn' | 'short-lived',
): void {
  clusterControlContract(cluster, requests);

  it('contract: `rejoin` refuses to turn a running primary into a standby', async () => {
    const { primary, others, on } = await cluster();
    await assert.rejects(on(primary).rejoin(never), (error) => hasCode(error, 'refused'));
    const name = others[0] ?? primary;
    assert.ok((await on(name).rejoinCommands(name, never)).length > 0);
  });
}
