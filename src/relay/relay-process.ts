import { once } from 'node:events';
import { createServer, type ListenOptions, type Socket } from 'node:net';
import { cpuUsage } from 'node:process';
import { createInterface } from 'node:readline';
import { describeError } from '../domain/errors.js';
import type { LaneOrders, RelayCalls, RelayReply, RelayRequest } from '../domain/relay/control.js';
import {
  CONTROL_SOCKET,
  LANE_PORTS,
  laneNames,
  laneSocket,
  POOLED_OFFSET,
  type LaneName,
} from '../domain/relay/lanes.js';
import type { Milliseconds } from '../domain/time.js';
import { OrderedLane } from './lane.js';

export type LastingOrders = Partial<Record<LaneName, LaneOrders>>;

export type RelaySocket = ListenOptions | { readonly fd: number };

export interface RelayProcessOptions {
  readonly build: string;
  /** Gets what the next process needs to serve new sessions without a proxy. */
  readonly save: (orders: LastingOrders) => void;
  /** Called once it has stopped in favour of another build. */
  readonly onRetired: () => void;
  /** How long a pause outlasts the proxy. A proxy that restarts is back sooner. */
  readonly aloneFor?: Milliseconds;
}

/** The lanes of one host, and the socket on which its proxy gives orders. */
export class RelayProcess {
  readonly #options: RelayProcessOptions;
  readonly #lanes = new Map(laneNames.map((name) => [name, new OrderedLane()]));
  readonly #control = createServer((socket) => this.#serve(socket));
  readonly #proxies = new Set<Socket>();
  #alone: NodeJS.Timeout | undefined;

  constructor(options: RelayProcessOptions, earlier: LastingOrders = {}) {
    this.#options = options;
    for (const [name, lane] of this.#lanes) lane.obey(earlier[name] ?? {});
  }

  /** @param socketOf gets each of `RELAY_SOCKETS` */
  async listen(socketOf: (name: string) => RelaySocket): Promise<void> {
    for (const [name, { relay }] of this.#lanes)
      await relay.listen(
        ...[0, POOLED_OFFSET].map((offset) => socketOf(laneSocket(LANE_PORTS[name] + offset))),
      );
    await once(this.#control.listen(socketOf(CONTROL_SOCKET)), 'listening');
    this.#control.on('error', () => undefined);
  }

  /** Closes all sessions. */
  stop(): void {
    this.#control.close();
    for (const socket of this.#proxies) socket.destroy();
    this.#proxies.clear();
    clearTimeout(this.#alone);
    for (const { relay } of this.#lanes.values()) relay.stop();
  }

  #serve(socket: Socket): void {
    clearTimeout(this.#alone);
    this.#proxies.add(socket);
    const gone = new AbortController();
    socket.on('close', () => {
      gone.abort();
      if (!this.#proxies.delete(socket) || this.#proxies.size > 0) return;
      const goOn = (): void => this.#lanes.forEach((lane) => lane.goOnAlone());
      this.#alone = setTimeout(goOn, this.#options.aloneFor ?? 30_000);
    });
    const answer = async (request: RelayRequest): Promise<void> => {
      const reply: RelayReply = await this.#answer(request, gone.signal).then(
        (result) => ({ id: request.id, result }),
        (error: unknown) => ({ id: request.id, error: describeError(error) }),
      );
      socket.write(`${JSON.stringify(reply)}\n`);
    };
    socket.on('error', () => undefined);
    createInterface({ input: socket })
      .on('error', () => undefined)
      .on('line', (line) => {
        Promise.try(() => answer(JSON.parse(line) as RelayRequest)).catch(() => socket.destroy());
      });
  }

  async #answer({ lane: name, call, given }: RelayRequest, signal: AbortSignal): Promise<unknown> {
    const lane = this.#lanes.get(name);
    if (lane === undefined) throw new Error('this relay has no such lane');
    const { relay } = lane;
    switch (call) {
      case 'order':
        return this.#order(lane, given);
      case 'settle':
        if (given.surveys === true) relay.survey();
        return await relay.rested(given.limit, signal);
      case 'report':
        return relay.report();
      case 'queues':
        return relay.queues();
      case 'check':
        return this.#check(given.build);
      default:
        throw new Error('this relay is too old for the request');
    }
  }

  #order(lane: OrderedLane, orders: LaneOrders): RelayCalls['order'][1] {
    const before = JSON.stringify(lane.lasting);
    const state = lane.obey(orders);
    if (JSON.stringify(lane.lasting) !== before)
      this.#options.save(Object.fromEntries(this.#lanes.entries().map(([name, one]) => [name, one.lasting])));
    return state;
  }

  #check(ofProxy: string): RelayCalls['check'][1] {
    const { build, onRetired } = this.#options;
    // systemd keeps the sockets, so a connection that comes meanwhile waits for the next process.
    if (ofProxy !== build && this.#lanes.values().every(({ relay }) => relay.isUnused)) {
      this.stop();
      onRetired();
    }
    const { user, system } = cpuUsage();
    return { build, processorTime: (user + system) / 1_000 };
  }
}
