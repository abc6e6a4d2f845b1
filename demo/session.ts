import { Client } from 'pg';
import type { Cluster } from './cluster.js';

export const TIMEOUT = '42s';
export const SET = `SET statement_timeout = '${TIMEOUT}'`;

/** A client that changes a setting once, and then keeps its connection. */
export class SessionClient {
  private constructor(private readonly client: Client) {}

  static async open(cluster: Cluster): Promise<SessionClient> {
    const client = new Client({
      ...cluster.sessionEndpoint,
      user: 'app',
      database: 'app',
      query_timeout: 60_000,
    });
    // If the connection is lost, the next query throws.
    client.on('error', () => undefined);
    await client.connect();
    await client.query(SET);
    return new SessionClient(client);
  }

  /** @returns the setting, and the address of the server that has it */
  async look(): Promise<Readonly<Record<'timeout' | 'address', string>>> {
    const { rows } = await this.client.query<Record<'timeout' | 'address', string>>(
      "SELECT current_setting('statement_timeout') AS timeout, host(inet_server_addr()) AS address",
    );
    return rows[0] ?? { timeout: '', address: '' };
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.client.end();
  }
}
