import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Client } from 'pg';
import type { ServerOptions } from '../../src/adapters/postgres/options.js';
import { BINARIES } from './binaries.js';
import { askOnce, clientOf, untilItAnswers } from './postgres-client.js';
import { dataTemplate, postgresProgram, runProgram } from './postgres-data.js';
import { freePort, serverFolder, ServerProcess } from './server-process.js';

const createData = dataTemplate();

export interface PostgresServer {
  readonly port: number;
  /** The folder that contains the server's Unix socket. */
  readonly folder: string;
  readonly pid: number;
  /** The server's data directory. */
  readonly data: string;
  /** What the server has logged so far. */
  log(): string;
  /** Connects as the superuser `postgres`. The caller must end the connection. */
  connect(database?: string): Promise<Client>;
  signal(name: NodeJS.Signals): void;
  /** Stops the server with SIGINT (fast shutdown) or SIGQUIT (like a crash). Keeps its data. */
  end(name: 'SIGINT' | 'SIGQUIT'): Promise<void>;
  /** Promotes a standby, and waits until it is a primary. */
  promote(): Promise<void>;
  /** Stops the server immediately (SIGQUIT), and removes its data. */
  stop(): Promise<void>;
}

/**
 * Starts PostgreSQL in a temporary folder, on a free port. It uses `trust` authentication. To make one server look like
 * two hosts, pass two loopback addresses in `addresses`.
 */
export async function startPostgres({
  addresses = ['127.0.0.1'],
  settings = {},
  standbyOf,
  create = createData,
}: {
  /** Makes the data directory, unless the server is a standby of another. */
  create?: (data: string) => void;
  addresses?: readonly string[];
  settings?: Readonly<Record<string, string>>;
  /** If set, the new server starts from a base backup of this primary, and becomes its standby. */
  standbyOf?: PostgresServer;
} = {}): Promise<PostgresServer> {
  const folder = serverFolder('pg');
  const data = join(folder.path, 'data');
  if (standbyOf === undefined) {
    create(data);
  } else {
    const source = `host=${standbyOf.folder} port=${standbyOf.port} user=postgres application_name=standby`;
    runProgram('pg_basebackup', ['-D', data, '-d', source, '-R', '-c', 'fast', '-X', 'stream', '--no-sync']);
  }
  const port = await freePort();
  const all: Readonly<Record<string, string>> = {
    listen_addresses: addresses.join(','),
    port: String(port),
    unix_socket_directories: folder.path,
    shared_buffers: '16MB',
    fsync: 'off',
    ...settings,
  };
  const lines = Object.entries(all).map(([name, value]) => `${name} = '${value}'\n`);
  appendFileSync(join(data, 'postgresql.conf'), lines.join(''));
  const server = new ServerProcess(postgresProgram('postgres'), ['-D', data]);
  const socket = { host: folder.path, port };
  const connect = async (database = 'postgres'): Promise<Client> => {
    const client = clientOf({ ...socket, database });
    await client.connect();
    return client;
  };
  const stop = async (): Promise<void> => {
    await server.end('SIGQUIT');
    folder.remove();
  };
  try {
    await untilItAnswers(server, socket);
  } catch (error) {
    await stop();
    throw error;
  }
  return {
    port,
    folder: folder.path,
    pid: server.pid,
    data,
    log: () => server.output,
    connect,
    signal: (name) => server.signal(name),
    end: (name) => server.end(name),
    promote: async () => {
      await askOnce(clientOf(socket), 'SELECT pg_promote()');
    },
    stop,
  };
}

/** The options with which pgcm's code treats this server as the member pg01. */
export function optionsOf({ data, folder, port }: PostgresServer, stateDirectory: string): ServerOptions {
  const local = {
    socketDir: folder,
    port,
    user: 'postgres',
    database: 'postgres',
    password: '',
    timeout: 60_000,
  };
  return {
    member: 'pg01',
    dataDirectory: data,
    stateDirectory,
    binDir: BINARIES,
    configFile: '',
    local,
  } as ServerOptions;
}
