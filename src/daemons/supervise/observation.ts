import type { Etcd } from '../../adapters/etcd/client/client.js';
import { requestClients } from '../../adapters/etcd/stores/cluster/client-requests.js';
import { listBackends } from '../../adapters/postgres/checkup/backends.js';
import { queryOnce, textOf, type PostgresOptions } from '../../adapters/postgres/client/connection.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import type { ConfigOf } from '../../config/options.js';
import { PgcmError } from '../../domain/errors.js';
import type { Log } from '../../domain/log.js';
import type { ObservationService } from '../../domain/observation/api.js';
import { mergeExcerpts, type LogExcerpt, type LogSpan } from '../../domain/observation/logs.js';
import { ClientCollector } from '../../member/api/client-collector.js';
import { isAppIdentity, isNamed } from '../../setup/join/app-names.js';
import { proxyRegistry } from '../parts.js';
import { serverOptions } from './this-member.js';

/** A hanging disk keeps a thread of Node.js for each reading. */
const MOST_READINGS = 4;

const LOG_SETTINGS = `SELECT current_setting('log_timezone') AS zone, current_setting('log_destination') AS destination`;

/** Serves `pgcm clients` and `pgcm logs`. */
export function observation(
  config: ConfigOf<'supervise'>,
  etcd: Etcd,
  postgres: PostgresOptions,
  log: Log,
): ObservationService {
  const collector = new ClientCollector({
    proxies: async (signal) => (await proxyRegistry(etcd, config, log).list(signal)).proxies,
    request: (request, signal) => requestClients(etcd, request, signal),
    speaksFor: (caller, { id, host }) =>
      !isAppIdentity(caller) || isNamed(caller, id) || isNamed(caller, host),
  });
  let readings = 0;
  return {
    listBackends: (signal) => listBackends(postgres, signal),
    collectClients: (order, signal) => collector.collect(order, signal),
    deliverClients: (part, caller) => Promise.try(() => collector.deliver(part, caller)),
    readLogs(span, signal) {
      if (readings >= MOST_READINGS)
        throw new PgcmError(
          'unavailable',
          `${MOST_READINGS} other commands are reading these logs. Try again`,
        );
      readings += 1;
      return readLogs(serverOptions(config), postgres, span, signal).finally(() => (readings -= 1));
    },
  };
}

async function readLogs(
  server: ServerOptions,
  postgres: PostgresOptions,
  span: LogSpan,
  signal: AbortSignal,
): Promise<LogExcerpt> {
  const { readServerLog } = await import('../../adapters/postgres/logs/server-log.js');
  const { readOwnJournal } = await import('../../adapters/telemetry/own-journal.js');
  // The log of a server that is down matters most.
  const [row = {}] = await queryOnce(postgres, LOG_SETTINGS, signal).catch(() => []);
  const settings = { zone: textOf(row['zone']), destination: textOf(row['destination']) };
  const [own, ofServer] = await Promise.all([
    readOwnJournal(span, signal),
    readServerLog(
      { dataDirectory: server.dataDirectory, logFile: server.logFile, ...settings },
      span,
      signal,
    ),
  ]);
  return mergeExcerpts([ofServer, own]);
}
