import type { CaChange } from '../../domain/operations/upkeep.js';
import type { LostHost } from '../../domain/replication/recovery.js';
import { EtcdCoordinationStore } from '../../adapters/etcd/stores/cluster/coordination-store.js';
import { recoveryNotice, signedNotice } from '../../adapters/etcd/stores/cluster/recovery-records.js';
import { recoveryKeys } from '../../adapters/etcd/stores/keys.js';
import { readRecord } from '../../adapters/etcd/stores/put-record.js';
import { reading } from '../../setup/programs/etcd.js';
import type { ThisHost } from './this-host.js';

/**
 * The hosts that a recovery has declared lost, and that the cluster could no longer stop once it has a new CA. One whose
 * address belongs to a member has rejoined, or has no way back into the network.
 * @param change the last replacement. The hosts that it has given up do not count.
 */
export async function lostHostsAtRisk(
  { etcd, log, signal }: Pick<ThisHost, 'etcd' | 'log' | 'signal'>,
  change: CaChange | undefined,
): Promise<readonly LostHost[]> {
  const signed = await readRecord(etcd, recoveryKeys.notice, signedNotice, signal);
  if (signed === undefined) return [];
  const { lost } = recoveryNotice.parse(Buffer.from(signed.notice), recoveryKeys.notice);
  const { members } = await new EtcdCoordinationStore(etcd, reading, log).read(signal);
  return lost.filter(
    ({ host, api }) => !members.some((one) => one.api === api) && change?.givenUp?.includes(host) !== true,
  );
}
