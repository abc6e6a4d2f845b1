import { createServer, type Server } from 'node:net';

/**
 * A range of 256 loopback addresses, reserved for one demo or test. Each host of a cluster has its own address. So all
 * hosts can use the same ports, as real hosts do.
 */
export class Network {
  readonly #prefix: string;
  readonly #claim: Server;

  private constructor(prefix: string, claim: Server) {
    this.#prefix = prefix;
    this.#claim = claim;
  }

  static async claim(): Promise<Network> {
    for (let i = 1; i < 255; i += 1) {
      const prefix = `127.77.${i}`;
      // The listening socket is a lock on this address range. The kernel releases the lock when the process exits.
      const claim = await listen(`${prefix}.254`, 4_999);
      if (claim !== undefined) return new Network(prefix, claim.unref());
    }
    throw new Error('all loopback addresses for clusters are in use');
  }

  address(number: number): string {
    return `${this.#prefix}.${number}`;
  }

  release(): void {
    this.#claim.close();
  }
}

/** Returns true if nothing is listening on this port. */
export async function isFree(address: string, port: number): Promise<boolean> {
  const server = await listen(address, port);
  server?.close();
  return server !== undefined;
}

/** Opens a listening socket. Returns undefined if the port is in use. */
function listen(address: string, port: number): Promise<Server | undefined> {
  const server = createServer();
  return new Promise((resolve) => {
    server.once('error', () => resolve(undefined)).listen(port, address, () => resolve(server));
  });
}
