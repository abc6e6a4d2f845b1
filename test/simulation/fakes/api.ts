// The failover API on the simulated network, in place of src/adapters/grpc/.
import { parseAddress } from '../../../src/domain/address.js';
import { PgcmError } from '../../../src/domain/errors.js';
import type { NodeApi, NodeService } from '../../../src/domain/cluster/node-api.js';
import { probeHost } from '../../../src/util/net/probe-host.js';
import { call, Wire } from '../world/network.js';
import type { World } from '../world/world.js';
import type { Limit } from '../../../src/domain/time.js';
import { extendedBy, spanOf } from '../../../src/util/time/limits.js';

export const API_PORT = 8080;
/** Stands for the unix socket of a proxy. */
export const PROXY_PORT = 1;

/** As in src/adapters/grpc/client.ts. */
const ANSWER_GRACE = 1_000;

export function nodeApi(world: World, endpoint: string): NodeApi {
  const [address = '', port] = endpoint.split(':');
  const ask = <T>(
    limit: Limit,
    signal: AbortSignal,
    work: (node: NodeService, on: AbortSignal) => Promise<T>,
  ): Promise<T> => call(new Wire<NodeService>(world, address, Number(port)), work, spanOf(limit), signal);
  const unsupported = (): Promise<never> => Promise.reject(new PgcmError('unsupported', 'no such call'));
  return {
    endpoint,
    isUp: async (within, signal) =>
      (await probeHost({ host: parseAddress(address), ports: [Number(port)] }, within, signal)) === 'answers',
    healthCheck: (limit, signal) => ask(limit, signal, (node, on) => node.healthCheck(on)),
    inspect: (limit, signal) => ask(limit, signal, (node, on) => node.inspect(on)),
    // The simulated servers have no catalog.
    unloggedTables: (limit, signal) =>
      ask(limit, signal, () => Promise.resolve({ names: [], count: 0, skipped: [] })),
    recordSeen: (limit, signal) => ask(limit, signal, (node, on) => node.recordSeen(on)),
    rehearse: (age, limit, signal) =>
      ask(limit, signal, (node, on) => node.rehearse?.(age, on) ?? unsupported()),
    probe: (wait, limit, signal) => ask(extendedBy(limit, wait), signal, (node, on) => node.probe(wait, on)),
    pause: (order, mandate, signal) =>
      ask(extendedBy(order.timeout, ANSWER_GRACE), signal, (node, on) =>
        node.pause({ ...order, timeout: spanOf(order.timeout) }, mandate, on),
      ),
    resume: (target, limit, mandate, signal) =>
      ask(extendedBy(limit, ANSWER_GRACE), signal, (node, on) =>
        node.resume(target, spanOf(limit), mandate, on),
      ),
    migrate: (member, mandate, limit, signal) =>
      ask(limit, signal, (node, on) => node.migrate(member, mandate, on)),
    unmigrate: (mandate, limit, signal) => ask(limit, signal, (node, on) => node.unmigrate(mandate, on)),
    checkpoint: (mandate, limit, signal) => ask(limit, signal, (node, on) => node.checkpoint(mandate, on)),
    prepareTarget: (order, mandate, signal) =>
      ask(extendedBy(order.timeout, ANSWER_GRACE), signal, (node, on) =>
        node.prepareTarget({ ...order, timeout: spanOf(order.timeout) }, mandate, on),
      ),
    terminate: (order, mandate, limit, signal) =>
      ask(limit, signal, (node, on) => node.terminate(order, mandate, on)),
    endSessions: (order, mandate, signal) =>
      ask(extendedBy(order.timeout, ANSWER_GRACE), signal, (node, on) =>
        node.endSessions(order, mandate, on),
      ),
    rejoin: (order, mandate, signal) =>
      ask(extendedBy(order.timeout, ANSWER_GRACE), signal, (node, on) =>
        node.rejoin({ ...order, timeout: spanOf(order.timeout) }, mandate, on),
      ),
    close: () => undefined,
  };
}
