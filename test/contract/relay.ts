import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net';

/** A TCP relay on a free port of this machine. A test can tell the relay to lose messages. */
export class Relay {
  readonly url: string;
  readonly #server: Server;
  readonly #pairs = new Set<{ readonly client: Socket; readonly target: Socket }>();
  #onText: { readonly text: string; readonly act: (client: Socket, target: Socket) => void } | undefined;

  /** @param url the server to forward to, as `http://host:port` */
  static async to(url: string, listen = '127.0.0.1'): Promise<Relay> {
    const { hostname, port } = new URL(url);
    const server = createServer();
    await new Promise<void>((resolve) => server.listen(0, listen, resolve));
    return new Relay(server, hostname, Number(port));
  }

  private constructor(server: Server, host: string, port: number) {
    this.#server = server;
    const bound = server.address() as AddressInfo;
    this.url = `http://${bound.address}:${bound.port}`;
    server.on('connection', (client) => this.#relay(client, connect(port, host)));
  }

  /** Stops all traffic on the open connections, in both directions. The connections stay open. */
  hold(): void {
    for (const { client, target } of this.#pairs) {
      client.pause();
      target.pause();
    }
  }

  /** The next time a client sends `text`, the relay stops forwarding the server's responses to this client. */
  swallowAnswersAfter(text: string): void {
    this.#onText = { text, act: (_client, target) => target.pause() };
  }

  /** Resets the connection of the next client that sends `text`. */
  cutAfter(text: string): void {
    this.#onText = { text, act: (client) => client.resetAndDestroy() };
  }

  async close(): Promise<void> {
    for (const { client, target } of this.#pairs) {
      client.destroy();
      target.destroy();
    }
    await new Promise((resolve) => this.#server.close(resolve));
  }

  #relay(client: Socket, target: Socket): void {
    const pair = { client, target };
    this.#pairs.add(pair);
    client.on('data', (chunk) => {
      target.write(chunk);
      const on = this.#onText;
      if (on === undefined || !chunk.includes(on.text)) return;
      this.#onText = undefined;
      on.act(client, target);
    });
    target.on('data', (chunk) => client.write(chunk));
    for (const [one, other] of [
      [client, target],
      [target, client],
    ] as const) {
      one.on('error', () => undefined);
      one.on('close', () => {
        other.destroy();
        this.#pairs.delete(pair);
      });
    }
  }
}
