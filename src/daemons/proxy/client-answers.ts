import { hostname } from 'node:os';
import { env } from 'node:process';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import { isDenied } from '../../adapters/etcd/client/failure.js';
import { followClientRequests } from '../../adapters/etcd/stores/cluster/client-requests.js';
import { keys } from '../../adapters/etcd/stores/keys.js';
import { nodeApi } from '../../adapters/grpc/client.js';
import { packClients } from '../../adapters/grpc/observation.js';
import { ConsoleClient } from '../../adapters/pgbouncer/console-connection.js';
import { listClients } from '../../adapters/pgbouncer/endpoints/list-clients.js';
import { loadConfig } from '../../config/load.js';
import type { ConfigOf } from '../../config/options.js';
import { pgbouncerSockets } from '../../config/relations.js';
import { describeError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import { groupsOf } from '../../domain/groups.js';
import type { ClientsRequest, EndpointClients } from '../../domain/observation/clients.js';
import { asText, tallyOf, type RelayLane } from '../../domain/relay/lanes.js';
import type { Milliseconds } from '../../domain/time.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import type { Service } from '../../util/tasks/service-group.js';
import { sleep, untilAborted, withTimeout } from '../../util/time/deadline.js';
import { retryForever, type Backoff } from '../../util/time/retry.js';
import { apiIdentity } from '../parts.js';

const LIMIT: Milliseconds = 5_000;
const RETRY: Backoff = { min: 500, max: 60_000 };

/** Answers `pgcm clients`: for each request in etcd, it sends the clients of this host to the member that has asked. */
export function clientAnswers(
  config: ConfigOf<'proxy'>,
  host: string | undefined,
  etcd: Etcd,
  log: Log,
  lanes: Partial<Record<string, RelayLane>> = {},
): Service {
  const proxy = config['proxy-id'] || (host ?? hostname());
  const consoles = consolesOf(config);
  const logged = new LogOnce();
  const answer = async (
    { id: request, api: endpoint, spread, surveys }: ClientsRequest,
    signal: AbortSignal,
  ): Promise<void> => {
    await sleep(Math.random() * spread, signal);
    const lists = consoles.map(async ({ name, admin }) => {
      const lane = lanes[name];
      const found = surveys === true && lane !== undefined && (await surveyOf(lane, signal));
      return { ...(await listClients(name, admin, config['pgbouncer-database'], signal, lane)), ...found };
    });
    const parts = await packClients(await Promise.all(lists));
    // The proxy must start even if it may not read the API's key or token, so it reads them only now.
    const flags = new Map(
      config['config-file'] === '' ? [] : [['config-file', [config['config-file']]] as const],
    );
    const caller = await loadConfig({ command: 'clients', flags, env, problems: [], signal });
    const api = nodeApi(endpoint, await apiIdentity(caller.config, log));
    try {
      for (const data of parts)
        await api.deliverClients?.({ request, proxy, data, isLast: data === parts.at(-1) }, LIMIT, signal);
    } finally {
      api.close();
    }
  };
  const warn = (thrown: unknown): void => {
    const error = describeError(thrown);
    if (logged.isNew('clients', error))
      log.warn(events.clientsError, { error }, 'pgcm clients lacks this host');
  };
  const mayRead = (signal: AbortSignal): Promise<boolean> =>
    etcd.getPrefix(keys.clientRequests, signal).then(
      () => true,
      (error: unknown) => (isDenied(error) ? false : Promise.reject(error as Error)),
    );
  return {
    name: 'listing the clients',
    async run(signal) {
      // Other parts of the proxy report an etcd that does not answer.
      const allowed = await retryForever(mayRead, RETRY, signal, () => undefined);
      if (allowed?.value !== true) {
        if (allowed)
          log.info(
            events.clientsError,
            {},
            `for pgcm clients, this proxy must be able to read ${keys.clientRequests} in etcd`,
          );
        return untilAborted(signal);
      }
      const onRequest = (request: ClientsRequest): void =>
        void answer(request, withTimeout(signal, request.spread + 2 * LIMIT)).catch(warn);
      return followClientRequests(etcd, { getTimeout: config['etcd-get-timeout'], log }, onRequest, signal);
    },
  };
}

async function surveyOf(
  lane: RelayLane,
  signal: AbortSignal,
): Promise<Pick<EndpointClients, 'survey' | 'keepState'>> {
  await lane.survey(undefined, signal);
  const { sessions } = await lane.report(signal);
  const closed = sessions.filter(({ obstacle }) => obstacle !== undefined);
  const keeping = groupsOf(
    sessions.filter(({ keepsState }) => keepsState),
    ({ user, database }) => [user, database],
  );
  return {
    // A switchover leaves most readers where they are, and the session endpoint is never pooled.
    ...(lane.name !== 'read-only' && { survey: tallyOf(sessions.length - closed.length, closed) }),
    ...(lane.name !== 'session' && {
      keepState: keeping.map(([one]) => ({ role: asText(one.user), database: asText(one.database) })),
    }),
  };
}

/** Each has a connection of its own, so that a long list does not delay a pause. */
function consolesOf(
  config: ConfigOf<'proxy'>,
): readonly { readonly name: string; readonly admin: ConsoleClient }[] {
  const dir = config['pgbouncer-socket-dir'][0] ?? '';
  const sockets = [
    ...(pgbouncerSockets(config) ?? []).map((socket) => ({ name: 'pooled', ...socket })),
    { name: 'session', dir, port: config['pgbouncer-session-port'] },
    { name: 'read-only', dir, port: config['pgbouncer-read-only-port'] },
  ];
  return sockets
    .filter(({ port }) => port !== 0)
    .map(({ name, dir: socketDir, port }) => ({
      name,
      admin: new ConsoleClient({
        socketDir,
        port,
        user: config['pgbouncer-user'],
        password: config['pgbouncer-password'],
        database: config['pgbouncer-database'],
        timeout: config['pgbouncer-timeout'],
        // PgBouncer logs each login, and --watch asks every second.
        staysOpen: true,
      }),
    }));
}
