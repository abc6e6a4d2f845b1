import { execFileSync, spawn } from 'node:child_process';
import { appendFileSync, closeSync, existsSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Client } from 'pg';
import {
  findProcesses,
  sendSignal,
  type DataProcess,
} from '../../src/adapters/postgres/process/processes.js';
import { programFile } from '../../src/util/files/package-root.js';
import { eventually } from '../support/eventually.js';
import { BINARIES, wrapPostgres } from './binaries.js';
import { askOnce, clientOf } from './postgres-client.js';
import { serverFolder, serverIdentity } from './server-process.js';
import { freezeProcess } from '../support/freeze.js';

/** All members can use the same ports, because each member has its own address. */
export const POSTGRES_PORT = 5432;
export const API_PORT = 8080;

const PASSWORD = 'a password';

export interface Place {
  readonly name: string;
  readonly address: string;
  readonly etcd: readonly string[];
  /** With this major version, the member chooses its programs by its data, and `addPrograms` can add a version. */
  readonly version?: string | undefined;
  /** Extra pgcm options. They override the defaults of NativeMember. */
  readonly settings?: Readonly<Record<string, unknown>>;
}

export interface CommandResult {
  readonly status: number;
  readonly stdout: string;
  readonly stderr: string;
}

export interface LogLine {
  readonly ts: string;
  readonly level: string;
  readonly event: string;
  readonly msg?: string;
  readonly error?: string;
}

/** One test host on which pgcm itself runs PostgreSQL. It has its own configuration and `pgcm supervise` process. */
export class NativeMember {
  readonly name: string;
  readonly address: string;
  readonly configFile: string;
  /** The dist/pgcm/main.js of the next command. The variable names that of another build, to compare it with this one. */
  program = process.env['PGCM_TEST_PROGRAM'] ?? programFile();
  readonly #folder: ReturnType<typeof serverFolder>;
  #supervise: Supervise | undefined;
  #earlier = '';

