import { appendFileSync, mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseAddress } from '../../src/domain/address.js';
import type { Upstream } from '../../src/domain/server.js';
import type { ServerOptions } from '../../src/adapters/postgres/options.js';
import { eventually } from '../support/eventually.js';
import { BINARIES } from './binaries.js';
import { askOnce, clientOf, untilItAnswers } from './postgres-client.js';
import { freePort, serverFolder, ServerProcess } from './server-process.js';

const PASSWORD = `it's "secret" \\`;

/**
 * A real PostgreSQL server for tests, with its own folder and port. The test process must run as the same OS user as
 * PostgreSQL: see `becomeServerUser`.
 */
export class Member {
  options: ServerOptions;
  readonly upstream: Upstream;
  readonly #folder: ReturnType<typeof serverFolder>;
  #server: ServerProcess | undefined;

  private constructor(name: string, port: number) {
    // Use tmpfs: pgcm calls fsync on all data files, which would take seconds on a disk.
    this.#folder = serverFolder(name, '/dev/shm');
    const { path } = this.#folder;
    const passwords = join(path, 'passwords');
    writeFileSync(passwords, `*:*:*:*:${PASSWORD.replace(/[\\:]/g, '\\$&')}\n`, { mode: 0o600 });
    this.options = {
      member: name,
      dataDirectory: join(path, 'data'),
      binDir: BINARIES,
      configFile: '',
      logFile: join(path, 'log'),
      stateDirectory: join(path, 'state'),
      local: {
        ...{ socketDir: path, port, user: 'postgres', database: 'postgres' },
        ...{ password: undefined, timeout: 10_000 },
      },
      ...{ standbyUser: 'replicator', standbyPassword: PASSWORD, standbyConninfo: `passfile=${passwords}` },
    };
    this.upstream = { name, address: parseAddress('127.0.0.1'), port };
  }

  static async make(name: string): Promise<Member> {
    return new Member(name, await freePort());
  }

  /** The folder that contains the data directory. */
  get folder(): string {
    return this.#folder.path;
  }

  get output(): string {
    return this.#server?.output ?? '';
  }

  async start(): Promise<void> {
    const { configFile } = this.options;
    const settings = ['shared_buffers=16MB', 'fsync=off'];
    if (configFile !== '') settings.push(`config_file=${configFile}`);
    const server = new ServerProcess(join(BINARIES, 'postgres'), [
      '-D',
      this.options.dataDirectory,
      ...settings.flatMap((setting) => ['-c', setting]),
    ]);
    this.#server = server;
    await untilItAnswers(server, this.#socket);
  }

  /** Stops PostgreSQL. SIGINT is a fast shutdown. SIGQUIT is an immediate shutdown, which simulates a crash. */
  async end(signal: 'SIGINT' | 'SIGQUIT' = 'SIGINT'): Promise<void> {
    await this.#server?.end(signal);
  }

  /** Promotes this member, and lets it commit. */
  async promote(): Promise<void> {
    await this.ask('SELECT pg_promote()');
    writeFileSync(join(this.options.dataDirectory, 'standby.signal'), '');
    await this.removeBarrier();
    await this.ask('CHECKPOINT');
  }

  /**
   * Removes the barrier, a value of synchronous_standby_names that makes all commits wait. In a real cluster, pgcm does
   * this on a newly promoted primary, as soon as the promotion is recorded in etcd.
   */
  async removeBarrier(): Promise<void> {
    await this.ask("ALTER SYSTEM SET synchronous_standby_names = ''");
    await this.ask('SELECT pg_reload_conf()');
    await eventually(async () => (await this.ask('SHOW synchronous_standby_names')) === '');
  }

  /** Runs an SQL statement. @returns the first column of the first row */
  ask(sql: string, user = 'postgres'): Promise<unknown> {
    return askOnce(clientOf({ ...this.#socket, user }), sql);
  }

  get #socket() {
    const { socketDir: host, port } = this.options.local;
    return { host, port };
  }

  /** Waits until this standby has replayed all WAL that the primary had flushed when this function was called. */
  async catchesUpWith(primary: Member): Promise<void> {
    const position = String(await primary.ask('SELECT pg_current_wal_flush_lsn()'));
    await eventually(
      async () => (await this.ask(`SELECT pg_last_wal_replay_lsn() >= '${position}'`)) === true,
      { what: `${this.options.member} has replayed ${position}` },
    );
  }

  /** Moves the configuration out of the data directory, as on Debian. */
  moveConfiguration(): void {
    const { dataDirectory } = this.options;
    const folder = join(this.folder, 'etc');
    mkdirSync(folder);
    for (const name of ['postgresql.conf', 'pg_hba.conf', 'pg_ident.conf']) {
      renameSync(join(dataDirectory, name), join(folder, name));
    }
    const configFile = join(folder, 'postgresql.conf');
    const places = {
      data_directory: dataDirectory,
      hba_file: `${folder}/pg_hba.conf`,
      ident_file: `${folder}/pg_ident.conf`,
    };
    for (const [name, path] of Object.entries(places)) appendFileSync(configFile, `${name} = '${path}'\n`);
    this.options = { ...this.options, configFile };
  }

  /** Adds a line to postgresql.conf. */
  configure(line: string): void {
    appendFileSync(join(this.options.dataDirectory, 'postgresql.conf'), `${line}\n`);
  }

  async remove(): Promise<void> {
    await this.end('SIGQUIT');
    this.#folder.remove();
  }
}
