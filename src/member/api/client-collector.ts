import { randomUUID } from 'node:crypto';
import type { ProxyState } from '../../domain/cluster/switchover.js';
import { PgcmError } from '../../domain/errors.js';
import {
  spreadFor,
  type ClientsOrder,
  type ClientsPart,
  type ClientsRequest,
  type ProxyClients,
} from '../../domain/observation/clients.js';
import { sleep, withLinkedSignal } from '../../util/time/deadline.js';

type Asked = Pick<ProxyState, 'id' | 'host' | 'version'>;

export interface ClientCollectorOptions {
  readonly proxies: (signal: AbortSignal) => Promise<readonly Asked[]>;
  readonly request: (request: ClientsRequest, signal: AbortSignal) => Promise<void>;
  /** Whether the certificate with this name may answer for the proxy. */
  readonly speaksFor: (caller: string, proxy: Asked) => boolean;
}

interface Delivery {
  readonly proxy: Asked;
  readonly parts: Buffer[];
  isComplete: boolean;
}

interface Round {
  readonly deliveries: ReadonlyMap<string, Delivery>;
  readonly complete: AbortController;
  /** What each proxy may send, so that none takes the room of another. */
  readonly share: number;
}

const MOST_ROUNDS = 8;

/** A client takes about 5 bytes. The sum must fit into one gRPC response. */
const MOST_BYTES = 3.5 * 1_024 ** 2;
const MOST_PARTS = 256;

/**
 * Collects the clients of all proxies. An application host accepts no connection, and etcd is no place for the lists:
 * all hosts read it, and it keeps old values. So only the request goes through etcd, and each proxy calls this member.
 */
export class ClientCollector {
  readonly #options: ClientCollectorOptions;
  readonly #rounds = new Map<string, Round>();

  constructor(options: ClientCollectorOptions) {
    this.#options = options;
  }

  async collect({ api, wait, surveys }: ClientsOrder, signal: AbortSignal): Promise<readonly ProxyClients[]> {
    const proxies = await this.#options.proxies(signal);
    if (proxies.length === 0) return [];
    if (this.#rounds.size >= MOST_ROUNDS)
      throw new PgcmError('unavailable', `${MOST_ROUNDS} other commands are listing the clients. Try again`);
    const [id, spread, complete] = [randomUUID(), spreadFor(proxies.length), new AbortController()];
    const deliveries = new Map(
      proxies.map((proxy): [string, Delivery] => [proxy.id, { proxy, parts: [], isComplete: false }]),
    );
    this.#rounds.set(id, { deliveries, complete, share: MOST_BYTES / proxies.length });
    try {
      await this.#options.request({ id, api, spread, ...(surveys === true && { surveys }) }, signal);
      await withLinkedSignal(signal, complete.signal, (on) => sleep(spread + wait, on));
    } finally {
      this.#rounds.delete(id);
    }
    return [...deliveries.values()].map(({ proxy, parts, isComplete }) => ({
      proxy: proxy.id,
      version: proxy.version,
      data: Buffer.concat(isComplete ? parts : []),
    }));
  }

  /** @throws PgcmError `refused` or `forbidden` */
  deliver({ request, proxy, data, isLast }: ClientsPart, caller: string): void {
    const round = this.#rounds.get(request);
    const delivery = round?.deliveries.get(proxy);
    if (round === undefined || delivery === undefined || delivery.isComplete)
      throw new PgcmError('refused', 'nobody waits for this list of clients');
    if (!this.#options.speaksFor(caller, delivery.proxy))
      throw new PgcmError('forbidden', `${caller} may not answer for the proxy ${proxy}`);
    const { parts } = delivery;
    if (
      parts.length >= MOST_PARTS ||
      parts.reduce((sum, part) => sum + part.length, data.length) > round.share
    )
      throw new PgcmError('refused', 'this list of clients is too long');
    parts.push(data);
    delivery.isComplete = isLast;
    if (round.deliveries.values().every(({ isComplete }) => isComplete)) round.complete.abort();
  }
}
