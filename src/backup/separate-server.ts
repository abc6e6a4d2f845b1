import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { open, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { env } from 'node:process';
import { PgcmError } from '../domain/errors.js';
import type { Milliseconds } from '../domain/time.js';
import {
  withConnection,
  WRITTEN_TIMELINE,
  type PostgresOptions,
  type Row,
} from '../postgres/client/connection.js';
import type { ServerOptions } from '../postgres/server/options.js';
import {
  DATA_DIRECTORY_VARIABLE,
  findProcess,
  isAlive,
  sendSignal,
  type DataProcess,
} from '../postgres/server/processes.js';
import { programOf } from '../postgres/server/programs.js';
import type { Settings } from '../postgres/server/settings.js';
import { settingLines } from '../postgres/server/spec-files.js';
import { until } from '../util/until.js';

const POLL_INTERVAL: Milliseconds = 50;
const QUERY_LIMIT: Milliseconds = 60_000;

/** Its socket is in a folder of its own, so the number does not matter. */
const PORT = 5432;

/** The limit of a socket's path in Linux, without the name of PostgreSQL's socket. */
const LONGEST_FOLDER = 107 - `/.s.PGSQL.${PORT}`.length;

/** The server must have no effect on anything else: no subscriptions, no jobs of extensions, no clients from outside. */
const ISOLATED: Settings = {
  port: String(PORT),
  archive_mode: 'off',
  max_worker_processes: '0',
  max_logical_replication_workers: '0',
  autovacuum: 'off',
  // With hot_standby, a limit such as max_connections that was raised after the backup would end the replay.
  hot_standby: 'off',
  max_replication_slots: '100',
  wal_log_hints: 'on',
  restart_after_crash: 'off',
  lc_messages: 'C',
};

/** A PostgreSQL that runs restored data, beside the member's own. Its files are in `folder`, not among the data. */
export class SeparateServer {
  readonly data: string;
  readonly folder: string;
  readonly #options: ServerOptions;
  #postmaster: DataProcess | undefined;

  /** @throws PgcmError `refused` if the path is too long for a socket */
  constructor(options: ServerOptions, data: string, folder: string) {
    if (Buffer.byteLength(folder) > LONGEST_FOLDER)
      throw new PgcmError(
        'refused',
        `${folder} is too long for a socket. Choose at most ${LONGEST_FOLDER} characters`,
      );
    [this.data, this.folder] = [data, folder];
    const local: PostgresOptions = { ...options.local, socketDir: folder, port: PORT, password: undefined };
    this.#options = { ...options, dataDirectory: data, logFile: join(folder, 'postgresql.log'), local };
  }

  get local(): PostgresOptions {
    return this.#options.local;
  }

  get logFile(): string {
    return this.#options.logFile;
  }

  program(name: string): Promise<string> {
    return programOf(this.#options, name);
  }

  async start(settings: Settings): Promise<void> {
    const { data, folder } = this;
    const [file, hba, ident] = ['postgresql.conf', 'pg_hba.conf', 'pg_ident.conf'].map((name) =>
      join(folder, name),
    ) as [string, string, string];
    // Only the owner of the folder reaches the socket.
    await writeFile(hba, 'local all all trust\n');
    await writeFile(ident, '');
    const places = {
      data_directory: data,
      hba_file: hba,
      ident_file: ident,
      unix_socket_directories: `"${folder.replaceAll('"', '""')}"`,
    };
    await writeFile(
      file,
      settingLines({ ...ISOLATED, ...places, unix_socket_permissions: '0700', ...settings }),
    );
    const output = await open(this.logFile, 'a', 0o600);
    try {
      const child = spawn(await this.program('postgres'), ['-c', 'listen_addresses=', '-D', folder], {
        stdio: ['ignore', output.fd, output.fd],
        detached: true,
        cwd: '/',
        env: { ...env, [DATA_DIRECTORY_VARIABLE]: data, NOTIFY_SOCKET: undefined },
      });
      await once(child, 'spawn');
      child.unref();
      this.#postmaster = findProcess(child.pid ?? 0);
    } finally {
      await output.close();
    }
  }

  /** Waits for the end of the replay, which may take days. @returns false if the server has ended instead */
  async untilReady(meanwhile: () => Promise<void>, signal: AbortSignal): Promise<boolean> {
    const isOver = async (): Promise<boolean> => {
      await meanwhile();
      const lines = (await readFile(join(this.data, 'postmaster.pid'), 'utf8').catch(() => '')).split('\n');
      return !this.#runs || lines[7]?.trim() === 'ready';
    };
    await until(isOver, { what: 'replaying the WAL', every: POLL_INTERVAL }, signal);
    return this.#runs;
  }

  async timeline(signal: AbortSignal): Promise<number> {
    const [row] = await this.query(`SELECT ${WRITTEN_TIMELINE} AS timeline`, signal);
    return Number(row?.['timeline']);
  }

  query(sql: string, signal: AbortSignal): Promise<readonly Row[]> {
    return withConnection(this.local, QUERY_LIMIT, signal, (connection) => connection.query(sql));
  }

  async shutDown(signal: AbortSignal): Promise<void> {
    if (this.#postmaster !== undefined && this.#runs) sendSignal(this.#postmaster.pid, 'SIGINT');
    await until(() => !this.#runs, { what: 'stopping the restored server', every: POLL_INTERVAL }, signal);
  }

  get #runs(): boolean {
    return this.#postmaster !== undefined && isAlive(this.#postmaster);
  }
}
