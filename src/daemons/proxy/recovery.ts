import type { PublishedTopology } from '../../domain/cluster/published-topology.js';
import { hostAndPort, hostIn, isAddress } from '../../domain/address.js';
import { isRecent, type RecoveryNotice } from '../../domain/replication/recovery.js';
import type { Staging } from '../../adapters/pgbouncer/loading/staged-file.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import { ClusterRecoveryWatch, type Peer } from '../../operations/recovery/recovery-watch.js';
import type { Notices } from '../../operations/recovery/notices.js';
import { recoveryFiles } from '../../operations/recovery/places.js';
import { clientUrl } from '../../setup/programs/configuration.js';
import { places, ports } from '../../setup/places.js';
import type { Pem } from '../../util/crypto/certificates.js';
import type { Latest } from '../../util/tasks/latest.js';
import { ANSWER_LIMIT, exchanger, hears, isOpen } from '../recovery-contact.js';

export function lostHostsOf(notice: RecoveryNotice | undefined): ReturnType<Required<Staging>['lostHosts']> {
  if (notice === undefined || !isRecent(notice, Date.now())) return [];
  return notice.lost.map(({ host, api }) => ({ id: host, address: hostIn(api) }));
}

/** A proxy asks a member's etcd instead of its API, which could not take the calls of a thousand proxies. */
export function proxyRecoveryWatch(
  etcd: Etcd,
  notices: Notices,
  topology: Latest<PublishedTopology | undefined>,
  tls: Pem | undefined,
): Promise<ClusterRecoveryWatch> {
  const peers = (): readonly Peer[] | undefined =>
    topology.value?.members
      .filter(({ address }) => isAddress(address))
      .map(({ address, up }) => ({ api: hostAndPort(address, ports.api), isPresent: up }));
  const ask = async (api: string, signal: AbortSignal): Promise<boolean> => {
    const url = clientUrl(hostIn(api));
    // etcd would log each bare connection.
    const mayAnswer = etcd.knows(url) || (await isOpen(hostIn(api), ports.etcdClients, signal));
    return mayAnswer && etcd.meet(url, ANSWER_LIMIT, signal);
  };
  return ClusterRecoveryWatch.open({
    notices,
    ask,
    tell: exchanger(notices, { tls }),
    peers: () => (hears(etcd) ? peers() : undefined),
    file: recoveryFiles(places.proxyState).members,
  });
}
