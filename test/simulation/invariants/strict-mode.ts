import { operationKeys } from '../../../src/adapters/etcd/stores/keys.js';
import { clusterSpec } from '../../../src/adapters/etcd/stores/operations/operation-records.js';
import { nameOf } from '../clients.js';
import type { Cluster } from '../cluster.js';

/** With sync-mode=strict, two members have each commit when it is acknowledged. */
export function watchStrictMode(cluster: Cluster, fail: (why: string) => void): void {
  const { config, world, ledger, members } = cluster;
  let isWanted = config['sync-mode'] === 'strict';
  let isInForce = isWanted;
  cluster.onPut(operationKeys.spec, (value, key) => {
    isWanted = (clusterSpec.parse(value, key).syncMode ?? config['sync-mode']) === 'strict';
    isInForce &&= isWanted;
  });
  // Until then, a member may not have heard of the change.
  world.onNote.add((text) => {
    if (text === 'THE CLUSTER IS WHOLE') isInForce = isWanted;
  });
  ledger.onAcknowledged.add((record) => {
    if (
      isInForce &&
      members.filter((one) => one === cluster.forgetful?.own || one.data?.has(record)).length < 2
    )
      fail(`commit ${nameOf(record)} was acknowledged with sync-mode=strict, but no standby has it`);
  });
}
