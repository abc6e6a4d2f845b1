import { execFileSync } from 'node:child_process';
import { appendFileSync, existsSync } from 'node:fs';
import { join } from 'node:path';
import { Client } from 'pg';
import { eventually } from '../support/eventually.js';
import { BINARIES } from './binaries.js';
import { freePort, serverFolder, serverIdentity, ServerProcess } from './server-process.js';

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
}: {
  addresses?: readonly string[];
  settings?: Readonly<Record<string, string>>;
  /** If set, the new server starts from a base backup of this primary, and becomes its standby. */
  standbyOf?: PostgresServer;
} = {}): Promise<PostgresServer> {
  const folder = serverFolder('pg');
  const data = join(folder.path, 'data');
  if (standbyOf === undefined) {
    execFileSync('cp', ['-a', emptyData(), data]);
  } else {
    const source = `host=${standbyOf.folder} port=${standbyOf.port} user=postgres application_name=standby`;
    run('pg_basebackup', '-D', data, '-d', source, '-R', '-c', 'fast', '-X', 'stream', '--no-sync');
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
  const server = new ServerProcess(binary('postgres'), ['-D', data]);
  const connect = async (database = 'postgres'): Promise<Client> => {
    const client = new Client({ host: folder.path, port, user: 'postgres', database, ssl: false });
    // Some tests stop the server before they close this client. Ignore the resulting connection error.
    client.on('error', () => undefined);
    await client.connect();
    return client;
  };
  const stop = async (): Promise<void> => {
    await server.end('SIGQUIT');
    folder.remove();
  };
  try {
    await eventually(async () => {
      if (!server.running)
        throw new Error(`PostgreSQL exited before it accepted connections. Its output:\n${server.output}`);
      return connect().then(
        (client) => client.end().then(() => true),
        () => false,
      );
    });
  } catch (error) {
    await stop();
    throw error;
  }
  const promote = async (): Promise<void> => {
    const client = await connect();
    try {
      await client.query('SELECT pg_promote()');
    } finally {
      await client.end();
    }
  };
  return {
    port,
    folder: folder.path,
    pid: server.pid,
    data,
    log: () => server.output,
    connect,
    signal: (name) => server.signal(name),
    end: (name) => server.end(name),
    promote,
    stop,
  };
}

let empty: string | undefined;

/**
 * Returns a data directory that initdb creates on the first call. Each new primary gets a copy of this directory,
 * because copying is ten times faster than initdb. As a side effect, all primaries in one test file have the same
 * system identifier.
 */
function emptyData(): string {
  if (empty !== undefined) return empty;
  const folder = serverFolder('empty');
  process.once('exit', () => folder.remove());
  const data = join(folder.path, 'data');
  const access = ['-U', 'postgres', '-A', 'trust'];
  run('initdb', '-D', data, ...access, '--no-sync', '--no-instructions', '-E', 'UTF8', '--locale=C');
  return (empty = data);
}

function run(name: string, ...args: string[]): void {
  execFileSync(binary(name), args, { ...serverIdentity(), cwd: '/', stdio: ['ignore', 'ignore', 'pipe'] });
}

function binary(name: string): string {
  const path = join(BINARIES, name);
  return existsSync(path) ? path : name;
}
