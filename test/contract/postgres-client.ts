import { Socket } from 'node:net';
import { Client, type ClientConfig } from 'pg';
import { eventually } from '../support/eventually.js';
import type { ServerProcess } from './server-process.js';

/** A client that is not connected yet. By default, it is the superuser in the database `postgres`. */
export function clientOf(config: ClientConfig): Client {
  const client = new Client({ user: 'postgres', database: 'postgres', ssl: false, ...config });
  // Some tests stop the server before they close this client. Ignore the resulting connection error.
  client.on('error', () => undefined);
  return client;
}

/** For the option `stream` of a client that stands for another host. */
export function socketFrom(localAddress: string): Socket {
  const socket = new Socket();
  const connect = socket.connect.bind(socket);
  return Object.assign(socket, {
    connect: (port: number, host: string) => connect({ host, port, localAddress }),
  });
}

/** Connects the client, runs the statements, and disconnects. @returns the first value of the last result */
export async function askOnce(client: Client, sql: string): Promise<unknown> {
  try {
    await client.connect();
    const results = [await client.query<Record<string, unknown>>(sql)].flat();
    return Object.values(results.at(-1)?.rows[0] ?? {})[0];
  } finally {
    await client.end();
  }
}

/** Waits until a PostgreSQL that is starting answers queries. */
export async function untilItAnswers(server: ServerProcess, config: ClientConfig): Promise<void> {
  const answers = async (): Promise<boolean> => {
    if (!server.running)
      throw new Error(`PostgreSQL exited before it accepted connections. Its output:\n${server.output}`);
    return (await askOnce(clientOf(config), 'SELECT true').catch(() => false)) === true;
  };
  await eventually(answers, { what: 'PostgreSQL accepts connections' });
}