  constructor({ name, address, etcd, version, settings = {} }: Place) {
    this.name = name;
    this.address = address;
    // Use a tmpfs for speed: pgcm calls fsync on all data files, which takes seconds on a real disk.
    this.#folder = serverFolder(name, '/dev/shm');
    const { path } = this.#folder;
    this.configFile = join(path, 'config.toml');
    this.setPassword(PASSWORD);
    writeFileSync(join(path, 'new-password'), PASSWORD, { mode: 0o600 });
    this.#makePrograms('programs', BINARIES);
    if (version !== undefined) this.addPrograms(version);
    this.#writeConfig(etcd, {
      ...(version && { 'postgres-bin-dir': join(path, 'programs-%v') }),
      ...settings,
    });
  }

  /** The folder that contains all of this member's files. */
  get folder(): string {
    return this.#folder.path;
  }

  get data(): string {
    return join(this.folder, 'data');
  }

  get state(): string {
    return join(this.folder, 'state');
  }

  /** Sets the password with which this member connects to the other members. */
  setPassword(password: string): void {
    writeFileSync(join(this.folder, 'passwords'), `*:*:*:*:${password}\n`, { mode: 0o600 });
  }

  /** The value of PATH for pgcm. */
  get path(): string {
    return '/usr/sbin:/usr/bin:/sbin:/bin';
  }

  addPrograms(version: string): void {
    this.#makePrograms(`programs-${version}`, `/usr/lib/postgresql/${version}/bin`);
  }

  /** Creates this member's bin directory, with a `postgres` wrapper that sets listen_addresses. */
  #makePrograms(place: string, binaries: string): void {
    // Only a normal start begins with -D. Single-user mode (--single) needs no address.
    const script = `[ "$1" != -D ] || set -- "$@" -c listen_addresses=${this.address}
exec ${binaries}/postgres "$@"`;
    wrapPostgres(join(this.folder, place), binaries, script);
  }

  #writeConfig(etcd: readonly string[], more: Readonly<Record<string, unknown>>): void {
    const settings = {
      'cluster-manager': 'native',
      // The default depends on the machine that runs the test.
      'silence-timeout': '500ms',
      'member-name': this.name,
      'member-address': this.address,
      'postgres-data-dir': this.data,
      'postgres-bin-dir': join(this.folder, 'programs'),
      'postgres-log-file': join(this.folder, 'postgresql.log'),
      'postgres-socket-dir': this.folder,
      'postgres-port': POSTGRES_PORT,
      'postgres-user': 'postgres',
      'standby-conninfo': `passfile=${join(this.folder, 'passwords')}`,
      'agent-state-dir': this.state,
      'agent-socket': join(this.folder, 'agent.sock'),
      'etcd-endpoints': etcd,
      'bind-address': `${this.address}:${API_PORT}`,
      'http-address': 'off',
      'failover-api-endpoints': [`${this.address}:${API_PORT}`],
      'proxy-socket': join(this.folder, 'proxy.sock'),
      'pgbouncer-socket-dir': [this.folder],
      ...more,
    };
    const lines = Object.entries<unknown>(settings)
      .filter(([, value]) => value !== undefined)
      .map(([name, value]) => `${name} = ${JSON.stringify(value)}`);
    writeFileSync(this.configFile, `${lines.join('\n')}\n`);
  }

  /** Adds a line to pgcm's configuration file. */
  configure(line: string): void {
    appendFileSync(this.configFile, `${line}\n`);
  }

  /** Runs a pgcm command on this host, and waits for it to exit. */
  async pgcm(...args: readonly string[]): Promise<CommandResult> {
    const own = args[0] === 'create' ? ['--standby-password-file', join(this.folder, 'new-password')] : [];
    const child = spawnPgcm([...args, ...own, '--config-file', this.configFile], this);
    let [stdout, stderr] = ['', ''];
    child.stdout.setEncoding('utf8').on('data', (text: string) => (stdout += text));
    child.stderr.setEncoding('utf8').on('data', (text: string) => (stderr += text));
    const status = await new Promise<number>((resolve) => child.once('close', (code) => resolve(code ?? -1)));
    return { status, stdout, stderr };
  }

  /**
   * Creates and starts a PostgreSQL instance that pgcm does not manage.
   * @param settings extra lines for postgresql.conf
   */
  async startForeign(settings: string): Promise<void> {
    const { data, folder } = this;
    execFileSync(join(BINARIES, 'initdb'), ['-D', data, '--no-sync', '-U', 'postgres'], { stdio: 'ignore' });
    const own = `port = ${POSTGRES_PORT}\nunix_socket_directories = '${folder}'\nwal_level = replica\n${settings}\n`;
    appendFileSync(join(data, 'postgresql.conf'), own);
    appendFileSync(join(data, 'pg_hba.conf'), 'host all,replication all 127.0.0.0/8 scram-sha-256\n');
    const log = openSync(join(folder, 'postgresql.log'), 'a');
    const program = join(folder, 'programs', 'postgres');
    spawn(program, ['-D', data], { stdio: ['ignore', log, log], detached: true, cwd: '/' }).unref();
    closeSync(log);
    await eventually(async () => (await this.role()) === 'primary');
  }

  /** Starts `pgcm supervise`, or another command that runs as a service. */
  start(...command: readonly string[]): void {
    this.#earlier += this.#supervise?.output ?? '';
    this.#supervise = new Supervise(this, command.length > 0 ? command : ['supervise']);
  }

  /** Stops `pgcm supervise`. PostgreSQL keeps running. */
  async stop(signal: NodeJS.Signals = 'SIGTERM'): Promise<void> {
    await this.#supervise?.end(signal);
  }

  /** This member's `pgcm supervise` log, including earlier runs. */
  get log(): readonly LogLine[] {
    const text = this.#earlier + (this.#supervise?.output ?? '');
    return text.split('\n').flatMap((line) => (line.startsWith('{') ? [JSON.parse(line) as LogLine] : []));
  }

  /** Waits until a line of the log matches the pattern. @param since the number of log lines to skip */
  async logs(pattern: RegExp, since = 0): Promise<void> {
    const has = (): boolean =>
      this.log.slice(since).some(({ msg, error }) => pattern.test(`${msg ?? ''} ${error ?? ''}`));
    await eventually(has, { limit: 60_000, every: 20, what: `${this.name} logs ${String(pattern)}` }).catch(
      (error: unknown) => {
        throw new Error(`${String(error)}. The last lines are:\n${this.lastLines()}`);
      },
    );
  }

  /** The end of the logs of pgcm and of PostgreSQL. */
  lastLines(): string {
    const file = join(this.folder, 'postgresql.log');
    const postgres = existsSync(file) ? readFileSync(file, 'utf8').split('\n') : [];
    return [...this.log.slice(-15).map((line) => JSON.stringify(line)), ...postgres.slice(-15)].join('\n');
  }

  /** The process ID in postmaster.pid, or 0 if this file is missing. */
  get postmaster(): number {
    try {
      return Number.parseInt(readFileSync(join(this.data, 'postmaster.pid'), 'utf8'), 10);
    } catch {
      return 0;
    }
  }

  processes(): Promise<readonly DataProcess[]> {
    return findProcesses(this.data);
  }

  /** Freezes this member's pgcm. @returns a function that lets it continue */
  freezePgcm(): () => void {
    const daemons = this.#supervise?.pids ?? [];
    for (const pid of daemons) freezeProcess(pid);
    return () => daemons.forEach((pid) => sendSignal(pid, 'SIGCONT'));
  }

  /** Freezes this member's pgcm and PostgreSQL. @returns a function that lets them continue */
  async freeze(except: readonly number[] = []): Promise<() => void> {
    const thawPgcm = this.freezePgcm();
    const servers = (await this.processes()).map(({ pid }) => pid).filter((pid) => !except.includes(pid));
    for (const pid of servers) sendSignal(pid, 'SIGSTOP');
    return () => {
      thawPgcm();
      for (const pid of servers) sendSignal(pid, 'SIGCONT');
    };
  }

  client(timeout = 10_000): Client {
    const limits = { connectionTimeoutMillis: timeout, query_timeout: timeout };
    return clientOf({ host: this.folder, port: POSTGRES_PORT, ...limits });
  }

  /** Runs a query on this member. @returns the first value of the first row */
  ask(sql: string): Promise<unknown> {
    return askOnce(this.client(), sql);
  }

  /** Whether this member is the primary or a standby. Returns undefined if PostgreSQL does not answer. */
  async role(): Promise<'primary' | 'standby' | undefined> {
    try {
      return (await this.ask('SELECT pg_is_in_recovery()')) === true ? 'standby' : 'primary';
    } catch {
      return undefined;
    }
  }

  /** Whether this standby receives WAL from a primary. */
  async streams(): Promise<boolean> {
    const sql = `SELECT pg_is_in_recovery() AND EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming')`;
    return (await this.ask(sql).catch(() => false)) === true;
  }

  /** Kills pgcm and PostgreSQL to simulate a power failure. */
  async crash(): Promise<void> {
    await this.stop('SIGKILL');
    this.killAll();
    await eventually(async () => (await this.processes()).length === 0);
  }

  /** Kills this member's processes, and deletes its files. */
  async remove(): Promise<void> {
    await this.crash();
    this.#folder.remove();
  }

  /** Kills `pgcm supervise` and the postmaster. The children of the postmaster then exit on their own. */
  killAll(): void {
    this.#supervise?.kill();
    if (this.postmaster === 0) return;
    try {
      process.kill(this.postmaster, 'SIGKILL');
    } catch {
      // The postmaster has already exited.
    }
  }
}

export function spawnPgcm(args: readonly string[], { program, path, folder }: NativeMember) {
  return spawn(process.execPath, [program, ...args], {
    ...serverIdentity(),
    stdio: ['ignore', 'pipe', 'pipe'],
    env: { PATH: path, HOME: folder },
    cwd: '/',
  });
}

class Supervise {
  readonly #child;
  readonly #ended: Promise<void>;
  output = '';

  constructor(member: NativeMember, command: readonly string[]) {
    this.#child = spawnPgcm([...command, '--config-file', member.configFile, '--log-format', 'json'], member);
    for (const stream of [this.#child.stdout, this.#child.stderr]) {
      stream.setEncoding('utf8').on('data', (text: string) => (this.output += text));
    }
    this.#ended = new Promise((resolve) => this.#child.once('exit', () => resolve()));
  }

  get pids(): readonly number[] {
    return this.#child.pid === undefined || this.#child.exitCode !== null ? [] : [this.#child.pid];
  }

  kill(): void {
    this.#child.kill('SIGKILL');
  }

  async end(signal: NodeJS.Signals): Promise<void> {
    this.#child.kill(signal);
    // A frozen process handles SIGTERM only after SIGCONT.
    this.#child.kill('SIGCONT');
    await this.#ended;
  }
}
