import { events } from '../../src/domain/events.js';
import type { NodeService } from '../../src/domain/cluster/node-api.js';
import { apiServer } from '../../src/adapters/grpc/server.js';
import type { ApiAccess } from '../../src/adapters/grpc/access.js';
import { FakeLog } from '../fakes/log.js';

export interface Served {
  readonly log: FakeLog;
  readonly port: number;
  /** The address for clients. */
  readonly endpoint: string;
  stop(): Promise<void>;
}

/** Starts a gRPC server for the failover API of a node. Fails if the server cannot listen. */
export async function serve(
  node: Partial<NodeService>,
  bindAddress: string,
  access: ApiAccess = {},
): Promise<Served> {
  const log = new FakeLog();
  const stop = new AbortController();
  const server = apiServer(node, { bindAddress, access, log });
  const running = server.run(stop.signal);
  await Promise.race([server.listening, running]);
  const port = Number(log.of(events.serverListen)[0]?.['port']);
  return {
    log,
    port,
    endpoint: bindAddress.startsWith('unix:') ? bindAddress : `127.0.0.1:${port}`,
    stop: async () => {
      stop.abort();
      await running;
    },
  };
}
