import assert from 'node:assert/strict';
import { chmodSync, copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createSecureContext } from 'node:tls';
import type { BouncerSettings } from '../../src/adapters/pgbouncer/endpoints/derive.js';
import { relayedSettings, trackedByRelay } from '../../src/adapters/pgbouncer/endpoints/relayed-settings.js';
import type { RelaySessionSummary, RelayOrders } from '../../src/relay/orders.js';
import { SessionRelay } from '../../src/relay/relay.js';
import type { RelayTarget } from '../../src/relay/wire/connect.js';
import type { PgBouncerVersion } from './binaries.js';
import { makeCertificates } from './certificates.js';
import { giveToServer, startPgBouncer, type PgBouncerServer } from './pgbouncer-server.js';
import { askOnce, clientOf } from './postgres-client.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';
import { serverFolder } from './server-process.js';
import { WireClient } from './wire-client.js';

export const PASSWORD = 'pässword';

type Startup = Readonly<Record<string, string>>;

export const iniLines = (settings: BouncerSettings): string =>
  Object.entries(settings)
    .map(([name, value]) => `${name} = ${value}\n`)
    .join('');

export interface RelaySite {
  readonly postgres: PostgresServer;
  readonly bouncer: PgBouncerServer;
  readonly relay: SessionRelay;
  /** The folder of the relay's socket, whose port is 5432. */
  readonly folder: string;
  readonly ca: string;
  /** Two addresses of `postgres`. A move between them gives a new backend, as a move to another server does. */
  readonly targets: readonly [RelayTarget, RelayTarget];
  /** The one of `targets` to which the next move leads. */
  readonly other: RelayTarget;
  /** Runs SQL as the superuser, on a direct connection. */
  sql(sql: string, database?: string): Promise<unknown>;
  /** Gives PgBouncer and the relay this list of users. */
  setSecrets(secrets: Readonly<Record<string, string>>): Promise<void>;
  /** Connects through PgBouncer and the relay. */
  connect(user?: string, database?: string): Promise<WireClient>;
  connectDirectly(user?: string, database?: string): Promise<WireClient>;
  /** Logs in as `app` with these startup parameters, through this PgBouncer or directly. The login may be refused. */
  attempt(way: PgBouncerServer | 'directly', startup?: Startup): Promise<WireClient>;
  /** Changes these parts of the relay's orders. */
  order(changes: Partial<RelayOrders>): void;
  settled(): Promise<void>;
  /** Prepares, pauses and resumes, as a switchover does. */
  move(): Promise<void>;
  /** The reason for which the relay has last closed a session. */
  lastClosed(): RelaySessionSummary['obstacle'];
  endClients(): void;
  stop(): Promise<void>;
}

export interface RelaySiteOptions {
  readonly settings?: Readonly<Record<string, string>>;
  readonly bouncerSettings?: string;
  /** What the template has in [pgbouncer]. */
  readonly template?: BouncerSettings;
  /** The default is `new`. */
  readonly version?: PgBouncerVersion;
}

