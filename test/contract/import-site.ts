import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { appendFileSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { Client } from 'pg';
import { programFile } from '../../src/util/files/package-root.js';
import { eventually } from '../support/eventually.js';
import { addedVersions, BINARIES, pgbouncerProgram } from './binaries.js';
import { makeCertificates, type Certificates } from './certificates.js';
import { NativeCluster } from './native-cluster.js';
import { NativeMember } from './native-member.js';
import { askOnce, clientOf, untilItAnswers } from './postgres-client.js';
import { freePort, serverFolder, ServerProcess } from './server-process.js';

/** With PGCM_POSTGRESQL=18,14, the cluster runs 18 and the source 14. */
const SOURCE_BINARIES =
  addedVersions[1] === undefined ? BINARIES : `/usr/lib/postgresql/${addedVersions[1]}/bin`;

export const SOURCE_VERSION = Number(/\d+/.exec(SOURCE_BINARIES));

export const MOVER_PASSWORD = String.raw`mover's \ $ecret:4711`;

const PROXY_ROLE = `CREATE ROLE pgcm_proxy LOGIN PASSWORD 'proxy'; GRANT USAGE ON SCHEMA pgcm TO pgcm_proxy;
  CREATE FUNCTION pgcm.clients(OUT name text, OUT secret text) RETURNS SETOF record LANGUAGE sql SECURITY DEFINER AS
  $$ SELECT rolname, rolpassword FROM pg_authid WHERE rolcanlogin AND NOT rolsuper AND NOT rolreplication
       AND rolname !~ '^pgcm' AND rolpassword IS NOT NULL $$;
  CREATE ROLE app LOGIN PASSWORD 'from pgcm init'`;

/** All rows and sequences, read without pgcm's code. */
const CONTENTS = `SET TimeZone = UTC; SELECT json_object_agg(name, query_to_xml(CASE relkind
    WHEN 'S' THEN 'SELECT last_value, is_called FROM ' || name
    ELSE 'SELECT count(*), md5(string_agg(ROW(t.*)::text, '''' ORDER BY ROW(t.*)::text COLLATE "C")) FROM ONLY ' || name || ' t'
  END, false, true, '')) FROM (SELECT oid::regclass::text AS name, relkind FROM pg_class
  WHERE relkind::text = ANY ('KINDS') AND relnamespace::regnamespace::text !~ '^(pg|information)') c`;

/** The tables of a `Writer`. */
export const WRITTEN = `CREATE TABLE written (id bigserial PRIMARY KEY, port int DEFAULT inet_server_port());
  CREATE TABLE hot (id int PRIMARY KEY, n int); INSERT INTO hot VALUES (1, 0)`;

export type EndpointKind = 'pooled' | 'session' | 'read-only';
type Side = 'source' | 'cluster';

/** A cluster and a remote server with different CAs, and an application host that is set up as `pgcm init` does it. */
export class ImportSite {
  readonly #folder = serverFolder('import', '/dev/shm');
  readonly #processes = new Map<string, ServerProcess>();
  readonly #ports = { pooled: 0, session: 0, 'read-only': 0, source: 0 };

  private constructor(
    readonly cluster: NativeCluster,
    private readonly authorities: Readonly<Record<Side, Certificates>>,
  ) {}

  static async start(members = 2): Promise<ImportSite> {
    const authorities = { source: await makeCertificates(), cluster: await makeCertificates() };
    const site = new ImportSite(await NativeCluster.prepare(), authorities);
    try {
      for (const name of ['pooled', 'session', 'read-only', 'source'] as const)
        site.#ports[name] = await freePort();
      await site.#startCluster(members);
      await site.#createSource();
      await site.#startAppHost();
    } catch (error) {
      await site.remove();
      throw error;
    }
    return site;
  }

  file(name: string): string {
    return join(this.#folder.path, name);
  }

  async #startCluster(count: number): Promise<void> {
    const { cluster } = this;
    const addresses = [...Array(count).keys()].map((number) => cluster.addressOf(number));
    const { cert, key } = await this.authorities.cluster.sign(
      'members',
      `subjectAltName=${addresses.map((one) => `IP:${one}`).join()}`,
    );
    const settings = {
      'failover-api-endpoints': addresses.map((one) => `${one}:8080`),
      'health-check-timeout': '20s',
      // Other tests share the processors.
      ...{ 'resume-timeout': '20s', 'pgbouncer-timeout': '10s' },
      // The members share one proxy.
      ...{ 'pgbouncer-socket-dir': [this.#folder.path], 'pgbouncer-port': this.#ports.pooled },
      ...{ 'pgbouncer-password': 'secret', 'proxy-socket': this.file('proxy.sock') },
    };
    for (const at of addresses.keys())
      cluster.addAs((place) => new NativeMember({ ...place, settings }), `pg0${at + 1}`);
    const first = cluster.member('pg01');
    const created = await first.pgcm('create');
    assert.equal(created.status, 0, created.stderr);
    appendFileSync(
      join(first.data, 'postgresql.conf'),
      `${serverSettings(cert, key)}\nwal_keep_size = 32MB\n`,
    );
    for (const member of cluster.members) member.start();
    await cluster.isComplete();
    await first.ask(PROXY_ROLE);
    await first.ask('CREATE DATABASE app OWNER app');
  }

  async #createSource(): Promise<void> {
    const [data, { serverCert, serverKey }] = [this.file('source'), this.authorities.source];
    const options = [
      '-U',
      'postgres',
      '-E',
      'UTF8',
      '--locale=C',
      '--no-sync',
      '--auth-local=trust',
      '--auth-host=md5',
    ];
    execFileSync(join(SOURCE_BINARIES, 'initdb'), ['-D', data, ...options], { cwd: '/', stdio: 'ignore' });
    const place = `port = ${this.#ports.source}\nunix_socket_directories = '${this.#folder.path}'`;
    const own = `password_encryption = 'scram-sha-256'\nwal_retrieve_retry_interval = 500ms`;
    appendFileSync(
      join(data, 'postgresql.conf'),
      `${serverSettings(serverCert, serverKey)}\n${place}\n${own}\n`,
    );
    await this.startSource();
    await this.sql(
      'source',
      'postgres',
      `SET log_statement = none`,
      `CREATE ROLE app LOGIN PASSWORD 'app';
      CREATE ROLE mover LOGIN REPLICATION PASSWORD $p$${MOVER_PASSWORD}$p$ IN ROLE app, pg_signal_backend`,
    );
    this.setPasswords('app:app');
  }

  async startSource(): Promise<void> {
    const server = this.#run('source', join(SOURCE_BINARIES, 'postgres'), ['-D', this.file('source')]);
    await untilItAnswers(server, { host: this.#folder.path, port: this.#ports.source });
  }

  async #startAppHost(): Promise<void> {
    writeFileSync(this.file('users'), '"pgbouncer" "secret"\n');
    writeFileSync(this.file('probe'), 'proxy', { mode: 0o600 });
    writeFileSync(
      this.file('template'),
      `[databases]\n* = host={{.Host}} port=5432\n[pgbouncer]
listen_addr = 127.0.0.1\nlisten_port = ${this.#ports.pooled}\nunix_socket_dir = ${this.#folder.path}
auth_type = scram-sha-256\nauth_file = ${this.file('users')}\nadmin_users = pgbouncer\npool_mode = transaction
server_login_retry = 0.1\nserver_tls_sslmode = verify-full\nserver_tls_ca_file = ${this.authorities.cluster.ca}\n`,
    );
    this.startProxy();
    for (const name of ['pgbouncer', 'session', 'read-only']) {
      await eventually(() => existsSync(this.file(`${name}.ini`)), { limit: 90_000 });
      this.#run(name, pgbouncerProgram('new'), [this.file(`${name}.ini`)]);
    }
    await eventually(() => readFileSync(this.file('users'), 'utf8').includes('"app"'), { limit: 90_000 });
  }

  startProxy(): void {
    const ports = this.#ports;
    const options = {
      ...{ 'probe-user': 'pgcm_proxy', 'probe-password-file': this.file('probe'), 'destroy-sockets': false },
      ...{ 'proxy-id': 'app01', 'proxy-socket': this.file('proxy.sock'), 'http-address': 'off' },
      ...{ 'etcd-endpoints': this.cluster.etcd.endpoints.join(), 'replica-fallback': 'primary' },
      ...{
        'pgbouncer-socket-dir': this.#folder.path,
        'pgbouncer-port': ports.pooled,
        'pgbouncer-timeout': '10s',
      },
      ...{ 'pgbouncer-session-port': ports.session, 'pgbouncer-read-only-port': ports['read-only'] },
      ...{ 'pgbouncer-password': 'secret', 'pgbouncer-users-file': this.file('users') },
      ...{
        'pgbouncer-config-file': this.file('pgbouncer.ini'),
        'pgbouncer-config-template-file': this.file('template'),
      },
    };
    const flags = Object.entries(options).map(([name, value]) => `--${name}=${String(value)}`);
    this.#run('proxy', 'env', [
      `RUNTIME_DIRECTORY=${this.#folder.path}`,
      process.execPath,
      programFile(),
      'proxy',
      ...flags,
    ]);
  }

  #run(name: string, program: string, args: readonly string[]): ServerProcess {
    const started = new ServerProcess(program, args);
    this.#processes.set(name, started);
    return started;
  }

  process(name: 'source' | 'proxy' | 'pgbouncer'): ServerProcess {
    return this.#processes.get(name) ?? assert.fail();
  }

  setPasswords(...lines: readonly string[]): void {
    writeFileSync(this.file('passwords'), [`mover:${MOVER_PASSWORD}`, ...lines].join('\n'));
  }

  /** Before PostgreSQL 16, only a superuser can subscribe. */
  async allowWayBack(): Promise<void> {
    await this.sql(
      'source',
      'postgres',
      SOURCE_VERSION < 16 ? 'ALTER ROLE mover SUPERUSER' : 'GRANT pg_create_subscription TO mover',
    );
  }

  /** It has the table `written`, for a `Writer`. */
  async createDatabase(name: string, schema = ''): Promise<void> {
    await this.sql('source', 'postgres', `CREATE DATABASE "${name}" OWNER app`);
    await this.sql('source', name, `SET ROLE app; ${WRITTEN}; ${schema}`);
  }

  async socketOf(side: Side): Promise<{ readonly host: string; readonly port: number }> {
    return side === 'source'
      ? { host: this.#folder.path, port: this.#ports.source }
      : { host: (await this.cluster.primary()).folder, port: 5432 };
  }

  /** As the superuser. @returns the first value of the last result */
  async sql(side: Side, database: string, ...statements: readonly string[]): Promise<unknown> {
    const client = clientOf({ ...(await this.socketOf(side)), database });
    if (statements.length === 1) return askOnce(client, statements.join());
    await client.connect();
    for (const statement of statements) await client.query(statement);
    return client.end();
  }

  /** A session of the superuser that has run the statement, and stays open. */
  async session(side: Side, database: string, statement: string): Promise<Client> {
    const client = clientOf({ ...(await this.socketOf(side)), database });
    await client.connect();
    await client.query(statement);
    return client;
  }

  /** An application, which is not connected yet. */
  client(way: EndpointKind | 'source', database: string): Client {
    return clientOf({ host: '127.0.0.1', port: this.#ports[way], user: 'app', password: 'app', database });
  }

  async sideOf(way: EndpointKind, database: string): Promise<Side> {
    return (await askOnce(this.client(way, database), 'SELECT inet_server_port()')) === 5432
      ? 'cluster'
      : 'source';
  }

  /** The sides that let the application in. */
  async openSides(database: string): Promise<readonly Side[]> {
    const { address: host } = await this.cluster.primary();
    const clients = {
      source: this.client('source', database),
      cluster: clientOf({ host, user: 'app', password: 'app', database }),
    };
    const sides = (['source', 'cluster'] as const).map((side) =>
      askOnce(clients[side], 'SELECT 1').then(
        () => [side],
        () => [],
      ),
    );
    return (await Promise.all(sides)).flat();
  }

  get uri(): string {
    return `postgresql://mover@127.0.0.1:${this.#ports.source}?sslrootcert=${this.authorities.source.ca}`;
  }

  from(...databases: readonly string[]): readonly string[] {
    return [this.uri, ...databases, '--passwords-file', this.file('passwords')];
  }

  async pgcm(status: number | readonly number[], ...args: readonly string[]): Promise<string> {
    const { status: found, stdout, stderr } = await this.cluster.member('pg02').pgcm(...args);
    const ends = (['source', 'pgbouncer'] as const).map((name) => this.process(name).output.slice(-1_000));
    assert.ok(
      [status].flat().includes(found),
      [`exit status ${found}`, stdout, stderr, this.cluster.story().slice(-1_500), ...ends].join('\n'),
    );
    return stdout + stderr;
  }

  /** Kills the command while its operation waits for `blocker`. The operation must succeed all the same. */
  async killCommand(
    blocker: Client,
    args: readonly string[],
    meanwhile?: () => Promise<unknown>,
  ): Promise<void> {
    const { configFile } = this.cluster.member('pg02');
    const command = this.#run('command', process.execPath, [
      programFile(),
      ...args,
      '--config-file',
      configFile,
    ]);
    await untilItBlocks(blocker).catch(() => assert.fail(command.output));
    await command.end('SIGKILL');
    await meanwhile?.();
    const listed = await this.pgcm(0, 'operations');
    const [id] = /\b[0-9a-f]{8}\b/.exec(listed) ?? assert.fail(listed);
    await blocker.end();
    await this.pgcm(0, 'operations', id);
  }

  /** @param kinds `S` includes the sequences, which are equal only right after a switch */
  async becomesEqual(database: string, kinds = '{r}'): Promise<void> {
    const both = (): Promise<unknown[]> =>
      Promise.all(
        (['source', 'cluster'] as const).map((side) =>
          this.sql(side, database, CONTENTS.replace('KINDS', kinds)),
        ),
      );
    const check = async (): Promise<void> => {
      const [source, cluster] = await both();
      assert.deepEqual(cluster, source);
    };
    await eventually(() => check().then(() => true, () => false), { limit: 30_000, every: 200 }).catch(check); // oxfmt-ignore
  }

  /** What an import has put on this side. */
  traces(side: Side, database: string): Promise<unknown> {
    return this.sql(
      side,
      database,
      `SELECT ARRAY(SELECT name::text FROM (SELECT slot_name FROM pg_replication_slots
      UNION ALL SELECT pubname FROM pg_publication UNION ALL SELECT subname FROM pg_subscription
      UNION ALL SELECT nspname FROM pg_namespace UNION ALL SELECT rolname FROM pg_roles) n (name) WHERE name ~ 'pgcm_import|_sync_')`,
    );
  }

  async remove(): Promise<void> {
    await Promise.all(
      [...this.#processes].map(([name, one]) => one.end(name === 'source' ? 'SIGQUIT' : 'SIGKILL')),
    );
    await this.cluster.remove();
    await Promise.all(Object.values(this.authorities).map((one) => one.remove()));
    this.#folder.remove();
  }
}

export async function untilItBlocks(client: Client): Promise<void> {
  const blocked = 'SELECT FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))';
  await eventually(async () => (await client.query(blocked)).rows.length > 0, { limit: 90_000, every: 50 });
}

const serverSettings = (cert: string, key: string): string =>
  `wal_level = logical\nlog_statement = ddl\nmax_wal_size = 128MB\nssl = on\nssl_cert_file = '${cert}'\nssl_key_file = '${key}'`;

const WRITE = 'WITH h AS (UPDATE hot SET n = n + 1) INSERT INTO written DEFAULT VALUES RETURNING id';

/** A client that repeats a prepared statement, and connects again after an error. */
export class Writer {
  readonly errors: string[] = [];
  readonly acknowledged: string[] = [];
  longestWait = 0;
  readonly #stop = new AbortController();
  readonly #writing: Promise<void>;

  constructor(
    private readonly site: ImportSite,
    private readonly database: string,
    way: EndpointKind | 'source' = 'pooled',
  ) {
    this.#writing = this.#write(way);
  }

  async #write(way: EndpointKind | 'source'): Promise<void> {
    const statement = {
      name: 'work',
      text: way === 'read-only' ? 'SELECT max(id) AS id FROM written' : WRITE,
    };
    const isOver = (): boolean => this.#stop.signal.aborted;
    while (!isOver()) {
      const client = this.site.client(way, this.database);
      try {
        await client.connect();
        while (!isOver()) {
          await delay(20);
          const sent = performance.now();
          const { rows } = await client.query<{ id: string | null }>(statement);
          this.longestWait = Math.max(this.longestWait, performance.now() - sent);
          this.acknowledged.push(...rows.flatMap(({ id }) => id ?? []));
        }
      } catch (error) {
        this.errors.push(String(error));
        await delay(300);
      }
      await client.end();
    }
  }

  async goesOn(): Promise<void> {
    const count = this.acknowledged.length + 3;
    await eventually(() => this.acknowledged.length >= count, { limit: 90_000 }).catch(() =>
      assert.fail(`the client does not work: ${this.errors.at(-1) ?? ''}`),
    );
  }

  async lostOn(side: Side): Promise<readonly string[]> {
    const sent = [...this.acknowledged];
    const found = new Set(
      (await this.site.sql(side, this.database, 'SELECT ARRAY(SELECT id FROM written)')) as string[],
    );
    return sent.filter((id) => !found.has(id));
  }

  async stop(): Promise<void> {
    this.#stop.abort();
    await this.#writing;
  }
}
