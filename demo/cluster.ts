import { execFile, spawn, type ChildProcess } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import {
  closeSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readFileSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import { Client, type ClientConfig } from 'pg';
import { messageOf, PlaygroundError } from '../playground/errors.js';
import { CREATE_CLIENTS_FUNCTION } from '../src/adapters/postgres/client/clients.js';
import { sampleView } from '../src/adapters/templates/template-names.js';
import { compileTemplate } from '../src/adapters/templates/template.js';
import { runWithDeadline, withTimeout } from '../src/util/time/deadline.js';
import { packageFile, programFile } from '../src/util/files/package-root.js';
import { databaseHosts, MARK, type DatabaseHost } from './names.js';
import { isFree, Network } from './network.js';
import type { Programs } from './programs.js';

/**
 * The demo avoids the usual ports, because this machine may already run PostgreSQL, PgBouncer or etcd. If one of them
 * listens on all addresses, the demo cannot use that port, even on its own loopback addresses.
 */
const ports = {
  postgres: 25432,
  pgbouncer: 26432,
  session: 26433,
  api: 28080,
  http: 28632,
  etcd: 22379,
  etcdPeer: 22380,
} as const;

const hosts = [...databaseHosts, 'app01', 'etcd'] as const;
type Host = (typeof hosts)[number];

type Row = Readonly<Record<string, unknown>>;

const limitMs = 60_000;

/**
 * The demo cluster has five simulated hosts: three run PostgreSQL, one (app01) runs PgBouncer, and one runs etcd. Each
 * host is just a folder and a loopback address.
 */
export class Cluster {
  /**
   * The folder with all files of the demo. Its path is short, because the path of a Unix socket can have at most 107
   * bytes.
   */
  readonly folder = mkdtempSync('/tmp/pgcm-demo-');
  readonly #network: Network;
  readonly #programs: Programs;
  /** The command that runs pgcm. */
  readonly #pgcm: readonly [string, string];
  /** Every service requires this password, because any local user can connect to a loopback address. */
  readonly #password = randomBytes(16).toString('hex');
  readonly #environment: NodeJS.ProcessEnv;
  readonly #failure = new AbortController();
  readonly #signal: AbortSignal;
  /**
   * A child process that waits for EOF on stdin, and then removes the cluster. EOF arrives even if the demo is killed.
   */
  readonly #guard: ChildProcess;
  /** The programs that must keep running, by the name of their log. */
  readonly #children = new Map<string, ChildProcess>();
  #isStopping = false;

  /** Chooses addresses that no other demo uses. Does not start the cluster. */
  static async prepare(programs: Programs, signal: AbortSignal): Promise<Cluster> {
    let network = await Network.claim();
    // Network.claim() reserves addresses only until the demo exits. But with --keep, the cluster of an earlier demo may
    // still run on these addresses. So check that no etcd listens there.
    while (!(await isFree(network.address(hosts.indexOf('etcd') + 1), ports.etcd)))
      network = await Network.claim();
    return new Cluster(network, programs, signal);
  }

  private constructor(network: Network, programs: Programs, signal: AbortSignal) {
    this.#network = network;
    this.#programs = programs;
    this.#pgcm = [process.execPath, programs.pgcm ?? programFile()];
    this.#signal = AbortSignal.any([signal, this.#failure.signal]);
    this.#environment = {
      PATH: process.env['PATH'],
      HOME: this.folder,
      LD_LIBRARY_PATH: programs.libraries,
      [MARK]: this.folder,
    };
    const stop = [process.execPath, packageFile('dist', 'demo', 'stop.js'), this.folder];
    this.#writeCommand('stop', {}, stop);
    this.#guard = spawn('sh', ['-c', 'read -r keep || exec "$@"', 'sh', ...stop], {
      ...{ stdio: ['pipe', 'ignore', 'inherit'], detached: true, cwd: '/' },
    });
  }

  /** Starts everything. Afterwards, pg01 is the primary, and clients can use the database `app` through PgBouncer. */
  async start({ hasSessions = false } = {}): Promise<void> {
    for (const host of hosts) mkdirSync(join(this.folder, host), { mode: 0o700 });
    writeFileSync(this.#path('password'), this.#password, { mode: 0o600 });
    writeFileSync(this.#path('passfile'), `*:*:*:*:${this.#password}\n`, { mode: 0o600 });
    for (const host of databaseHosts) this.#configureDatabaseHost(host);
    this.#configureApplicationHost(hasSessions);
    await this.#startEtcd();
    this.#start('pgbouncer', this.#programs.pgbouncer, [this.#path('app01', 'pgbouncer.ini')]);
    // The proxy looks for the relay in a folder beside that of its own socket.
    if (hasSessions)
      this.#start('relay', process.execPath, [
        packageFile('dist', 'demo', 'relay.js'),
        this.#path('app01-relay'),
      ]);
    this.#startPgcm('app01', 'proxy');
    // These members wait until `pgcm create` has created the cluster on pg01.
    for (const host of ['pg02', 'pg03'] as const) this.#startPgcm(host, 'supervise');
    const create = [this.#pgcm[1], 'create', '--config-file', this.#path('pg01', 'config.toml')];
    await this.#run(this.#pgcm[0], create);
    this.#startPgcm('pg01', 'supervise');
    await this.until('pg01 accepts writes', async () => {
      const [row] = await this.ask('pg01', 'SELECT pg_is_in_recovery() AS waits');
      return row?.['waits'] === false;
    });
    await this.ask('pg01', `CREATE ROLE app LOGIN PASSWORD '${this.#password}'`);
    await this.ask('pg01', 'CREATE DATABASE app OWNER app');
    if (hasSessions) await this.#startSessionEndpoint();
    // PgBouncer has no databases until `pgcm proxy` has read the route from etcd.
    await this.until('PgBouncer connects clients to pg01', async () => (await this.primary()) === 'pg01');
  }

  /** The relay needs the proxy's list of users, to log in again for a session. */
  async #startSessionEndpoint(): Promise<void> {
    const grants = 'GRANT USAGE ON SCHEMA pgcm TO app; GRANT EXECUTE ON FUNCTION pgcm.clients() TO app';
    await this.ask('pg01', `CREATE SCHEMA pgcm; ${CREATE_CLIENTS_FUNCTION} ${grants}`, 'app');
    const file = this.#path('app01', 'session.ini');
    await this.until('the proxy has written session.ini', () => Promise.resolve(existsSync(file)));
    this.#start('pgbouncer-session', this.#programs.pgbouncer, [file]);
  }

  /** Waits until both standbys stream from the primary, and at least one of them is synchronous. */
  isComplete(): Promise<void> {
    // A standby that still needs pg_rewind can stream briefly, but on an old timeline. So also compare the timelines.
    const sql = `SELECT CASE WHEN pg_is_in_recovery()
        THEN (SELECT received_tli FROM pg_stat_wal_receiver WHERE status = 'streaming')
        ELSE ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int END AS timeline,
      EXISTS (SELECT FROM pg_stat_replication WHERE sync_state <> 'async') AS is_safe`;
    return this.until('both standbys follow the primary', async () => {
      const answers = await Promise.all(databaseHosts.map((host) => this.ask(host, sql)));
      const rows = answers.flat();
      const timelines = new Set(rows.map(({ timeline }) => timeline));
      return timelines.size === 1 && !timelines.has(null) && rows.some((row) => row['is_safe'] === true);
    });
  }

  /** The host to which PgBouncer connects clients. */
  async primary(): Promise<DatabaseHost> {
    const [row] = await this.askAsClient('SELECT host(inet_server_addr()) AS address');
    return this.hostAt(String(row?.['address']));
  }

  hostAt(address: string): DatabaseHost {
    const found = databaseHosts.find((host) => this.#addressOf(host) === address);
    if (found === undefined) throw new Error(`PgBouncer connects to an unknown host: ${address}`);
    return found;
  }

  /** Where clients connect. */
  get pgbouncer() {
    return { host: this.#addressOf('app01'), port: ports.pgbouncer, password: this.#password };
  }

  /** Where clients get a session, if the cluster was started with `hasSessions`. */
  get sessionEndpoint() {
    return { ...this.pgbouncer, port: ports.session };
  }

  /** The address of the web page. Every database host serves the same. */
  pageOf(host: DatabaseHost): string {
    return `http://${this.#addressOf(host)}:${ports.http}/`;
  }

  /** Runs a query through PgBouncer. */
  askAsClient(sql: string): Promise<readonly Row[]> {
    return this.#query({ ...this.pgbouncer, user: 'app', database: 'app' }, sql);
  }

  /** Runs a query on `host`, as a superuser. */
  ask(host: DatabaseHost, sql: string, database = 'postgres'): Promise<readonly Row[]> {
    const server = { host: this.#path(host), port: ports.postgres };
    return this.#query({ ...server, user: 'postgres', database }, sql);
  }

  #query(config: ClientConfig, sql: string): Promise<readonly Row[]> {
    return runWithDeadline('asking PostgreSQL', limitMs, this.#signal, () => query(config, sql));
  }

  /** The PID of the postmaster on `host`. */
  postmaster(host: DatabaseHost): number {
    return Number.parseInt(readFileSync(this.#path(host, 'data', 'postmaster.pid'), 'utf8'), 10);
  }

  /** The PID of PgBouncer, or of `pgcm supervise` on a host. */
  pidOf(name: DatabaseHost | 'pgbouncer'): number {
    return this.#childOf(name).pid ?? Number.NaN;
  }

  /** Stops `pgcm supervise` on this host for the time of `work`. Its PostgreSQL keeps running. */
  async withoutSupervise(host: DatabaseHost, work: () => Promise<void>): Promise<void> {
    const child = this.#childOf(host).removeAllListeners('exit');
    child.ref();
    child.kill('SIGTERM');
    await once(child, 'exit');
    await work().finally(() => this.#startPgcm(host, 'supervise'));
  }

  #childOf(name: string): ChildProcess {
    const child = this.#children.get(name);
    if (child === undefined) throw new PlaygroundError(`${name} has not been started`);
    return child;
  }

  /** Runs the command `pgcm` on the application host. @returns what it printed */
  pgcm(...args: readonly string[]): Promise<string> {
    return this.#run(this.#path('pgcm'), args);
  }

  /** Waits until `check` returns true. An error from `check` counts as false. */
  async until(what: string, check: () => Promise<boolean>): Promise<void> {
    const deadline = performance.now() + limitMs;
    let found: unknown = false;
    while ((found = await check().catch(messageOf)) !== true) {
      this.#signal.throwIfAborted();
      if (performance.now() > deadline) {
        throw new PlaygroundError(
          `timed out after ${limitMs / 1_000} s while waiting until ${what} (last result: ${String(found)})`,
        );
      }
      await delay(200);
    }
  }

  /** Leaves the cluster running after this process exits. */
  async keep(): Promise<void> {
    this.#guard.stdin?.write('keep\n');
    await once(this.#guard, 'exit');
  }

  /** Stops all of the cluster's processes, and removes its files. */
  async stop(): Promise<void> {
    if (this.#guard.exitCode !== null) return;
    this.#isStopping = true;
    this.#guard.stdin?.end();
    await once(this.#guard, 'exit');
  }

  /** Starts a single etcd member. A real cluster needs three, so that it survives the loss of a host. */
  async #startEtcd(): Promise<void> {
    const peer = `http://${this.#addressOf('etcd')}:${ports.etcdPeer}`;
    this.#start('etcd', this.#programs.etcd, [
      `--data-dir=${this.#path('etcd')}`,
      ...[`--listen-client-urls=${this.#etcd}`, `--advertise-client-urls=${this.#etcd}`],
      ...[`--listen-peer-urls=${peer}`, `--initial-advertise-peer-urls=${peer}`],
      ...[`--initial-cluster=default=${peer}`, '--logger=zap', '--log-level=warn', '--bcrypt-cost=4'],
    ]);
    await this.until('etcd answers', () => this.#askEtcd('maintenance/status', {}).then(() => true));
    await this.#askEtcd('auth/user/add', { name: 'root', password: this.#password });
    await this.#askEtcd('auth/role/add', { name: 'root' });
    await this.#askEtcd('auth/user/grant', { user: 'root', role: 'root' });
    await this.#askEtcd('auth/enable', {});
  }

  async #askEtcd(request: string, body: object): Promise<void> {
    const signal = withTimeout(this.#signal, 5_000);
    const answer = await fetch(`${this.#etcd}/v3/${request}`, {
      ...{ method: 'POST', body: JSON.stringify(body), signal },
    });
    if (!answer.ok) throw new PlaygroundError(`etcd refused ${request}: ${await answer.text()}`);
  }

  #configureDatabaseHost(host: DatabaseHost): void {
    const address = this.#addressOf(host);
    this.#configure(host, {
      'member-name': host,
      'member-address': address,
      'bind-address': `${address}:${ports.api}`,
      'http-address': `${address}:${ports.http}`,
      'postgres-data-dir': this.#path(host, 'data'),
      'postgres-config-file': this.#path(host, 'postgresql.conf'),
      'postgres-log-file': this.#path(host, 'postgresql.log'),
      'postgres-bin-dir': this.#programs.postgres,
      'postgres-socket-dir': this.#path(host),
      'postgres-port': ports.postgres,
      'postgres-user': 'postgres',
      'standby-conninfo': `passfile=${this.#path('passfile')}`,
      'standby-password-file': this.#path('password'),
      'agent-state-dir': this.#path(host, 'state'),
    });
    // `trust` is safe here: only the user who runs the demo can open the folder with the Unix socket.
    const access = 'local all all trust\nhost all,replication all 127.0.0.0/8 scram-sha-256\n';
    writeFileSync(this.#path(host, 'pg_hba.conf'), access);
    writeFileSync(this.#path(host, 'pg_ident.conf'), '');
    const settings = {
      listen_addresses: address,
      port: ports.postgres,
      unix_socket_directories: this.#path(host),
      hba_file: this.#path(host, 'pg_hba.conf'),
      ident_file: this.#path(host, 'pg_ident.conf'),
      shared_buffers: '16MB',
      max_wal_size: '64MB',
      jit: 'off',
      max_slot_wal_keep_size: '256MB',
      wal_retrieve_retry_interval: '500ms',
    };
    const lines = Object.entries(settings).map(([name, value]) => `${name} = '${value}'\n`);
    writeFileSync(this.#path(host, 'postgresql.conf'), lines.join(''));
  }

  #configureApplicationHost(hasSessions: boolean): void {
    const template = this.#path('app01', 'pgbouncer.ini.template');
    const file = this.#path('app01', 'pgbouncer.ini');
    this.#configure('app01', {
      'pgbouncer-config-template-file': template,
      'pgbouncer-config-file': file,
      'proxy-id': 'app01',
      'probe-user': 'app',
      'probe-database': 'app',
      'probe-password-file': this.#path('password'),
      'probe-port': ports.postgres,
      // Closing PgBouncer's connections to a lost primary needs CAP_NET_ADMIN, and the demo runs without root.
      'destroy-sockets': false,
      ...(hasSessions && {
        'pgbouncer-session-port': ports.session,
        'pgbouncer-users-file': this.#path('app01', 'users'),
      }),
    });
    const users = [...(hasSessions ? [] : ['app']), 'pgbouncer'].map(
      (user) => `"${user}" "${this.#password}"\n`,
    );
    writeFileSync(this.#path('app01', 'users'), users.join(''));
    // Append the demo's address and paths to the normal template. PgBouncer uses the last value of each setting.
    const settings = `
listen_addr = ${this.#addressOf('app01')}
listen_port = ${ports.pgbouncer}
unix_socket_dir = ${this.#path('app01')}
auth_file = ${this.#path('app01', 'users')}
logfile = ${this.#path('app01', 'pgbouncer.log')}
pidfile = ${this.#path('app01', 'pgbouncer.pid')}
`;
    const text = readFileSync(packageFile('templates', 'pgbouncer.ini.template'), 'utf8') + settings;
    writeFileSync(template, text.replaceAll('port=5432', `port=${ports.postgres}`));
    // Until pgcm proxy knows the primary, PgBouncer has no databases.
    const rendered = compileTemplate(text, template).render(sampleView());
    writeFileSync(file, rendered.slice(rendered.indexOf('[pgbouncer]')));
    this.#writeCommand('pgcm', { PGCM_CONFIG_FILE: this.#path('app01', 'config.toml') }, this.#pgcm);
    const { host, port, password } = this.pgbouncer;
    const psql = [join(this.#programs.postgres, 'psql'), '-h', host, '-p', String(port), '-U', 'app', 'app'];
    this.#writeCommand('psql', { LD_LIBRARY_PATH: this.#programs.libraries, PGPASSWORD: password }, psql);
  }

  /** Writes the configuration file of pgcm. */
  #configure(host: Host, more: Readonly<Record<string, unknown>>): void {
    const settings = {
      'cluster-manager': 'native',
      // These hosts share one machine, so they stand still together.
      'silence-timeout': '500ms',
      'etcd-endpoints': [this.#etcd],
      'etcd-user': 'root',
      'etcd-password-file': this.#path('password'),
      'api-token-file': this.#path('password'),
      'failover-api-endpoints': databaseHosts.map((name) => `${this.#addressOf(name)}:${ports.api}`),
      'http-address': 'off',
      // Every `pgcm supervise` expects a PgBouncer beside it. In the demo, they all use the PgBouncer on app01.
      'proxy-socket': this.#path('app01', 'proxy.sock'),
      'pgbouncer-socket-dir': this.#path('app01'),
      'pgbouncer-port': ports.pgbouncer,
      'pgbouncer-password-file': this.#path('password'),
      ...more,
    };
    const lines = Object.entries(settings).map(([name, value]) => `${name} = ${JSON.stringify(value)}\n`);
    writeFileSync(this.#path(host, 'config.toml'), lines.join(''));
  }

  /** Writes a shell script that runs a command with these environment variables. */
  #writeCommand(name: string, variables: Readonly<Record<string, string>>, command: readonly string[]): void {
    const quote = (text: string): string => `'${text.replaceAll("'", `'\\''`)}'`;
    const lines = [
      '#!/bin/sh',
      ...Object.entries(variables).map(([key, value]) => `export ${key}=${quote(value)}`),
      `exec ${command.map(quote).join(' ')} "$@"`,
    ];
    writeFileSync(this.#path(name), `${lines.join('\n')}\n`, { mode: 0o700 });
  }

  #startPgcm(host: Host, command: string): void {
    this.#start(host, this.#pgcm[0], [
      this.#pgcm[1],
      command,
      '--config-file',
      this.#path(host, 'config.toml'),
    ]);
  }

  /** Starts a program that runs until the end of the demo. Its output goes to `<name>.log`. */
  #start(name: string, file: string, args: readonly string[]): void {
    const output = openSync(this.#path(`${name}.log`), 'a');
    const child = spawn(file, args, {
      ...{ stdio: ['ignore', output, output], detached: true, cwd: '/', env: this.#environment },
    });
    closeSync(output);
    this.#children.set(name, child);
    const fail = (why: string): void => {
      if (this.#isStopping) return;
      const text = `${name} has exited (${why}). Last lines of its log:\n${this.#lastLines(name)}`;
      this.#failure.abort(new PlaygroundError(text));
    };
    child
      .once('error', ({ message }) => fail(message))
      .once('exit', (status, killedBy) => fail(String(status ?? killedBy)));
    child.unref();
  }

  async #run(file: string, args: readonly string[]): Promise<string> {
    const options = { env: this.#environment, cwd: '/', signal: this.#signal, timeout: limitMs };
    try {
      return (await promisify(execFile)(file, args, options)).stdout;
    } catch (error) {
      this.#signal.throwIfAborted();
      const { stdout = '' } = error as { readonly stdout?: string };
      throw new PlaygroundError(stdout.trim() || messageOf(error));
    }
  }

  #lastLines(name: string): string {
    return readFileSync(this.#path(`${name}.log`), 'utf8')
      .split('\n')
      .slice(-6)
      .join('\n');
  }

  #path(...parts: readonly string[]): string {
    return join(this.folder, ...parts);
  }

  #addressOf(host: Host): string {
    return this.#network.address(hosts.indexOf(host) + 1);
  }

  get #etcd(): string {
    return `http://${this.#addressOf('etcd')}:${ports.etcd}`;
  }
}

async function query(config: ClientConfig, sql: string): Promise<readonly Row[]> {
  const client = new Client(config);
  // Ignore the error event: if the connection is lost, the query below throws anyway.
  client.on('error', () => undefined);
  try {
    await client.connect();
    return (await client.query<Row>(sql)).rows;
  } finally {
    await client.end();
  }
}