/** PostgreSQL with TLS and SCRAM, the relay in this process, and a PgBouncer in session mode that trusts its clients. */
export async function startRelaySite(options: RelaySiteOptions = {}): Promise<RelaySite> {
  const folder = serverFolder('relay');
  const certificates = await makeCertificates();
  const signed = await certificates.sign('both', 'subjectAltName=IP:127.0.0.1,IP:127.0.0.2');
  const [ca = '', cert = '', key = ''] = (['ca', 'cert', 'key'] as const).map((name) => {
    const file = join(folder.path, name);
    copyFileSync(signed[name], file);
    giveToServer(file, 0o600);
    return file;
  });
  await certificates.remove();
  const [rules, users] = [join(folder.path, 'hba'), join(folder.path, 'users')];
  writeFileSync(
    rules,
    `local all all trust
     hostssl all by_md5 all md5
     hostssl all by_password all password
     hostssl all all all scram-sha-256
     local replication all trust\n`,
  );
  writeFileSync(users, '"pgbouncer" "secret"\n');
  const postgres = await startPostgres({
    addresses: ['127.0.0.1', '127.0.0.2', '127.0.0.3'],
    settings: { ssl: 'on', ssl_cert_file: cert, ssl_key_file: key, hba_file: rules, ...options.settings },
  });
  const relay = new SessionRelay();
  const socket = join(folder.path, '.s.PGSQL.5432');
  await relay.listen(socket);
  chmodSync(socket, 0o777);
  const { version = 'new', template = {} } = options;
  const relayed = { settings: template, isRecent: version !== 'old', isAllRelayed: true };
  const bouncer = await startPgBouncer({
    databases: `* = host=${folder.path} port=5432`,
    settings: `auth_file = ${users}\npool_mode = session\n${iniLines(relayedSettings(relayed))}
default_pool_size = 10000\nmax_client_conn = 2000\n${options.bouncerSettings ?? ''}`,
    version,
  });
  const { port } = postgres;
  const targets = [
    { host: '127.0.0.1', port },
    { host: '127.0.0.2', port },
  ] as const;
  const clients: WireClient[] = [];
  const keep = (client: WireClient): WireClient => {
    clients.push(client);
    return client;
  };
  const site: RelaySite = {
    postgres,
    bouncer,
    relay,
    folder: folder.path,
    ca,
    targets,
    get other() {
      return targets[relay.orders.servers[0]?.host === targets[0].host ? 1 : 0];
    },
    sql: (sql, database = 'postgres') => askOnce(clientOf({ host: postgres.folder, port, database }), sql),
    setSecrets: async (secrets) => {
      const lines = Object.entries({ ...secrets, pgbouncer: 'secret' }).map(
        (pair) => `"${pair.join('" "')}"\n`,
      );
      writeFileSync(users, lines.join(''));
      await bouncer.console('RELOAD');
      const asBytes = Object.entries(secrets).map(
        ([name, one]) => [name, Buffer.from(one).toString('latin1')] as const,
      );
      site.order({ secrets: new Map(asBytes) });
    },
    connect: (user = 'app', database = 'postgres') =>
      WireClient.connect({ host: '127.0.0.1', port: bouncer.port }, { user, database }).then(keep),
    connectDirectly: (user = 'app', database = 'postgres') =>
      WireClient.connect({ path: join(postgres.folder, `.s.PGSQL.${port}`) }, { user, database }).then(keep),
    attempt: (way, startup = {}) =>
      WireClient.attempt(
        way === 'directly'
          ? { path: join(postgres.folder, `.s.PGSQL.${port}`) }
          : { host: '127.0.0.1', port: way.port },
        { user: 'app', database: 'postgres', ...startup },
      ).then(keep),
    order: (changes) => relay.obey({ ...relay.orders, ...changes }),
    settled: async () => assert.ok(await relay.settled(AbortSignal.timeout(60_000)), 'the relay settles'),
    move: async () => {
      const next = site.other;
      for (const step of [
        { next },
        { pauseFor: 60_000 },
        { servers: [next], next: undefined, pauseFor: undefined },
      ]) {
        site.order(step);
        await site.settled();
      }
    },
    lastClosed: () => relay.report().closed.at(-1)?.obstacle,
    endClients: () => clients.splice(0).forEach((client) => client.socket.destroy()),
    stop: async () => {
      site.endClients();
      relay.stop();
      await bouncer.kill();
      await Promise.all([bouncer.stop(), postgres.stop()]);
      folder.remove();
    },
  };
  await site.sql(`ALTER ROLE postgres PASSWORD '${PASSWORD}'; CREATE ROLE tenant;
    CREATE ROLE app LOGIN PASSWORD '${PASSWORD}' IN ROLE tenant; GRANT ALL ON SCHEMA public TO PUBLIC`);
  const tls = { mode: 'verify-full', context: createSecureContext({ ca: readFileSync(ca) }) } as const;
  site.order({
    servers: [targets[0]],
    drainFor: 60_000,
    patience: 60_000,
    tls,
    tracked: trackedByRelay(relayed),
  });
  await site.setSecrets({ app: PASSWORD, postgres: PASSWORD });
  return site;
}
