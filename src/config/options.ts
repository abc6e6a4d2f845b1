import { DEFAULT_HANDOVER_TIMEOUT } from '../domain/cluster/mandate.js';
import { managerNames } from '../managers/registry.js';
import {
  boolean,
  choice,
  clusterName,
  duration,
  durationOr,
  folders,
  integer,
  list,
  path,
  port,
  secret,
  size,
  text,
  token,
  type Kind,
} from './kinds.js';
import {
  bindAddress,
  etcdEndpoint,
  hostName,
  hostText,
  hostPort,
  httpAddress,
  memberAddress,
  network,
  optionalIPv4,
  patroniUrl,
} from './network-kinds.js';
import { outputBlocks } from './output-blocks.js';

/** The commands of pgcm that have options. show-config is not listed, because it accepts all options. */
export const commandNames = [
  'init',
  'join',
  'token',
  'supervise',
  'proxy',
  'failover',
  'cleanup',
  'create',
  'maintenance',
  'config',
  'member',
  'restart',
  'reload',
  'rebuild',
  'backup',
  'restore',
  'upgrade',
  'operations',
  'cancel',
  'adopt',
  'recover',
  'salvage',
  'rejoin',
  'repair-etcd',
  'recover-data',
  'status',
  'history',
  'report',
  'show-uri',
  'cluster-config',
  'vip',
  'leave',
  'remove',
  'renew',
  'certificates',
  'upkeep',
  'update-setup',
  'join-service',
  'hand-over',
  'hand-over-port',
  'stop-postgres',
] as const;

const usingEtcd = commandNames.filter(
  (name) =>
    name !== 'token' && name !== 'update-setup' && name !== 'stop-postgres' && name !== 'hand-over-port',
);

export type CommandName = (typeof commandNames)[number];

/** One option. Its flag, environment variable, TOML key, help text and documentation come from this declaration. */
export interface Option<T, C extends CommandName = CommandName> {
  readonly kind: Kind<T>;
  readonly default: T;
  /**
   * The name of another option. If the administrator did not set this option, pgcm copies the value of the other
   * option. Exception: if that value is 0, pgcm uses `default`.
   */
  readonly follows?: string;
  readonly commands: readonly C[];
  /** The description for administrators. For a timeout, it also describes the effect on database clients. */
  readonly explain: string;
  /** What the PEM file must contain. pgcm checks the file when a command that uses the file starts. */
  readonly pem?: 'certificate' | 'private key';
  /** Only for a password-file option: the name of the password option that receives the file's first line. */
  readonly secretFor?: string;
  /**
   * Turns off the warning that pgcm prints when a secret is given as a flag. Set this field if pgcm's own instructions
   * tell users to give the secret as a flag.
   */
  readonly usuallyAsFlag?: true;
  /** The reason why this option has no effect. pgcm still accepts the option. */
  readonly obsolete?: string;
  /** The option can only be set in the TOML file. It has neither a flag nor an environment variable. */
  readonly onlyInFile?: true;
}

function option<T, const C extends CommandName>(
  declaration: Omit<Option<T, C>, 'default'> & { readonly default: NoInfer<T> },
): Option<T, C> {
  return declaration;
}

function pemFile<const C extends CommandName>(
  pem: 'certificate' | 'private key',
  commands: readonly C[],
  explain: string,
): Option<string, C> {
  return option({ kind: path('allowed'), default: '', commands, pem, explain });
}

function passwordOf<const C extends CommandName>(user: string, commands: readonly C[]): Option<string, C> {
  const explain =
    `The password of ${user}. Every user of this machine can read a password that is given as a flag. ` +
    'Use a password file instead.';
  return option({ kind: secret(), default: '', commands, explain });
}

function passwordFile<const C extends CommandName>(
  secretFor: string,
  commands: readonly C[],
): Option<string, C> {
  const explain = `A file whose first line is the value of ${secretFor}.`;
  return option({ kind: path('allowed'), default: '', commands, secretFor, explain });
}

const daemons = ['supervise', 'proxy'] as const;
const recovering = ['recover', 'recover-data', 'salvage', 'rejoin'] as const;
const native = ['supervise', 'create', 'restore', ...recovering] as const;
/** The commands that request an operation, and those that also only look at operations. */
const requesting = [
  'config',
  'member',
  'restart',
  'reload',
  'rebuild',
  'maintenance',
  'backup',
  'restore',
  'upgrade',
] as const;
const operating = [...requesting, 'operations', 'cancel'] as const;
/** The commands that may move the primary. */
const moving = ['failover', 'config', 'restart', 'maintenance', 'upgrade'] as const;
/** The commands that read the status of the cluster. */
const looking = ['status', 'report'] as const;
const api = ['supervise', 'failover', 'cleanup', 'recover', 'salvage', ...looking] as const;

