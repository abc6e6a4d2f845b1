import { declaration, type OptionName } from '../../config/options.js';
import { hostAndPort } from '../../domain/address.js';
import { withList } from '../../config/toml-text.js';
import { DATABASE_HOST } from '../certificates/certificates.js';
import type { ClusterSecrets, Place } from '../certificates/cluster-secrets.js';
import { configText } from './config-text.js';
import { endpointSettings } from './endpoints.js';
import type { Host } from '../host.js';
import { places, ports } from '../places.js';
import type { OptionValues } from '../option-values.js';

/** The options for connecting to an etcd cluster that `pgcm init` created. */
export const etcdAccess = (endpoints: readonly string[]): OptionValues => ({
  'etcd-endpoints': endpoints,
  'etcd-tls-ca': places.ca,
  'etcd-tls-cert': places.cert,
  'etcd-tls-key': places.key,
});

const api: OptionValues = {
  'api-tls-ca': places.ca,
  'api-tls-cert': places.cert,
  'api-tls-key': places.key,
};

const proxy = (port: number): OptionValues => ({
  'probe-port': port,
  'pgbouncer-password-file': places.bouncerPassword,
  'pgbouncer-users-file': `${places.bouncer}/userlist.txt`,
  ...endpointSettings,
  'probe-user': 'pgcm_proxy',
  'probe-password-file': places.proxyPassword,
  'postgres-tls': 'verify-ca',
  'postgres-tls-ca': places.ca,
});

const section = (title: string, settings: OptionValues): string => toToml(settings, `# ${title}\n`);

type ClusterChoices = Pick<ClusterSecrets, 'replicaFallback' | 'delayPackets'>;

const chosenBy = ({ replicaFallback, delayPackets }: ClusterChoices): OptionValues => ({
  ...(replicaFallback !== undefined && { 'replica-fallback': replicaFallback }),
  ...(delayPackets !== undefined && { 'delay-packets': delayPackets }),
});

export function databaseHostConfig(
  { name, address }: Host,
  { dataDirectory, configFile, port }: Place,
  etcd: OptionValues,
  cluster: ClusterChoices = {},
): string {
  return configText('supervise', chosenBy(cluster), [
    section('This member and its PostgreSQL', {
      'cluster-manager': 'native',
      'member-name': name,
      'member-address': address,
      'postgres-data-dir': dataDirectory,
      ...(configFile === '' ? {} : { 'postgres-config-file': configFile }),
      'postgres-port': port,
      'postgres-user': 'postgres',
      'standby-conninfo': `sslmode=verify-ca sslrootcert=${places.ca} passfile=${places.standbyPassfile}`,
    }),
    section('etcd', etcd),
    // Give every host read access, so that `pgcm status` also works on application hosts.
    section('The failover API', { ...api, 'api-operators': [DATABASE_HOST], 'api-readers': ['*'] }),
    section('The proxy and its PgBouncers', proxy(port)),
  ]);
}

/** @param port the port of PostgreSQL on the database hosts */
export function appHostConfig(
  { name }: Host,
  port: number,
  etcd: OptionValues,
  cluster: ClusterChoices = {},
): string {
  return configText('proxy', chosenBy(cluster), [
    section('This host', { 'cluster-manager': 'native', 'proxy-id': name }),
    section('etcd', etcd),
    section('The failover API', api),
    section('The proxy and its PgBouncers', proxy(port)),
  ]);
}

export function witnessConfig({ name, address }: Host, etcd: OptionValues): string {
  return [
    '# Written by pgcm. This host is a witness: it runs only etcd.\n',
    section('This host', { 'cluster-manager': 'native', 'member-name': name, 'member-address': address }),
    section('etcd', etcd),
    section('The failover API', api),
  ].join('\n');
}

/** Replaces the addresses of etcd in a configuration file. Everything else stays as it is. */
export function withEndpoints(config: string, endpoints: readonly string[]): string {
  return withList(config, 'etcd-endpoints', endpoints);
}

function toToml(settings: OptionValues, header = ''): string {
  const lines = Object.entries(settings).map(([name, value]) => {
    const { kind } = declaration(name as OptionName);
    const reading = kind.readToml(value);
    if (!reading.ok) throw new Error(`${name} ${reading.why}`);
    return `${name} = ${kind.toToml(reading.value)}\n`;
  });
  return header + lines.join('');
}

export interface EtcdStart {
  readonly host: Host;
  /** All etcd members as NAME=URL, including this host. */
  readonly members: readonly string[];
  /** `new` creates an etcd cluster. `existing` joins one, and fails if the other etcd members are unreachable. */
  readonly state: 'new' | 'existing';
  /** Gives a new cluster another ID than an earlier one with the same member. */
  readonly token?: string;
  /** If true, only this host can connect. */
  readonly isPrivate?: boolean;
}

export const peerUrl = (address: string): string => `https://${hostAndPort(address, ports.etcdMembers)}`;
export const clientUrl = (address: string): string => `https://${hostAndPort(address, ports.etcdClients)}`;

