import assert from 'node:assert/strict';
import type { Cluster } from '../acceptance/cluster.js';
import { FailoverRun } from '../acceptance/failover-run.js';
import { eventually } from '../support/eventually.js';

/** After `pgcm failover` is killed, its lock expires within this time: 10 s for the etcd lease, plus a margin. */
export const leaseLimit = 15_000;
/** The time that `pgcm supervise` may take to clean up after `pgcm failover` is killed. */
export const orphanLimit = 60_000;

/** Stops two of three etcd members. */
export async function loseQuorum(cluster: Cluster): Promise<void> {
  for (const node of ['pg02', 'pg03']) {
    await cluster.run(node, 'kill', '-KILL', await cluster.pid(node, 'etcd'));
    await cluster.service(node, 'stop', 'etcd');
  }
}

export async function regainQuorum(cluster: Cluster): Promise<void> {
  for (const node of ['pg02', 'pg03']) await cluster.service(node, 'start', 'etcd');
  await eventually(() => cluster.isEtcdHealthy(), {
    limit: 60_000,
    every: 500,
    what: 'etcd is healthy again',
  });
}

/**
 * Waits until the switchover lock is gone and `pgcm supervise` has cancelled the request to move the primary. After
 * etcd has lost and regained quorum, the lock takes longer to expire, because the new etcd leader renews all leases.
 */
export async function untilNothingIsLeft(cluster: Cluster): Promise<void> {
  await eventually(async () => (await cluster.locks()).length === 0, {
    limit: 2 * leaseLimit,
    every: 500,
    what: 'etcd contains no switchover lock',
  });
  await eventually(async () => !(await cluster.hasMoveRequest()), {
    limit: orphanLimit,
    every: 500,
    what: 'supervise has cancelled the request to move the primary',
  });
}

/** Checks that another switchover works. */
export async function nextSucceeds(cluster: Cluster): Promise<void> {
  await cluster.heal();
  const run = await FailoverRun.start(cluster.playground, 'client01');
  assert.equal(await run.status(), 0, run.text);
}