/** All options of all commands, in the order of help texts and documentation. */
export const options = {
  'config-file': option({
    kind: path('allowed'),
    default: '',
    commands: commandNames,
    explain:
      'A TOML file with options. The file may contain the options of all commands. Flags and environment ' +
      'variables override the file. By default, pgcm reads /etc/pgcm/config.toml if it exists.',
  }),
  'log-format': option({
    kind: choice('auto', 'logfmt', 'json'),
    default: 'auto',
    commands: commandNames,
    explain:
      'The format of log lines on stderr. With "auto", pgcm writes logfmt if stderr is a terminal, and ' +
      'JSON otherwise.',
  }),

  // Installation
  via: option({
    kind: hostText('allowed'),
    default: '',
    commands: ['join'],
    explain:
      'The name or address of the database host on which the token was created. Pass it as a positional ' +
      'argument: pgcm join HOST.',
  }),
  token: option({
    kind: { ...secret(), label: 'TOKEN' },
    default: '',
    commands: ['join'],
    usuallyAsFlag: true,
    explain: 'The token from pgcm init or pgcm token. It allows this host to join.',
  }),
  'token-file': passwordFile('token', ['join']),
  app: option({
    kind: boolean(),
    default: false,
    commands: ['join', 'token'],
    explain:
      'With pgcm join: joins as an application host, which runs PgBouncer but no PostgreSQL. With pgcm ' +
      'token: the new token admits only application hosts.',
  }),
  witness: option({
    kind: boolean(),
    default: false,
    commands: ['join'],
    explain:
      'Joins as a witness, which runs only etcd. With it, two database hosts survive the loss of any one host. ' +
      'It needs the token for database hosts.',
  }),
  hosts: option({
    kind: integer(1, 1_000),
    default: 5,
    commands: ['token'],
    explain: 'How many hosts may join with the new token.',
  }),

  existing: option({
    kind: path('allowed'),
    default: '',
    commands: ['init'],
    explain:
      'The data directory of a running PostgreSQL, for example /var/lib/postgresql/17/main. pgcm takes ' +
      'control of this database, and keeps its data, settings and clients. If not set, pgcm creates a new ' +
      'database.',
  }),
  'replace-certificate': option({
    kind: boolean(),
    default: false,
    commands: ['init'],
    explain:
      "With --existing: lets pgcm replace a certificate of the server that the cluster's CA has not signed. " +
      'Clients that verify the certificate then need /etc/pgcm/tls/ca.crt.',
  }),
  vip: option({
    kind: optionalIPv4(),
    default: '',
    commands: ['init', 'show-uri', ...looking, 'vip'],
    explain:
      'A virtual IP address for clients without a PgBouncer of their own. One database host at a time has this ' +
      'address. It must be unused, and in the subnet of the database hosts. Needs the package keepalived. pgcm ' +
      'keeps this option up to date in the configuration file of each host. To change it, run: pgcm vip ADDRESS.',
  }),
  'vip-address': option({
    kind: optionalIPv4(),
    default: '',
    commands: ['vip'],
    explain: 'The new virtual address. Pass it as a positional argument: pgcm vip ADDRESS.',
  }),
  remove: option({
    kind: boolean(),
    default: false,
    commands: ['vip', 'certificates'],
    explain:
      'vip: removes the virtual address from the cluster. Its clients lose their connections. certificates names: ' +
      'removes all further names.',
  }),
  'ca-cert': pemFile(
    'certificate',
    ['certificates'],
    'The certificate of your own new CA, followed by those of the CAs above it. Without it, pgcm creates a CA.',
  ),
  'ca-key': pemFile(
    'private key',
    ['certificates'],
    'The private key for ca-cert. Every database host and witness gets a copy.',
  ),

  // etcd
  cluster: option({
    kind: clusterName(),
    default: '',
    commands: usingEtcd,
    explain:
      'The name of the cluster, if several clusters share your own etcd. It is short for etcd-namespace = ' +
      '"/pgcm-clusters/NAME". Give it to pgcm init and to every pgcm join.',
  }),
  'etcd-namespace': option({
    kind: text({ empty: 'allowed' }),
    default: '',
    commands: usingEtcd,
    explain:
      'A prefix for all keys in etcd, used exactly as written. With different prefixes, several clusters ' +
      'can share one etcd. Use the same value on all hosts of a cluster.',
  }),
  'etcd-endpoints': option({
    kind: list(etcdEndpoint(), { distinct: true }),
    default: ['http://127.0.0.1:2379'],
    commands: usingEtcd,
    explain: 'The addresses of the etcd members.',
  }),
  'etcd-timeout': option({
    kind: duration(),
    default: 3_000,
    commands: usingEtcd,
    explain:
      'How long a request to etcd may take. pgcm supervise and pgcm proxy retry failed requests, and ' +
      'clients do not notice these failures. If a request of pgcm failover fails before the primary has ' +
      'moved, the switchover is undone. Clients then continue on the old primary.',
  }),
  'etcd-dial-timeout': option({
    kind: duration(),
    default: 3_000,
    commands: usingEtcd,
    explain:
      'How long pgcm tries to connect to an etcd member before it moves on to the next one. While no etcd ' +
      'member answers, clients stay on the last known primary.',
  }),
  'etcd-keep-alive-time': option({
    kind: duration(),
    default: 30_000,
    commands: usingEtcd,
    explain:
      'After this time without traffic, pgcm sends a keepalive ping to etcd. If an etcd member stops ' +
      'answering, pgcm may notice a new primary late, and clients reach the new primary late. The delay ' +
      'is at most this time plus etcd-keep-alive-timeout. Do not set this option lower than the etcd ' +
      'setting --grpc-keepalive-min-time (5s by default). Otherwise etcd closes the connections of pgcm.',
  }),
  'etcd-keep-alive-timeout': option({
    kind: duration(),
    default: 5_000,
    commands: usingEtcd,
    explain:
      'How long etcd may take to answer a keepalive ping. After this time, pgcm closes the connection and ' +
      'tries another etcd member. For the effect on clients, see etcd-keep-alive-time.',
  }),
  'etcd-postgres-master-key': option({
    kind: text({ empty: 'refused' }, 'KEY'),
    default: '/master',
    commands: usingEtcd,
    explain:
      'The key in etcd that holds the IP address of the primary. This key plus a slash (/master/ by ' +
      'default) is also the prefix of the lock that prevents concurrent switchovers.',
  }),
  'route-allow': option({
    kind: list(network(), { distinct: true, empty: 'allowed' }),
    default: [],
    commands: daemons,
    explain:
      'The networks of the Postgres nodes, for example 10.0.0.0/24. pgcm rejects and logs any address ' +
      'outside these networks: supervise does not publish it, and proxies do not use it. This stops an ' +
      'attacker with write access to etcd from sending clients to an outside server. If not set, every ' +
      'address is accepted.',
  }),
  'etcd-tls-ca': pemFile(
    'certificate',
    usingEtcd,
    'The CA certificate for the etcd members, in PEM format. The endpoints must begin with https://.',
  ),
  'etcd-tls-cert': pemFile(
    'certificate',
    usingEtcd,
    'The client certificate for etcd, in PEM format. Needs etcd-tls-key.',
  ),
  'etcd-tls-key': pemFile('private key', usingEtcd, 'The private key of etcd-tls-cert, in PEM format.'),
  'etcd-user': option({
    kind: text({ empty: 'allowed' }),
    default: '',
    commands: usingEtcd,
    explain: 'The user name for etcd, if etcd requires one. Needs a password.',
  }),
  'etcd-password': passwordOf('etcd-user', usingEtcd),
  'etcd-password-file': passwordFile('etcd-password', usingEtcd),

  // PgBouncer
  'pgbouncer-user': option({
    kind: text({ empty: 'refused' }),
    default: 'pgbouncer',
    commands: daemons,
    explain: 'The user for the admin console of PgBouncer. admin_users in PgBouncer must contain this user.',
  }),
  'pgbouncer-password': passwordOf('pgbouncer-user', daemons),
  'pgbouncer-password-file': passwordFile('pgbouncer-password', daemons),
  'pgbouncer-database': option({
    kind: text({ empty: 'refused' }),
    default: 'pgbouncer',
    commands: daemons,
    explain: 'The database name of the admin console of PgBouncer.',
  }),
  'pgbouncer-socket-dir': option({
    kind: folders(),
    default: ['/var/run/postgresql'],
    commands: daemons,
    explain:
      'unix_socket_dir of PgBouncer. If this host runs several PgBouncers with different folders, list ' +
      'one folder for each port in pgbouncer-port, in the same order.',
  }),
  'pgbouncer-port': option({
    kind: list(port()),
    default: [6432],
    commands: [...daemons, 'show-uri'],
    explain: 'listen_port of PgBouncer. If this host runs several PgBouncers, list the port of each.',
  }),
  'pgbouncer-session-port': option({
    kind: integer(0, 65_535, 'PORT'),
    default: 0,
    commands: ['proxy', 'show-uri'],
    explain:
      'The port of a second PgBouncer, which gives each client a session of its own on the primary. pgcm ' +
      'derives its configuration file session.ini from the template, and writes it beside ' +
      'pgbouncer-config-file. With 0, this host has no such PgBouncer. pgcm init and pgcm join set 6433.',
  }),
  'pgbouncer-read-only-port': option({
    kind: integer(0, 65_535, 'PORT'),
    default: 0,
    commands: ['proxy', 'show-uri'],
    explain:
      'The port of a third PgBouncer, which spreads its clients over the healthy standbys. pgcm derives its ' +
      'configuration file read-only.ini from the template, and writes it beside pgbouncer-config-file. With ' +
      '0, this host has no such PgBouncer. pgcm init and pgcm join set 6434.',
  }),
  'pgbouncer-config-file': option({
    kind: path('refused'),
    default: '/etc/pgbouncer/pgbouncer.ini',
    commands: ['proxy'],
    explain:
      'The configuration file of PgBouncer. pgcm generates this file from pgbouncer-config-template-file.',
  }),
  'pgbouncer-config-template-file': option({
    kind: path('refused'),
    default: '/etc/pgbouncer/pgbouncer.ini.template',
    commands: ['proxy'],
    explain:
      'The template for pgbouncer-config-file. pgcm replaces {{.Host}}, {{Host}} and {{host}} by the ' +
      'address of the primary.',
  }),
  'pgbouncer-users-file': option({
    kind: path('allowed'),
    default: '',
    commands: ['proxy'],
    explain:
      'auth_file of PgBouncer. If this option is set, pgcm fills the file with pgbouncer-user and with ' +
      'the application roles from PostgreSQL. Clients can then log in to PgBouncer with their PostgreSQL ' +
      'credentials. This needs probe-user, and the function pgcm.clients() in probe-database. pgcm init ' +
      'creates that user and that function. If this option is not set, you maintain the file yourself.',
  }),
  'pgbouncer-hba-file': option({
    kind: path('allowed'),
    default: '',
    commands: ['proxy'],
    explain:
      "auth_hba_file of PgBouncer. If this option is set, pgcm fills the file with the rules of the primary's " +
      'pg_hba.conf, so that PgBouncer admits no client from an address that PostgreSQL would refuse. This needs ' +
      'pgbouncer-users-file, and the function pgcm.client_rules(). pgcm init --existing sets all this up.',
  }),
  'max-replica-lag': option({
    kind: size(),
    default: 16 * 1_024 ** 2,
    commands: [...daemons, 'show-uri'],
    explain:
      'The maximum lag of a standby that serves read-only clients. The lag is the WAL that the standby has ' +
      'not flushed yet. In configuration templates, the variable Replicas lists the standbys within this ' +
      'limit. A standby that exceeds the limit is removed from Replicas until its lag drops to half of the ' +
      'limit. pgcm rounds the lag before it decides which standbys are in Replicas. A lag below 1 MB ' +
      'becomes 0, and a larger lag is rounded up to a power of two. pgcm supervise also uses this limit in ' +
      'its HTTP health checks for standbys. These checks measure the replay lag, not the flush lag. To ' +
      'override the limit for one health check, add ?lag= to its URL.',
  }),
  'replica-fallback': option({
    kind: choice('none', 'primary'),
    default: 'none',
    commands: ['proxy', 'show-uri'],
    explain:
      'What the template variable Replicas contains while no standby is healthy. With "none", Replicas is ' +
      'empty, and the template decides what happens. With "primary", Replicas contains the primary.',
  }),
  'pgbouncer-timeout': option({
    kind: duration(),
    default: 5_000,
    commands: daemons,
    explain:
      'How long a command on the admin console of PgBouncer may take. PAUSE has its own limit, ' +
      'pause-timeout. If RELOAD fails, clients stay on the old primary until a RELOAD succeeds. If RESUME ' +
      'fails, clients wait longer.',
  }),
  'pgbouncer-retry-interval': option({
    kind: duration(),
    default: 5_000,
    commands: ['proxy'],
    explain:
      'The longest delay between retries when pgcm cannot point PgBouncer to a new primary. The first ' +
      'retries come sooner. After the problem is fixed, clients may have to wait this long for the next ' +
      'retry.',
  }),
  'etcd-stream-poll-interval': option({
    kind: duration(),
    default: 60_000,
    commands: ['proxy'],
    explain:
      'How often pgcm reads its keys in etcd, in addition to watching them. If a watch fails silently, pgcm ' +
      'notices a new primary only at the next read. Until then, clients are not sent to the new primary.',
  }),
  'etcd-get-timeout': option({
    kind: duration(),
    default: 5_000,
    commands: ['proxy'],
    explain:
      'How long a read of a key in etcd may take. While reads fail, clients stay on the last known primary.',
  }),

  // The failover API, health checks and metrics
  'bind-address': option({
    kind: bindAddress(),
    default: ':8080',
    commands: ['supervise'],
    explain:
      'Where the failover API listens. Callers of this API can pause clients and move the primary. If ' +
      'other hosts can reach this address, you must set api-token, api-tls-* or api-insecure. Otherwise, ' +
      'pgcm supervise does not start.',
  }),
  'api-token': option({
    kind: token(16),
    default: '',
    commands: api,
    explain:
      'A secret that callers of the failover API must send. Use the same value on all Postgres nodes, and ' +
      'on every host where you run pgcm failover, pgcm status or pgcm cleanup. Without api-tls-*, the ' +
      'secret is sent unencrypted. Every user of this machine can read a secret that is given as a flag. ' +
      'Use api-token-file instead.',
  }),
  'api-token-file': passwordFile('api-token', api),
  'api-insecure': option({
    kind: boolean(),
    default: false,
    commands: ['supervise'],
    explain:
      'Allows supervise to start with an unprotected failover API that other hosts can reach. You need ' +
      'this option if you still use the failover command of pgsql-cluster-manager, the predecessor of ' +
      'pgcm. That command supports neither tokens nor TLS.',
  }),
  'api-tls-ca': pemFile(
    'certificate',
    api,
    'The CA certificate for the failover API, in PEM format. Client and server must present a certificate from this ' +
      'CA. Needs api-tls-cert and api-tls-key.',
  ),
  'api-tls-cert': pemFile(
    'certificate',
    api,
    'The certificate of this host for the failover API, in PEM format.',
  ),
  'api-tls-key': pemFile('private key', api, 'The private key of api-tls-cert, in PEM format.'),
  'api-operators': option({
    kind: list(text({ empty: 'refused' }, 'NAME'), { distinct: true, empty: 'allowed' }),
    default: [],
    commands: ['supervise'],
    explain:
      'Only with api-tls-*: the client certificates that have full access to the failover API. Identify ' +
      'each certificate by its common name. You can also use a host name or address for which the ' +
      'certificate is valid. The value * allows every certificate signed by api-tls-ca.',
  }),
  'api-readers': option({
    kind: list(text({ empty: 'refused' }, 'NAME'), { distinct: true, empty: 'allowed' }),
    default: [],
    commands: ['supervise'],
    explain:
      'Only with api-tls-*: the client certificates that have read-only access to the failover API. This is ' +
      'enough for pgcm status. The text of SQL statements is hidden from these callers.',
  }),
  'http-address': option({
    kind: httpAddress(),
    default: '127.0.0.1',
    commands: daemons,
    explain:
      'Where health checks, metrics and the web page are served over HTTP, without authentication. The value "off" ' +
      'disables them. If you give no port, pgcm supervise uses 8632 and pgcm proxy ' +
      'uses 8633. So leave out the port if both daemons read the same configuration file.',
  }),
  'web-page': option({
    kind: boolean(),
    default: true,
    commands: ['supervise'],
    explain: 'Serves a read-only web page about the cluster at http-address (docs/web-page.md).',
  }),
  'web-page-hosts': option({
    kind: list(hostName(), { distinct: true, empty: 'allowed' }),
    default: [],
    commands: ['supervise'],
    explain:
      'More names under which browsers may open the web page. IP addresses, localhost, the name of this host ' +
      'and the name in http-address always work.',
  }),
  'web-page-queries': option({
    kind: boolean(),
    default: false,
    commands: ['supervise'],
    explain: 'Has no effect any more. The web page has no SQL statements, because pgcm does not store them.',
  }),

  // The cluster manager and PostgreSQL
  'cluster-manager': option({
    kind: choice(...managerNames),
    default: 'pacemaker',
    commands: ['supervise', 'adopt', 'recover', 'failover', 'cleanup', ...looking, ...operating, 'hand-over'],
    explain:
      'The program that decides which member is the primary. With "pacemaker", pgcm supervise runs on ' +
      'each Postgres node. With "patroni", pgcm supervise can run on any host, and uses the REST API of ' +
      'Patroni (docs/patroni.md). With "native", pgcm supervise runs PostgreSQL itself, and needs no ' +
      'separate cluster manager (docs/concepts.md).',
  }),
  'pacemaker-agent': option({
    kind: choice('stock', 'pgcm'),
    default: 'stock',
    commands: ['supervise'],
    explain:
      'Only with cluster-manager = "pacemaker": the resource agent of PostgreSQL. Use "stock" for ' +
      'ocf:heartbeat:pgsql, or "pgcm" for ocf:pgcm:postgresql. With ocf:pgcm:postgresql, PostgreSQL is ' +
      'run by pgcm supervise (docs/pacemaker.md).',
  }),
  'agent-socket': option({
    kind: path('refused'),
    default: '/run/pgcm-agent/socket',
    commands: ['supervise', 'cluster-config'],
    explain:
      'Only with pacemaker-agent = "pgcm": the unix socket on which supervise answers the resource agent. ' +
      'The folder of the socket must be accessible only to root and to the system user that runs ' +
      'PostgreSQL.',
  }),
  'member-name': option({
    kind: text({ empty: 'allowed' }),
    default: '',
    commands: [
      ...native,
      'adopt',
      'init',
      'join',
      'token',
      'leave',
      'renew',
      'upkeep',
      'vip',
      'hand-over',
      'repair-etcd',
      'proxy',
    ],
    explain:
      'Only if pgcm runs PostgreSQL: the name of this member. This includes clusters that use Pacemaker ' +
      "with pgcm's own agent. In such a cluster, the name must match the node name in Pacemaker. Defaults " +
      'to the host name.',
  }),
  'member-address': option({
    kind: text({ empty: 'allowed' }, 'ADDRESS'),
    default: '',
    commands: [...native, 'init', 'join', 'token', 'renew', 'upkeep', 'vip', 'repair-etcd'],
    explain:
      'Only with cluster-manager = "native": the IP address at which clients and other members reach this ' +
      'host. Needed if this host has several IPv4 addresses.',
  }),
  'silence-timeout': option({
    kind: duration(),
    default: 500,
    commands: ['supervise'],
    explain:
      'Only with cluster-manager = "native": how long pgcm waits for the host of the primary to answer a ' +
      'TCP connection attempt. After this time, the host counts as lost, and pgcm promotes a standby. ' +
      'The primary waits equally long for the host of a synchronous standby. A false alarm loses no commit, ' +
      'but makes clients wait for a moment.',
  }),
  'hang-timeout': option({
    kind: duration(),
    default: 10_000,
    commands: ['supervise'],
    explain:
      'Only with cluster-manager = "native": how long a test write or a new login on the primary may hang. After ' +
      'this time, the primary counts as lost, even if open connections still work. Until then, clients wait. ' +
      'On a saturated host, the time in which pgcm waits for a processor does not count.',
  }),
  'isolation-timeout': option({
    kind: duration(),
    default: 10_000,
    commands: ['supervise'],
    explain:
      'Only with cluster-manager = "native": how long a primary keeps running when etcd does not answer. ' +
      'Without etcd, pgcm cannot tell whether a standby has been promoted. If one has, clients of the old ' +
      'primary read stale data. So after this time, pgcm stops the primary, unless every promotable ' +
      'standby still streams from it.',
  }),
  'drain-timeout': option({
    kind: duration(),
    default: 10_000,
    commands: ['supervise'],
    explain:
      'Only if pgcm runs PostgreSQL: how long read-only transactions may take to end before pgcm restarts, ' +
      'repairs or promotes this standby. New transactions already go elsewhere, and no client is paused ' +
      'meanwhile. A failover never waits.',
  }),
  'patroni-urls': option({
    kind: list(patroniUrl(), { distinct: true, empty: 'allowed' }),
    default: [],
    commands: ['supervise'],
    explain:
      'Where the REST API of Patroni answers, for example http://10.0.0.1:8008. The URL of one member is ' +
      'enough, because pgcm discovers the other members through it. With several URLs, supervise can also ' +
      'start while some members are down.',
  }),
  'patroni-user': option({
    kind: text({ empty: 'allowed' }),
    default: '',
    commands: ['supervise'],
    explain:
      'The user name for the REST API of Patroni (restapi.authentication in patroni.yml). Needs a ' +
      'password.',
  }),
  'patroni-password': passwordOf('patroni-user', ['supervise']),
  'patroni-password-file': passwordFile('patroni-password', ['supervise']),
  'patroni-tls-ca': pemFile(
    'certificate',
    ['supervise'],
    'The CA certificate for the REST API of Patroni, in PEM format. If not set, pgcm trusts the default ' +
      'CAs of Node.js.',
  ),
  'patroni-tls-cert': pemFile(
    'certificate',
    ['supervise'],
    'The client certificate for the REST API of Patroni, in PEM format. Patroni needs this if ' +
      'restapi.verify_client is set. Needs patroni-tls-key.',
  ),
  'patroni-tls-key': pemFile(
    'private key',
    ['supervise'],
    'The private key of patroni-tls-cert, in PEM format.',
  ),
  'patroni-poll-interval': option({
    kind: duration(),
    default: 1_000,
    commands: ['supervise'],
    explain:
      'How often pgcm asks each Patroni member whether that member is the primary. While the primary is ' +
      'lost, pgcm asks more often. pgcm might not notice a new primary until the next poll. Until then, ' +
      'clients are not sent to the new primary.',
  }),
  'patroni-timeout': option({
    kind: duration(),
    default: 2_000,
    commands: ['supervise'],
    explain:
      'How long a request to the REST API of Patroni may take. A member that takes longer counts as not ' +
      'reachable. Clients stay on the last known primary until pgcm has confirmed that another member is ' +
      'the primary.',
  }),
  'pacemaker-resource': option({
    kind: text({ empty: 'refused' }),
    default: 'msPostgresql',
    commands: ['supervise', 'adopt', 'cluster-config'],
    explain: 'The promotable Pacemaker resource that runs PostgreSQL.',
  }),
  'postgres-master-crm-xpath': option({
    kind: text({ empty: 'allowed' }),
    default: "//node/instance_attributes/nvpair[@value='LATEST']/../..",
    obsolete: 'pgcm finds the primary through pacemaker-resource',
    commands: ['supervise'],
    explain:
      'Has no effect. pgcm accepts this option so that existing configuration files keep working. pgcm ' +
      'finds the primary through pacemaker-resource.',
  }),
  'host-key-update-retry-interval': option({
    kind: duration(),
    default: 1_000,
    commands: ['supervise'],
    explain:
      'The longest delay between retries when pgcm cannot publish the address of the primary. After etcd ' +
      'recovers, clients may have to wait this long for the next retry.',
  }),
  'pacemaker-poll-interval': option({
    kind: duration(),
    default: 1_000,
    commands: ['supervise'],
    explain:
      'How often Pacemaker is asked who is primary. pgcm might not notice a new primary until the next ' +
      'poll. Until then, clients are not sent to the new primary.',
  }),
  'pacemaker-get-timeout': option({
    kind: duration(),
    default: 500,
    commands: ['supervise', 'adopt'],
    explain:
      'How long Pacemaker may take to answer one query. While queries fail, the route in etcd is not ' +
      'updated, and clients stay on the last known primary.',
  }),
  'postgres-socket-dir': option({
    kind: path('refused'),
    default: '/var/run/postgresql',
    commands: [...native, 'adopt', 'cluster-config', 'stop-postgres'],
    explain:
      'The socket folder of the local PostgreSQL. To connect over TCP, set this option to a host name.',
  }),
  'postgres-port': option({
    kind: port(),
    default: 5432,
    commands: [...native, 'adopt', 'cluster-config', 'stop-postgres'],
    explain: 'The port of the local PostgreSQL.',
  }),
  'postgres-user': option({
    kind: text({ empty: 'refused' }),
    default: 'pgcm',
    commands: [...native, 'adopt'],
    explain: 'The role with which pgcm checks PostgreSQL, runs checkpoints and terminates transactions.',
  }),
  'postgres-database': option({
    kind: text({ empty: 'refused' }),
    default: 'postgres',
    commands: [...native, 'adopt'],
    explain: 'The database to which postgres-user connects.',
  }),
  'postgres-password': passwordOf('postgres-user', [...native, 'adopt']),
  'postgres-password-file': passwordFile('postgres-password', [...native, 'adopt']),
  'postgres-timeout': option({
    kind: duration(),
    default: 2_000,
    commands: [...native, 'adopt', 'stop-postgres'],
    explain:
      'How long the local PostgreSQL may take to answer a query of pgcm. During a switchover, pgcm ' +
      'queries the new primary to confirm that it accepts writes. Clients stay paused until pgcm has this ' +
      'confirmation.',
  }),
  'postgres-tls': option({
    kind: choice('disable', 'require', 'verify-ca', 'verify-full'),
    default: 'disable',
    commands: ['supervise', 'proxy', 'adopt'],
    explain:
      'Whether TCP connections to PostgreSQL are encrypted, and how the server is verified. The values ' +
      'mean the same as sslmode in libpq. pgcm connects over TCP when a proxy checks the primary, and ' +
      'when a node queries the new primary after a switchover. For verify-full, the certificate must ' +
      'contain the IP address of the server. If a server asks for a clear-text password over TCP without ' +
      'TLS, pgcm refuses to send the password.',
  }),
  'postgres-tls-ca': pemFile(
    'certificate',
    ['supervise', 'proxy', 'adopt'],
    'The CA certificate for the PostgreSQL servers, in PEM format. Needed for verify-ca and verify-full.',
  ),
  'replication-user': option({
    kind: text({ empty: 'refused' }),
    default: 'postgres',
    commands: [...native, 'stop-postgres'],
    explain:
      'Only if pgcm runs PostgreSQL: the role that pgcm uses to update synchronous_standby_names on the ' +
      'local PostgreSQL. This role connects to the database postgres. Use a superuser, because pgcm also ' +
      'uses this role to promote PostgreSQL and to change settings.',
  }),
  'replication-password': passwordOf('replication-user', [...native, 'stop-postgres']),
  'replication-password-file': passwordFile('replication-password', [...native, 'stop-postgres']),
  'sync-standbys': option({
    kind: integer(1, 8),
    default: 1,
    commands: ['supervise'],
    explain:
      'Only if pgcm runs PostgreSQL: the number of standbys that must confirm each commit. If fewer ' +
      'standbys are available, commits wait only for the available standbys. The standbys that confirm ' +
      'commits have every acknowledged commit, so pgcm may promote them. If one of them fails, another ' +
      'standby takes its place.',
  }),
  'sync-mode': option({
    kind: choice('async', 'strict'),
    default: 'async',
    commands: ['supervise', 'recover', 'cluster-config'],
    explain:
      'Only if pgcm runs PostgreSQL: what happens when no standby is available to confirm commits. With ' +
      '"async", pgcm records in etcd that no standby may be promoted, and then the primary continues ' +
      'alone. With "strict", clients wait until a standby is back.',
  }),
  'postgres-data-dir': option({
    kind: path('allowed'),
    default: '',
    commands: ['leave', ...native, 'adopt', 'cluster-config', 'stop-postgres'],
    explain:
      'The data directory of the local PostgreSQL. If pgcm runs PostgreSQL, you must set this option. If ' +
      'pgcm does not run PostgreSQL, the default is the directory that PostgreSQL or the cluster manager ' +
      'reports. In that case, pgcm supervise uses the directory for one purpose only: it reads pg_control ' +
      'to check whether an old primary can rejoin as a standby.',
  }),
  'postgres-bin-dir': option({
    kind: path('allowed'),
    default: '',
    commands: [...native, 'adopt', 'cluster-config', 'stop-postgres'],
    explain:
      'The folder of the programs of PostgreSQL. In a native cluster, %v stands for the major version. If not set: /usr/lib/postgresql/VERSION/bin.',
  }),
  'agent-state-dir': option({
    kind: path('refused'),
    default: '/var/lib/pgcm',
    commands: [...native, 'adopt', 'cluster-config'],
    explain:
      'Only if pgcm runs PostgreSQL: the folder for the persistent state of pgcm. For example, the folder ' +
      "holds this member's latest copy of the entitlement record (the list of members that may be " +
      'promoted). The folder must survive a reboot, and must be outside the data directory.',
  }),

  // Setting up and maintaining a cluster
  node: option({
    kind: text({ empty: 'allowed' }, 'NODE'),
    default: '',
    commands: ['adopt', 'remove'],
    explain:
      'For pgcm adopt: the name of the node on which you run the command. The command creates a new ' +
      'entitlement record, in which only this node may be promoted. For pgcm remove: the name of the lost ' +
      'host that you want to remove from the cluster. Pass the name as a positional argument, for ' +
      'example: pgcm adopt pg01, or pgcm remove pg03.',
  }),
  lost: option({
    kind: list(text({ empty: 'refused' }, 'NAME'), { empty: 'allowed' }),
    default: [],
    commands: ['recover'],
    explain:
      'Confirms the recovery without a prompt. Name every host that does not answer, or give "none" if all ' +
      'answer. It counts only as a flag.',
  }),
  'cluster-tool': option({
    kind: choice('crm', 'pcs'),
    default: 'crm',
    commands: ['cluster-config'],
    explain:
      'The tool for which the configuration is printed: crm (crmsh) or pcs. Pass it as a positional ' +
      'argument: pgcm cluster-config pcs.',
  }),
  'cluster-members': option({
    kind: list(memberAddress(), { distinct: true, empty: 'allowed' }),
    default: [],
    commands: ['supervise', 'cluster-config'],
    explain:
      'All members, each as NAME=ADDRESS. NAME is the name of the node in Pacemaker. ADDRESS is the IP ' +
      'address on which PostgreSQL listens on that node.',
  }),
  'postgres-config-file': option({
    kind: path('allowed'),
    default: '',
    commands: [...native, 'cluster-config'],
    explain:
      'The path of postgresql.conf, if this file is outside of the data directory. If not set, PostgreSQL ' +
      'uses the postgresql.conf in the data directory. pg_basebackup and pg_rewind would overwrite a ' +
      'postgresql.conf in the data directory, so pgcm saves the file before it runs these tools, and ' +
      'restores it afterwards.',
  }),
  'postgres-log-file': option({
    kind: path('allowed'),
    default: '',
    commands: [...native, 'cluster-config'],
    explain:
      'The file for the output of PostgreSQL. If not set, pgcm uses ' + '/var/log/postgresql/postgresql.log.',
  }),
  'standby-user': option({
    kind: text({ empty: 'refused' }),
    default: 'replicator',
    commands: [...native, 'cluster-config'],
    explain:
      'The role with which standbys connect to the primary. pg_rewind uses the same role. ' +
      'docs/pacemaker.md lists the rights that the role needs.',
  }),
  'standby-conninfo': option({
    kind: text({ empty: 'allowed' }),
    default: '',
    commands: [...native, 'cluster-config'],
    explain:
      'More connection parameters for standbys, in the format of libpq. Example: sslmode=verify-full ' +
      'passfile=/var/lib/postgresql/.pgpass. Put the password in the passfile, not in this option.',
  }),
  'standby-password': passwordOf('standby-user', ['create']),
  'standby-password-file': passwordFile('standby-password', ['create']),
  'maintenance-mode': option({
    kind: choice('show', 'on', 'off'),
    default: 'show',
    commands: ['maintenance'],
    explain:
      'Turns maintenance mode on or off, or shows whether it is on. Pass the value as a positional ' +
      'argument: pgcm maintenance on.',
  }),
  'agent-etcd-user-file': option({
    kind: path('allowed'),
    default: '',
    commands: ['cluster-config'],
    obsolete: 'supervise logs in to etcd for the agent, with etcd-user',
    explain: 'Has no effect. pgcm supervise logs in to etcd as etcd-user, on behalf of the resource agent.',
  }),
  'agent-rebuild': option({
    kind: boolean(),
    default: false,
    commands: ['cluster-config'],
    explain:
      'Allows pgcm to rebuild a member that pg_rewind cannot repair. A rebuild replaces the data of the ' +
      'member with a copy from the primary. Without this option, such a member does not start. The log ' +
      'then shows a command that you can run to allow the rebuild.',
  }),
  'agent-start-timeout': option({
    kind: duration(),
    default: 120_000,
    commands: ['cluster-config'],
    explain:
      'How long Pacemaker waits for the start action of the resource agent. The agent has a separate, ' +
      'fixed limit: it waits at most 20 s for PostgreSQL to start. Then the action returns, even if the ' +
      'member is still copying data from the primary. Pacemaker does not promote a member while a start ' +
      'action is running. If there is no primary, a slow start therefore keeps clients waiting.',
  }),
  'no-fencing': option({
    kind: boolean(),
    default: false,
    commands: ['cluster-config'],
    explain:
      'Prints a configuration for a cluster without fencing. If a member fails to stop, Pacemaker does ' +
      'not fence the member, but blocks the resource until an administrator acts. You must also set ' +
      'stonith-enabled=false in Pacemaker, because pgcm does not change this property.',
  }),

  // The proxy
  'proxy-id': option({
    kind: text({ empty: 'allowed' }),
    default: '',
    commands: ['proxy'],
    explain:
      'The name of this proxy in etcd. The name must be unique and stay the same after a restart. Defaults ' +
      'to the host name.',
  }),
  'proxy-socket': option({
    kind: path('refused'),
    default: '/run/pgcm/proxy.sock',
    commands: daemons,
    explain:
      'The unix socket between supervise and proxy on a Postgres node. Only the proxy controls PgBouncer, ' +
      'so pgcm supervise uses this socket to ask the proxy to pause and resume clients.',
  }),
  'probe-user': option({
    kind: text({ empty: 'allowed' }),
    default: '',
    commands: ['proxy'],
    explain:
      'The user with which the proxy checks whether the primary accepts writes. If not set, the proxy only ' +
      'begins a login, and does not complete it. Then the proxy cannot tell whether the primary accepts ' +
      'writes. This matters if pgcm failover dies while clients are paused. With probe-user, the proxy can ' +
      'end the pause once the primary accepts writes. Without probe-user, clients wait until pause-expiry ' +
      'has elapsed.',
  }),
  'probe-database': option({
    kind: text({ empty: 'refused' }),
    default: 'postgres',
    commands: ['proxy'],
    explain: 'The database to which probe-user connects.',
  }),
  'probe-port': option({
    kind: port(),
    default: 5432,
    commands: ['proxy'],
    explain: 'The port at which the proxy checks the primary.',
  }),
  'probe-password': passwordOf('probe-user', ['proxy']),
  'probe-password-file': passwordFile('probe-password', ['proxy']),
  'probe-interval': option({
    kind: duration(),
    default: 1_000,
    commands: ['proxy'],
    explain:
      'How often the proxy checks whether clients can use the primary. With probe-user, the check is a ' +
      'query that writes nothing. Without probe-user, the proxy starts a login, but does not ' +
      'complete it. If the host of the primary stops answering, the next check fails, and the proxy makes ' +
      'clients wait (see hold-timeout). A primary that is only slow gets 10s for its answer. ' +
      'The proxy also checks immediately on a sign of trouble, for ' +
      'example if clients wait while PgBouncer has no server connection.',
  }),
  'probe-keep-connection': option({
    kind: boolean(),
    default: true,
    commands: ['proxy'],
    explain:
      'Keeps the connection of probe-user open between checks, so that the proxy notices immediately when ' +
      'the primary dies. The proxy then makes clients wait at once. A connected client still gets an error ' +
      'from the crash. But when it reconnects, it waits in PgBouncer instead of failing again. The open ' +
      'connection of each proxy counts towards max_connections on the primary.',
  }),
  'hold-timeout': option({
    kind: durationOr('auto'),
    default: 'auto',
    commands: ['proxy'],
    explain:
      'How long clients wait, instead of getting errors, when the primary is lost. The wait ends as soon ' +
      'as a new primary is published, or the old primary accepts writes again. After hold-timeout, the ' +
      'waiting clients get the error query_wait_timeout from PgBouncer. With 0, clients never wait. With "auto", the timeout is the time that ' +
      'the cluster manager needs to replace a lost primary. With Patroni, this time is 15s longer than the ' +
      'ttl setting of Patroni. If pgcm does not know how long the cluster manager needs, "auto" means 30s.',
  }),
  'destroy-sockets': option({
    kind: boolean(),
    default: true,
    commands: ['proxy'],
    explain:
      'Aborts statements that hang on a lost primary. The proxy does so if the host of the primary ' +
      'answers no TCP connection attempt, or after an unplanned change of primary. The proxy runs ss --kill, which closes all ' +
      'connections from this host to probe-port on the lost primary. This works only if the proxy has the ' +
      'capability CAP_NET_ADMIN, and PgBouncer connects to probe-port. Otherwise, statements can hang for ' +
      'many minutes, unless you set tcp_user_timeout in the PgBouncer template.',
  }),

  // Commands for administrators
  'failover-api-endpoints': option({
    kind: list(hostPort(), { distinct: true }),
    default: ['pg01:8080', 'pg02:8080', 'pg03:8080'],
    commands: ['supervise', 'failover', 'cleanup', ...looking],
    explain:
      'The addresses of the failover API on all hosts that run supervise. With Pacemaker, these hosts are ' +
      'the Postgres nodes. If a node is missing from this list, pgcm does not check that node. A ' +
      "switchover can then pause that node's PgBouncer only if pgcm proxy runs on the node. With " +
      'cluster-manager = "native", you need not set this option, because pgcm uses the list of members in ' +
      'etcd.',
  }),
  'health-check-timeout': option({
    kind: duration(),
    default: 2_000,
    commands: ['supervise', 'failover', ...looking],
    explain:
      'How long each node may take to answer the checks of pgcm failover, pgcm status or the web page. Clients are not ' +
      'paused during these checks.',
  }),
  'lock-timeout': option({
    kind: duration(),
    default: 5_000,
    commands: ['failover', 'cleanup'],
    explain:
      'How long to wait for the lock that prevents concurrent switchovers. This wait does not affect clients.',
  }),
  'quiet-timeout': option({
    kind: duration('allowed'),
    default: 30_000,
    commands: moving,
    explain:
      'How long to wait for a moment without long transactions before pausing the clients. This wait does not ' +
      'affect clients. pgcm failover gives up if a transaction has been open for longer than this time and ' +
      'pause-timeout. With 0, or with force, pgcm does not wait.',
  }),
  'pause-timeout': option({
    kind: duration(),
    default: 5_000,
    commands: ['failover'],
    explain:
      'How long PgBouncer may wait for open transactions to end. New statements wait meanwhile, so one ' +
      'long transaction can make all other clients wait this long. pgcm failover first tries shorter times, ' +
      'unless force is set. If an attempt of this length fails too, it gives up, and clients continue on the old primary.',
  }),
  'pause-expiry': option({
    kind: duration('allowed'),
    default: 25_000,
    commands: ['failover'],
    explain:
      'The longest time that a switchover can keep clients paused. After this time, the pause ends, even ' +
      'if the failover command has died. If the pause ends before there is a new primary, statements fail. ' +
      "Keep the value below the timeouts of your clients, and below PgBouncer's query_wait_timeout (120s). " +
      'Otherwise, clients can get errors before the pause ends. The value 0 removes the limit, and is ' +
      'accepted only together with allow-endless-pause.',
  }),
  'allow-endless-pause': option({
    kind: boolean(),
    default: false,
    commands: ['failover'],
    explain:
      'Allows pause-expiry = 0. If the failover command dies during such a pause, clients wait until ' +
      'somebody resumes every PgBouncer by hand. Exception: on a node without pgcm proxy, pgcm supervise ' +
      'resumes PgBouncer after an hour.',
  }),
  'promote-timeout': option({
    kind: duration(),
    default: 25_000,
    follows: 'pause-expiry',
    commands: ['failover'],
    explain:
      'How long the standby may take to become primary and accept writes. Clients wait meanwhile. After ' +
      'this time, pgcm cancels the move, and clients continue on whichever node accepts writes.',
  }),
  'checkpoint-timeout': option({
    kind: duration(),
    default: 60_000,
    commands: ['failover'],
    explain:
      'Before the pause, pgcm runs two checkpoints on the old primary to speed up its shutdown. This ' +
      'option limits the time for both checkpoints together. Clients are not paused during the ' +
      'checkpoints. If the checkpoints do not finish in time, the switchover continues anyway, but the ' +
      'pause may last longer.',
  }),
  'no-checkpoint': option({
    kind: boolean(),
    default: false,
    commands: ['failover'],
    explain:
      'Skips the two checkpoints before the pause. Then the old primary writes all dirty pages during its ' +
      'shutdown, while clients wait.',
  }),
  'catch-up-timeout': option({
    kind: duration(),
    default: 30_000,
    commands: ['failover'],
    explain:
      'Only in a native cluster: how long to wait until the target is synchronous and has replayed its WAL. ' +
      'Clients are not paused meanwhile. After this time, pgcm gives up, and the primary stays where it is.',
  }),
  'handover-timeout': option({
    kind: duration(),
    default: DEFAULT_HANDOVER_TIMEOUT,
    commands: ['failover'],
    explain:
      'Only in a native cluster: how long the clean shutdown of the old primary may take. Clients wait ' +
      'meanwhile. After this time, pgcm stops the old primary immediately. That loses no commit, but members ' +
      'may then need pg_rewind.',
  }),
  'rejoin-timeout': option({
    kind: duration(),
    default: 60_000,
    commands: ['failover'],
    explain:
      'How long the old primary may take to become a streaming standby. This does not delay clients, ' +
      'because they are already on the new primary. In a native cluster, pgcm then waits just as long until a ' +
      'standby may be promoted again.',
  }),
  'no-rejoin': option({
    kind: boolean(),
    default: false,
    commands: ['failover'],
    explain:
      'Skips restarting the old primary as a standby. If you use the stock Pacemaker agent ' +
      '(ocf:heartbeat:pgsql), the old primary then stays down until an administrator starts it.',
  }),
  to: option({
    kind: text({ empty: 'allowed' }, 'NODE|TIME|VERSION'),
    default: '',
    commands: ['failover', 'restore', 'upgrade', 'init', 'create'],
    explain:
      'upgrade: the major version of PostgreSQL. restore, init and create: where the restore ends. Give a time with its zone, a WAL position, point:NAME for a restore ' +
      'point, or latest. failover: the member to promote. Use the name that it has in the cluster manager. In a native cluster, it can be ' +
      'any healthy standby. Otherwise, it must have every acknowledged commit. Defaults to the synchronous standby.',
  }),
  'dry-run': option({
    kind: boolean(),
    default: false,
    commands: [
      'failover',
      'adopt',
      'init',
      'join',
      'leave',
      'update-setup',
      'certificates',
      'recover',
      'rejoin',
      'repair-etcd',
      ...requesting,
    ],
    explain:
      'Prints what the command would do, but changes nothing. pgcm failover, adopt and recover also run their ' +
      'checks, and exit with status 3 if they would refuse to proceed. pgcm failover also prints how long ' +
      'clients would wait.',
  }),
  force: option({
    kind: boolean(),
    default: false,
    commands: ['failover', 'renew', 'init', 'create', 'recover', ...requesting],
    explain:
      'failover: proceeds even if the checks find problems that could make clients wait or get errors. This option ' +
      'never overrides a problem that could cause data loss or split brain. renew: replaces the certificate ' +
      'now, but only if force is given as a flag. The other commands: accepts what the command has refused, if its ' +
      'message names this option.',
  }),
  at: option({
    kind: text({ empty: 'allowed' }, 'TIME'),
    default: '',
    commands: ['failover', 'restart', 'upgrade'],
    explain:
      'Only in a native cluster: runs the command later, even if the terminal is closed. Examples: 03:00, ' +
      '"2030-01-31 03:00", +30m. A time without a zone is the local time of this host.',
  }),
  pending: option({
    kind: boolean(),
    default: false,
    commands: ['restart'],
    explain:
      'Restarts only what needs it for a changed setting or an updated package: PostgreSQL, and then etcd, PgBouncer ' +
      'and pgcm on all hosts. The clients of a restarted PgBouncer must reconnect once.',
  }),
  restart: option({
    kind: boolean(),
    default: false,
    commands: ['config'],
    explain: 'Restarts the members that need it for a setting of this command, as pgcm restart does.',
  }),
  member: option({
    kind: text({ empty: 'allowed' }, 'MEMBER'),
    default: '',
    commands: ['config'],
    explain: 'Sets or unsets a value for this member only. Such a value overrides the one for all members.',
  }),
  'backup-every': option({
    kind: text({ empty: 'allowed' }, 'SPAN'),
    default: '',
    commands: ['backup'],
    explain: 'The time between two backups, such as 6h or 1d. At first it is 1d.',
  }),
  'backup-time': option({
    kind: text({ empty: 'allowed' }, 'TIME'),
    default: '',
    commands: ['backup'],
    explain: "The time of day of a backup, in this host's time zone. At first it is 02:00.",
  }),
  'full-every': option({
    kind: text({ empty: 'allowed' }, 'SPAN'),
    default: '',
    commands: ['backup'],
    explain: 'The time between two full backups. Those in between are differential. At first it is 7d.',
  }),
  'keep-backups': option({
    kind: text({ empty: 'allowed' }, 'DAYS'),
    default: '',
    commands: ['backup'],
    explain:
      'How far back you can restore: days, such as 30d, or a number of full backups. At first it is 14d.',
  }),
  'verify-every': option({
    kind: text({ empty: 'allowed' }, 'SPAN'),
    default: '',
    commands: ['backup'],
    explain: 'The time between two tests of a restore. 0 means never. At first it is 7d.',
  }),
  'verify-folder': option({
    kind: path('allowed'),
    default: '',
    commands: ['backup'],
    explain: 'Where a test of a restore puts the data. At first it is beside the data directory.',
  }),
  'pgbackrest-option': option({
    kind: list(text({ empty: 'refused' }, 'OPTION'), { empty: 'allowed' }),
    default: [],
    commands: ['backup'],
    explain: 'Sets an option of pgBackRest on all members, such as process-max=8. NAME= removes it.',
  }),
  encrypt: option({
    kind: boolean(),
    default: false,
    commands: ['backup'],
    explain:
      'Encrypts a new repository, with a passphrase that pgcm chooses. It is in the output of pgcm backup kit.',
  }),
  'passphrase-file': option({
    kind: path('allowed'),
    default: '',
    commands: ['backup'],
    explain: 'Encrypts the repository with the passphrase in this file.',
  }),
  's3-endpoint': option({
    kind: text({ empty: 'allowed' }, 'HOST:PORT'),
    default: '',
    commands: ['backup'],
    explain: "The address of S3-compatible storage. Without it, pgcm uses Amazon's.",
  }),
  's3-region': option({
    kind: text({ empty: 'refused' }, 'REGION'),
    default: 'us-east-1',
    commands: ['backup'],
    explain: 'The region of the bucket.',
  }),
  's3-credentials-file': option({
    kind: path('allowed'),
    default: '',
    commands: ['backup'],
    explain:
      'A file with aws_access_key_id and aws_secret_access_key. Without it, pgcm reads the variables with these names in upper case.',
  }),
  's3-ca-file': option({
    kind: path('allowed'),
    default: '',
    commands: ['backup'],
    explain: 'The certificate of the CA, if the storage has a private one.',
  }),
  full: option({
    kind: boolean(),
    default: false,
    commands: ['backup'],
    explain: 'Lets pgcm backup now make a full backup.',
  }),
  into: option({
    kind: path('allowed'),
    default: '',
    commands: ['restore'],
    explain: 'Starts a separate server in this new or empty folder, and leaves the cluster alone.',
  }),
  'max-pause': option({
    kind: duration(),
    default: 25_000,
    commands: ['upgrade'],
    explain:
      'The longest time for which clients may wait. pgcm refuses an upgrade that would take longer, and undoes one that is ' +
      'about to. Keep the value below the timeouts of your clients.',
  }),
  finish: option({
    kind: boolean(),
    default: false,
    commands: ['upgrade'],
    explain: 'Upgrades the reserve, and deletes the old data. Afterwards, --back is not possible.',
  }),
  back: option({
    kind: boolean(),
    default: false,
    commands: ['upgrade'],
    explain: 'Returns to the old version on the reserve. All commits since the upgrade are lost.',
  }),
  'for-upgrade': option({
    kind: text({ empty: 'allowed' }, 'ID'),
    default: '',
    commands: ['failover'],
    explain: 'Only for pgcm supervise: pauses the clients for this upgrade, instead of moving the primary.',
  }),
  undo: option({
    kind: boolean(),
    default: false,
    commands: ['restore'],
    explain: 'Returns to the data that the cluster had before the last restore.',
  }),
  discard: option({
    kind: boolean(),
    default: false,
    commands: ['restore'],
    explain: 'Deletes the data that was kept at each restore.',
  }),
  yes: option({
    kind: boolean(),
    default: false,
    commands: ['restore', 'upgrade', 'rejoin'],
    explain: 'Does not ask for confirmation. It counts only as a flag.',
  }),
  'from-backup': option({
    kind: path('allowed'),
    default: '',
    commands: ['init', 'create', 'restore'],
    explain: 'A file with the output of pgcm backup kit. The data comes from the repository that it names.',
  }),
  'use-backup': option({
    kind: boolean(),
    default: false,
    commands: ['rebuild'],
    explain: 'Takes the data from the newest backup, so that the primary has no extra load.',
  }),
  'terminate-blockers': option({
    kind: duration('allowed'),
    default: 0,
    commands: moving,
    explain:
      'Terminates every transaction on the primary that has been open for longer than this time. Such ' +
      'transactions delay a switchover, because PgBouncer can pause only after they have ended. pgcm logs ' +
      'each terminated transaction, and the affected client gets an error. With 0, pgcm terminates no ' +
      'transaction.',
  }),
  'max-lag': option({
    kind: size(),
    default: 16 * 1_024 ** 2,
    commands: ['failover'],
    explain:
      'The maximum flush lag of the standby that is to be promoted. With a larger lag, pgcm refuses the ' +
      'switchover, because clients would have to wait for the standby to catch up.',
  }),
  json: option({
    kind: boolean(),
    default: false,
    commands: ['failover', 'status', 'history', ...operating],
    explain: 'Prints a JSON document on stdout instead of text. docs/records.md describes this document.',
  }),
  verbose: option({
    kind: boolean(),
    default: false,
    commands: ['status'],
    explain: 'Also shows timelines, every proxy, the lock, the certificates and the latest events.',
  }),
  watch: option({
    kind: boolean(),
    default: false,
    commands: ['status'],
    explain: 'Shows the status live, with the latest events, until you press q. Needs a terminal.',
  }),
  'watch-interval': option({
    kind: duration(),
    default: 1_000,
    commands: ['status'],
    explain:
      'With --watch: the pause between two looks at the cluster. Each look asks etcd and every node. ' +
      'Clients do not notice this.',
  }),
  all: option({
    kind: boolean(),
    default: false,
    commands: ['status'],
    explain: 'Lists all clusters that share this etcd, with what etcd knows about each.',
  }),
  'report-file': option({
    kind: path('allowed'),
    default: '',
    commands: ['report'],
    explain:
      'The archive to write. It must not exist yet. Pass it as a positional argument: pgcm report PATH. If not ' +
      'set, pgcm writes pgcm-report-HOST-TIME.tar.gz into the current folder.',
  }),
  'forget-proxy': option({
    kind: text({ empty: 'allowed' }, 'ID'),
    default: '',
    commands: ['cleanup'],
    explain:
      'The id of a proxy that was removed for good. pgcm forgets this proxy, so pgcm failover stops ' +
      'reporting it. Stop the proxy first, because pgcm cannot forget a proxy that is still registered in ' +
      'etcd.',
  }),
  role: option({
    kind: choice('primary', 'replica'),
    default: 'primary',
    commands: ['show-uri'],
    explain:
      'Whether the URI connects to the primary or to a standby (replica). If no standby answers, ' +
      'connections with a replica URI fail by default. With replica-fallback = "primary", these ' +
      'connections go to the primary instead. The URI lists all members, and its parameter ' +
      'target_session_attrs tells libpq whether to choose the primary or a standby.',
  }),
  endpoint: option({
    kind: choice('direct', 'pooled', 'session', 'read-only'),
    default: 'direct',
    commands: ['show-uri'],
    explain:
      'Where the URI leads. "direct" is PostgreSQL itself, without PgBouncer. The other values are the three ' +
      'ways to connect through PgBouncer: see docs/connect.md.',
  }),
  'uri-host': option({
    kind: hostText('refused'),
    default: 'localhost',
    commands: ['show-uri'],
    explain: 'The host in a URI that leads to PgBouncer, for example the virtual address of the cluster.',
  }),
  'uri-user': option({
    kind: text({ empty: 'allowed' }),
    default: '',
    commands: ['show-uri'],
    explain: 'The user in the URI. If not set, the client uses its own default.',
  }),
  'uri-dbname': option({
    kind: text({ empty: 'allowed' }),
    default: '',
    commands: ['show-uri'],
    explain: 'The database in the URI. If not set, the client uses its own default.',
  }),
  'uri-port': option({
    kind: port(),
    default: 5432,
    commands: ['show-uri'],
    explain: 'The port of PostgreSQL on all members. The URI contains this port.',
  }),
  'resume-timeout': option({
    kind: duration(),
    default: 5_000,
    commands: ['failover', 'cleanup'],
    explain:
      'How long each PgBouncer may take to switch to the new primary and let its clients continue. If a ' +
      'PgBouncer takes longer, its clients wait until pause-expiry has elapsed.',
  }),
  'pacemaker-timeout': option({
    kind: duration(),
    default: 20_000,
    commands: ['failover', 'cleanup'],
    explain:
      'How long the cluster manager may take to accept a command. The time to carry out the command does ' +
      'not count. Despite its name, this option applies to every cluster manager. During a switchover, ' +
      'clients stay paused while pgcm waits for the answer.',
  }),

  // This must be the last option, because show-config prints the options in this order, as TOML. In TOML, any option
  // after an [[output]] header would become part of that [[output]] block.
  output: option({
    kind: outputBlocks(),
    default: [],
    commands: ['proxy'],
    onlyInFile: true,
    explain:
      'Configuration files of other programs that also need the address of the primary, for example ' +
      'HAProxy. pgcm generates one file from a template for each [[output]] block in the TOML file. A ' +
      'block can also name commands that check the file and reload the program. See docs/outputs.md for ' +
      'details.',
  }),
} as const;

