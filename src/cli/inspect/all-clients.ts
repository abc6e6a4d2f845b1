import type { Etcd } from '../../adapters/etcd/client/client.js';
import { unpackClients } from '../../adapters/grpc/observation.js';
import { proxyRegistry } from '../../daemons/parts.js';
import { describeError } from '../../domain/errors.js';
import { silentLog } from '../../domain/log.js';
import {
  joinClients,
  spreadFor,
  type EndpointClients,
  type ListedClient,
} from '../../domain/observation/clients.js';
import type { Milliseconds } from '../../domain/time.js';
import { askMember, listMembers, type AskedMember, type Gap, type ObserverConfig } from './members.js';

export interface AllClients {
  readonly clients: readonly ListedClient[];
  /** Empty if the list is complete. */
  readonly gaps: readonly Gap[];
}

/** Beyond the wait for the proxies, a member needs this for etcd and for its answer. */
const GRACE: Milliseconds = 5_000;

/**
 * Lists the clients of every PgBouncer and every member.
 * @param wait how long each host may take
 * @throws PgcmError `forbidden` on an application host
 */
export async function allClients(
  config: ObserverConfig,
  etcd: Etcd,
  signal: AbortSignal,
  wait: Milliseconds = 3_000,
): Promise<AllClients> {
  const [{ members, gaps: ofEtcd }, seen] = await Promise.all([
    listMembers(config, etcd, signal),
    proxyRegistry(etcd, config, silentLog)
      .seen(signal)
      .catch(() => []),
  ]);
  const asked = members.map(async (member) => ({
    member,
    ...(await askMember(config, member, signal, (api) => api.listBackends(wait, signal))),
  }));
  const answering = asked.map((one) =>
    one.then(({ member, gap }) => (gap ? Promise.reject(new Error(gap.text)) : member)),
  );
  const [answers, proxies] = await Promise.all([
    Promise.all(asked),
    Promise.any(answering).then(
      (first) =>
        ofProxies(
          config,
          first,
          seen.map(({ id }) => id),
          wait,
          signal,
        ),
      () => withoutProxies('no member can collect their clients'),
    ),
  ]);
  const ofMembers = answers.flatMap(({ member: { name: host }, answer, gap }): readonly Gap[] =>
    gap ? [gap] : answer.error === '' ? [] : [{ host, code: 'failed', text: answer.error }],
  );
  const backends = new Map(answers.map(({ member, answer }) => [member.name, answer?.backends ?? []]));
  return { clients: joinClients(proxies.lists, backends), gaps: [...ofEtcd, ...ofMembers, ...proxies.gaps] };
}

interface OfProxies {
  readonly lists: ReadonlyMap<string, readonly EndpointClients[]>;
  readonly gaps: readonly Gap[];
}

const withoutProxies = (text: string): OfProxies => ({
  lists: new Map(),
  gaps: [{ host: 'all proxies', code: 'failed', text }],
});

async function ofProxies(
  config: ObserverConfig,
  collector: AskedMember,
  known: readonly string[],
  wait: Milliseconds,
  signal: AbortSignal,
): Promise<OfProxies> {
  const { answer, gap } = await askMember(config, collector, signal, (api) =>
    api.collectClients({ api: collector.api, wait }, wait + spreadFor(known.length) + GRACE, signal),
  );
  if (gap) return withoutProxies(`${collector.name} could not collect their clients: ${gap.text}`);
  const lists = new Map<string, readonly EndpointClients[]>();
  const gaps: Gap[] = known
    .filter((id) => !answer.some(({ proxy }) => proxy === id))
    .map((host) => ({ host, code: 'silent', text: 'pgcm proxy does not run there, or cannot reach etcd' }));
  for (const { proxy: host, version, data } of answer) {
    if (data.length === 0) {
      const text = `pgcm proxy ${version} has not answered. It needs the release of this host, and must reach ${collector.api}`;
      gaps.push({ host, code: 'silent', text });
      continue;
    }
    const list = await unpackClients(data).catch((error: unknown) => [
      { endpoint: '', clients: [], servers: [], error: `its list is not valid: ${describeError(error)}` },
    ]);
    lists.set(host, list);
    for (const { error } of list) if (error !== '') gaps.push({ host, code: 'failed', text: error });
  }
  return { lists, gaps };
}
