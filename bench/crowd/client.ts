import { Client, type ClientConfig } from 'pg';

/** One client of the awkward crowd. It connects when it needs to. */
export class CrowdClient {
  #connection: Client | undefined;

  /** @param onLoss is called if a connection breaks that the client wanted to keep */
  constructor(
    readonly number: number,
    private readonly config: ClientConfig,
    private readonly onLoss: (error: Error) => void,
  ) {}

  async connection(more: ClientConfig & { readonly pipeline?: boolean } = {}): Promise<Client> {
    if (this.#connection !== undefined) return this.#connection;
    const connection = (this.#connection = new Client({ ...this.config, ...more }));
    connection.on('error', (error) => {
      // A statement that fails with the connection reports that first, so that it counts only once.
      setImmediate(() => {
        if (this.#connection !== connection) return;
        this.vanish();
        this.onLoss(error);
      });
    });
    await connection.connect();
    return connection;
  }

  async leave(): Promise<void> {
    await this.#connection?.end();
    this.#connection = undefined;
  }

  /** Closes the socket without a goodbye. */
  vanish(): void {
    this.#connection?.connection.stream.destroy();
    this.#connection = undefined;
  }
}
