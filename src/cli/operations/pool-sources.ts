import { nodeApi } from '../../adapters/grpc/client.js';
import { apiIdentity, proxyRegistry } from '../../daemons/parts.js';
import { PgcmError } from '../../domain/errors.js';
import { silentLog } from '../../domain/log.js';
import { oneLine } from '../../domain/one-line.js';
import type { Milliseconds } from '../../domain/time.js';
import { allClients } from '../inspect/all-clients.js';
import type { ObserverConfig } from '../inspect/members.js';
import type { PoolSources } from './pool-change.js';
import type { Opened } from './request.js';

const ANSWER_LIMIT: Milliseconds = 10_000;

export function poolSources(config: ObserverConfig, { etcd, known }: Opened): PoolSources {
  const proxies = proxyRegistry(etcd, config, silentLog);
  return {
    proxies,
    async slots(signal) {
      const primary = known.reports.find(({ primaryOf }) => primaryOf > 0)?.name;
      const endpoint = known.members.find(({ name }) => name === primary)?.api;
      if (endpoint === undefined) throw new PgcmError('unavailable', 'the cluster has no primary');
      const api = nodeApi(endpoint, await apiIdentity(config, silentLog));
      const { checkup } = await api.inspect(ANSWER_LIMIT, signal).finally(() => api.close());
      if (checkup?.server?.connections !== undefined) return checkup.server.connections;
      throw new PgcmError('unavailable', `${primary} does not report its max_connections`);
    },
    async plainClients(signal) {
      // The PgBouncers of a proxy that is down may have clients too, so any gap counts.
      const {
        clients,
        gaps: [gap],
      } = await allClients(config, etcd, signal, ANSWER_LIMIT);
      const plain = clients.filter(
        ({ endpoint, tls, address }) => endpoint !== 'direct' && !tls && address !== 'local',
      );
      if (plain.length === 0 && gap !== undefined)
        throw new PgcmError('unavailable', `the clients of ${gap.host} are unknown: ${gap.text}`);
      return plain.map(({ role, address, host }) => oneLine(`${role} from ${address} on ${host}`));
    },
  };
}
