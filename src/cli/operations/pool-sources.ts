import { nodeApi } from '../../adapters/grpc/client.js';
import { unpackClients } from '../../adapters/grpc/observation.js';
import type { DatabaseOrder } from '../../adapters/postgres/databases/orders.js';
import { apiIdentity, proxyRegistry } from '../../daemons/parts.js';
import type { NodeApi } from '../../domain/cluster/node-api.js';
import { PgcmError } from '../../domain/errors.js';
import { silentLog } from '../../domain/log.js';
import { oneLine } from '../../domain/one-line.js';
import type { Milliseconds } from '../../domain/time.js';
import { allClients } from '../inspect/all-clients.js';
import type { ObserverConfig } from '../inspect/members.js';
import type { PoolSources } from './pool-change.js';
import type { Opened } from './request.js';

const ANSWER_LIMIT: Milliseconds = 10_000;

export function poolSources(
  config: ObserverConfig,
  { etcd, known }: Pick<Opened, 'etcd' | 'known'>,
): PoolSources {
  const proxies = proxyRegistry(etcd, config, silentLog);
  const primary = known.reports.find(({ primaryOf }) => primaryOf > 0)?.name;
  const primaryApi = async (): Promise<NodeApi> => {
    const endpoint = known.members.find(({ name }) => name === primary)?.api;
    if (endpoint === undefined) throw new PgcmError('unavailable', 'the cluster has no primary');
    return nodeApi(endpoint, await apiIdentity(config, silentLog));
  };
  return {
    proxies,
    async names(signal) {
      const api = await primaryApi();
      const order = JSON.stringify({ kind: 'survey', withSizes: false } satisfies DatabaseOrder);
      const answer = await api.databases?.(order, ANSWER_LIMIT, signal).finally(() => api.close());
      const { databaseSurvey } = await import('../../adapters/postgres/databases/survey.js');
      const { databases, roles } = databaseSurvey.parse(JSON.parse(answer ?? 'null'));
      return { database: databases.map(({ name }) => name), role: roles.map(({ name }) => name) };
    },
    async slots(signal) {
      const api = await primaryApi();
      const { checkup } = await api.inspect(ANSWER_LIMIT, signal).finally(() => api.close());
      if (checkup?.server?.connections !== undefined) return checkup.server.connections;
      throw new PgcmError('unavailable', `${primary} does not report its max_connections`);
    },
    async keepState(signal) {
      const api = await primaryApi();
      try {
        // Only the relays can see a SET. PostgreSQL's statistics also know the clients that have left.
        const order = { api: api.endpoint, wait: ANSWER_LIMIT, surveys: true };
        const [{ checkup }, answers = []] = await Promise.all([
          api.inspect(ANSWER_LIMIT, signal),
          api.collectClients?.(order, 3 * ANSWER_LIMIT, signal),
        ]);
        const lists = await Promise.all(
          answers.flatMap(({ data }) => (data.length === 0 ? [] : unpackClients(data))),
        );
        const counted = (checkup?.server?.keptState ?? []).filter(
          ({ feature }) => feature !== 'advisory-lock',
        ); // Migrations take those on port 6433.
        return [
          ...lists.flat().flatMap(({ keepState = [] }) => keepState),
          ...counted.map(({ user: role, database }) => ({ role, database })),
        ];
      } finally {
        api.close();
      }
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