/** The environment of pgcm-etcd.service. */
export function etcdSettings({
  host: { name, address },
  members,
  state,
  token,
  isPrivate,
}: EtcdStart): string {
  const settings = {
    NAME: name,
    DATA_DIR: places.etcdData,
    LISTEN_CLIENT_URLS: clientUrl(isPrivate === true ? '127.0.0.1' : '0.0.0.0'),
    ADVERTISE_CLIENT_URLS: clientUrl(address),
    LISTEN_PEER_URLS: `https://0.0.0.0:${ports.etcdMembers}`,
    INITIAL_ADVERTISE_PEER_URLS: peerUrl(address),
    INITIAL_CLUSTER: members.join(','),
    INITIAL_CLUSTER_STATE: state,
    ...(token !== undefined && { INITIAL_CLUSTER_TOKEN: token }),
    CERT_FILE: places.cert,
    KEY_FILE: places.key,
    TRUSTED_CA_FILE: places.ca,
    CLIENT_CERT_AUTH: 'true',
    PEER_CERT_FILE: places.cert,
    PEER_KEY_FILE: places.key,
    PEER_TRUSTED_CA_FILE: places.ca,
    PEER_CLIENT_CERT_AUTH: 'true',
    // Only database hosts may become etcd members. The CA also signs the certificates of application hosts, so etcd
    // must check the certificate's common name (CN) too.
    PEER_CERT_ALLOWED_CN: DATABASE_HOST,
    // Disable etcd's HTTP gateway. The gateway logs in with etcd's own certificate, so every client of the gateway
    // would get full access.
    ENABLE_GRPC_GATEWAY: 'false',
    // A vote needs a flush, so the timeout must outlast one on a slow disk. A failover rarely waits for an election,
    // because pgcm keeps the leader off the primary's host.
    HEARTBEAT_INTERVAL: '100',
    ELECTION_TIMEOUT: '1000',
    // etcd applies no request while it saves its database. By default it does so every 100 ms, which on a slow disk is
    // nearly always. Its WAL makes each write durable anyway.
    BACKEND_BATCH_INTERVAL: '3s',
    AUTO_COMPACTION_RETENTION: '1h',
    LOGGER: 'zap',
    LOG_LEVEL: 'warn',
  };
  const lines = Object.entries(settings).map(([name, value]) => `ETCD_${name}=${value}\n`);
  return `# Written by pgcm for pgcm-etcd.service.\n${lines.join('')}`;
}

export const postgresSettings = `# Written by pgcm. PostgreSQL settings for this host only.
ssl = on
ssl_cert_file = '${places.postgresCert}'
ssl_key_file = '${places.postgresKey}'
`;

const SESSIONS = `; Each client gets a session, which pgcm's relay carries to a new primary. The sizes, the reset and the lifetime below
; apply only to transaction pooling. To choose that, run: pgcm config set database.NAME.pool-mode=transaction
pool_mode = session`;

/**
 * Adapts the example template for PgBouncer: all databases point to the primary, clients get sessions, and all connections to PostgreSQL are
 * encrypted.
 */
export function bouncerTemplate(example: string, host: 'database' | 'app', port: number): string {
  const changes: readonly (readonly [RegExp, string])[] = [
    [/^app = (host=\{\{\.Host\}\} port=)5432 dbname=app$/m, `* = $1${port}`],
    [/ port=5432 dbname=app$/m, ` port=${port} dbname=app`],
    [/^(?:;.*\n)+pool_mode = transaction$/m, SESSIONS],
    [/^listen_addr = .*$/m, `listen_addr = ${host === 'app' ? 'localhost' : '*'}`],
    [/^server_tls_sslmode = .*$/m, 'server_tls_sslmode = verify-full'],
    [/^;server_tls_ca_file = .*$/m, `server_tls_ca_file = ${places.ca}${clientTls(host)}`],
  ];
  return changes.reduce((text, [from, to]) => {
    if (!from.test(text)) throw new Error(`the template for PgBouncer has no line ${from.source}`);
    return text.replace(from, to);
  }, example);
}

/** Gives a template from `bouncerTemplate` another port of PostgreSQL. Entries for other servers keep theirs. */
export function withServerPort(template: string, port: number): string {
  const [, earlier] = /^\* = host=\{\{\.Host\}\} port=(\d+)/m.exec(template) ?? [];
  // Such an entry leads to another host's PgBouncer on purpose.
  if (Object.values<number>(ports).includes(Number(earlier))) return template;
  return template.replace(/^([^;\n]*\}\} port=)(\d+)/gm, (entry, start: string, found: string) =>
    found === earlier ? `${start}${port}` : entry,
  );
}

const clientTls = (host: 'database' | 'app'): string => `

; TLS for clients that ask for it.
client_tls_sslmode = allow
client_tls_ca_file = ${places.ca}
client_tls_cert_file = ${host === 'app' ? places.localCert : places.postgresCert}
client_tls_key_file = ${host === 'app' ? places.localKey : places.postgresKey}`;