export type OptionName = keyof typeof options;

type ValueOf<O> = O extends Option<infer T> ? T : never;
type CommandsOf<O> = O extends { readonly commands: readonly (infer C)[] } ? C : never;

/** The values of all options. Durations are in milliseconds. An empty string means "not set". */
export type Config = { readonly [K in OptionName]: ValueOf<(typeof options)[K]> };

/** The options that the command `C` may read: those whose `commands` field contains `C`. */
export type ConfigOf<C extends CommandName> = Pick<
  Config,
  { [K in OptionName]: C extends CommandsOf<(typeof options)[K]> ? K : never }[OptionName]
>;

export const optionNames = Object.keys(options) as readonly OptionName[];

/** The options that have a flag and an environment variable. */
export const flagNames = optionNames.filter((name) => declaration(name).onlyInFile !== true);

/** Returns the declaration of an option, with the general type `Option<unknown>`. */
export function declaration(name: OptionName): Option<unknown> {
  return options[name];
}

export function isOptionName(name: string): name is OptionName {
  return Object.hasOwn(options, name);
}

/** Returns the environment variable of an option, for example `PGCM_PAUSE_TIMEOUT` for `pause-timeout`. */
export function variableName(name: OptionName): string {
  return `PGCM_${name.toUpperCase().replaceAll('-', '_')}`;
}
