import type { Log } from '../../../../domain/log.js';
import type { ClientsRequest } from '../../../../domain/observation/clients.js';
import type { Limit } from '../../../../domain/time.js';
import type { Etcd } from '../../client/client.js';
import { follow } from '../../client/watch.js';
import { duration, flag, id, RecordReader, sparse, text } from '../json-record.js';
import { keys } from '../keys.js';
import { StoredRecord } from '../stored-record.js';

export const clientsRequest = new StoredRecord<ClientsRequest>(
  'request for the clients',
  4_096,
  sparse({
    id: id('The id of the request.'),
    api: text(256, 'The failover API to which each proxy sends its clients, as HOST:PORT.'),
    spread_ms: duration('Each proxy first waits for a random part of this time.'),
    surveys: flag('True if each relay should first read its sessions, for a dry run.').optional(),
  }),
);

/** In seconds. The proxies see a request at once, and its lease removes it. */
const LIFETIME = 5;

/** A request is gone before a poll would find it, so only the watch counts. */
const NO_POLL = 24 * 3_600_000;

export async function requestClients(
  etcd: Etcd,
  request: ClientsRequest,
  signal: AbortSignal,
): Promise<void> {
  const lease = await etcd.grantLease(LIFETIME, signal);
  await etcd.put(keys.clientRequests + request.id, clientsRequest.stored(request), signal, lease.id);
}

/** Reports each request once. */
export function followClientRequests(
  etcd: Etcd,
  options: { readonly getTimeout: Limit; readonly log: Log },
  onRequest: (request: ClientsRequest) => void,
  signal: AbortSignal,
): Promise<void> {
  const reader = new RecordReader(clientsRequest, keys.clientRequests);
  let known = new Set<string>();
  return follow(
    etcd,
    { ...options, pollInterval: NO_POLL, range: { prefix: keys.clientRequests } },
    ({ kvs }) => {
      const { values } = reader.read(kvs);
      for (const request of values) if (!known.has(request.id)) onRequest(request);
      known = new Set(values.map((request) => request.id));
    },
    signal,
  );
}
