import { chmodSync, chownSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Client } from 'pg';
import { PgBouncer } from '../../src/adapters/pgbouncer/console.js';
import { eventually } from '../support/eventually.js';
import { pgbouncerProgram, type PgBouncerVersion } from './binaries.js';
import { freePort, serverFolder, serverIdentity, ServerProcess } from './server-process.js';

export interface PgBouncerServer {
  readonly port: number;
  /** The folder that contains PgBouncer's Unix socket, ini file and log. */
  readonly folder: string;
  readonly iniFile: string;
  readonly socket: string;
  /** The section [pgbouncer] of the ini file. Tests copy this section into their templates. */
  readonly settings: string;
  /** pgcm's client for the admin console of this PgBouncer. */
  readonly bouncer: PgBouncer;
  readonly running: boolean;
  /** Writes the ini file with these databases. PgBouncer uses them only after a RELOAD. */
  writeDatabases(databases: string): void;
  /** Connects a client over TCP. The caller must close the connection. */
  connect(database: string): Promise<Client>;
  /** Runs a command on the admin console directly, without pgcm's code. Returns the rows. */
  console(command: string): Promise<Record<string, unknown>[]>;
  log(): string;
  signal(name: NodeJS.Signals): void;
  /** Sends SIGKILL, and waits until PgBouncer has exited. */
  kill(): Promise<void>;
  /** Starts PgBouncer again, with its current files. */
  start(): Promise<void>;
  /** Stops PgBouncer, and removes its files. */
  stop(): Promise<void>;
}

export interface PgBouncerServerOptions {
  /** The lines of the [databases] section of the ini file. */
  readonly databases: string;
  /** Extra lines for the [pgbouncer] section of the ini file. */
  readonly settings?: string;
  /** The timeout, in milliseconds, for each admin console command that `PgBouncerServer.bouncer` sends. */
  readonly timeout?: number;
  readonly user?: string;
  readonly password?: string;
  /** The default is the PgBouncer of the Debian release on which the tests run. */
  readonly version?: PgBouncerVersion;
}

/** The contents of PgBouncer's auth_file. The password for the admin console is "secret". */
const USERS = '"postgres" ""\n"pgbouncer" "secret"\n"visitor" ""\n';

/** Starts a PgBouncer with transaction pooling, in a temporary folder, on a free port of this machine. */
export async function startPgBouncer(options: PgBouncerServerOptions): Promise<PgBouncerServer> {
  const { databases, timeout = 10_000, user = 'pgbouncer', password = '' } = options;
  const program = pgbouncerProgram(options.version);
  const folder = serverFolder('bouncer');
  const port = await freePort();
  const iniFile = join(folder.path, 'pgbouncer.ini');
  const logFile = join(folder.path, 'pgbouncer.log');
  const userFile = join(folder.path, 'users');
  writeFileSync(userFile, USERS);
  giveToServer(userFile, 0o640);
  const settings = `[pgbouncer]
listen_addr = 127.0.0.1
listen_port = ${port}
unix_socket_dir = ${folder.path}
logfile = ${logFile}
pidfile = ${join(folder.path, 'pgbouncer.pid')}
auth_type = trust
auth_file = ${userFile}
admin_users = pgbouncer
pool_mode = transaction
${options.settings ?? ''}
`;
  const writeDatabases = (lines: string): void => {
    writeFileSync(iniFile, `[databases]\n${lines}\n${settings}`);
    giveToServer(iniFile, 0o640);
  };
  const console = async (command: string): Promise<Record<string, unknown>[]> => {
    const client = new Client({
      host: '127.0.0.1',
      port,
      user: 'pgbouncer',
      database: 'pgbouncer',
      password: 'secret',
      ssl: false,
    });
    client.on('error', () => undefined);
    await client.connect();
    try {
      return (await client.query<Record<string, unknown>>(command)).rows;
    } finally {
      await client.end();
    }
  };
  let server: ServerProcess | undefined;
  const start = async (): Promise<void> => {
    const started = new ServerProcess(program, [iniFile]);
    server = started;
    await eventually(async () => {
      if (!started.running)
        throw new Error(`PgBouncer exited before it accepted connections. Its output:\n${started.output}`);
      return console('SHOW VERSION').then(
        () => true,
        () => false,
      );
    });
  };
  const stop = async (): Promise<void> => {
    // Up to version 1.22, PgBouncer exits immediately on SIGTERM. Newer versions first wait until every client has
    // disconnected. That wait cannot hang a test, because `server.end()` sends SIGKILL after 10 s.
    await server?.end('SIGTERM');
    folder.remove();
  };
  writeDatabases(databases);
  try {
    await start();
  } catch (error) {
    await stop();
    throw error;
  }
  return {
    port,
    folder: folder.path,
    iniFile,
    socket: join(folder.path, `.s.PGSQL.${port}`),
    settings,
    bouncer: new PgBouncer({ socketDir: folder.path, port, user, password, database: 'pgbouncer', timeout }),
    get running() {
      return server?.running ?? false;
    },
    writeDatabases,
    connect: async (database) => {
      const client = new Client({ host: '127.0.0.1', port, user: 'postgres', database, ssl: false });
      client.on('error', () => undefined);
      await client.connect();
      return client;
    },
    console,
    log: () => readFileSync(logFile, 'utf8'),
    signal: (name) => server?.signal(name),
    kill: async () => server?.end('SIGKILL'),
    start,
    stop,
  };
}

/** Changes the file's owner to the user that runs the test servers, and sets the file mode. */
export function giveToServer(path: string, mode: number): void {
  const identity = serverIdentity();
  if (identity !== undefined) chownSync(path, identity.uid, identity.gid);
  chmodSync(path, mode);
}
