import { USUAL_SILENCE } from '../../domain/cluster/host-probe.js';
import { managerNames } from '../../managers/registry.js';
import { choice, duration, list, path, text } from '../kinds.js';
import { withCanonicalHost, patroniUrl } from '../network-kinds.js';
import { native, operating, looking } from './commands.js';
import { option, pemFile, passwordOf, passwordFile } from './declare.js';

/** Who decides which member is the primary. */
export const managerOptions = {
  'cluster-manager': option({
    kind: choice(...managerNames),
    default: 'pacemaker',
    commands: [
      'supervise',
      'adopt',
      'recover',
      'failover',
      'cleanup',
      ...looking,
      ...operating,
      'hand-over',
      'clients',
      'logs',
      'psql',
    ],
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
      'The directory of the socket must be accessible only to root and to the system user that runs ' +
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
      'notify',
      'psql',
    ],
    explain:
      'Only if pgcm runs PostgreSQL: the name of this member. This includes clusters that use Pacemaker ' +
      "with pgcm's own agent. In such a cluster, the name must match the node name in Pacemaker. Defaults " +
      'to the host name.',
  }),
  'member-address': option({
    kind: withCanonicalHost(text({ empty: 'allowed' }, 'ADDRESS')),
    default: '',
    commands: [...native, 'init', 'join', 'token', 'renew', 'upkeep', 'vip', 'repair-etcd'],
    explain:
      'Only with cluster-manager = "native": the IP address at which clients and other members reach this ' +
      'host. Needed if this host has several addresses. pgcm init and pgcm join also take a DNS name. ' +
      "They resolve it once, and put it into the host's certificate.",
  }),
  'silence-timeout': option({
    kind: duration(),
    default: USUAL_SILENCE,
    adaptsUnlessSet: true,
    commands: ['supervise'],
    explain:
      'Only with cluster-manager = "native": how long pgcm waits for the host of the primary to answer a ' +
      'TCP connection attempt. After this time, the host counts as lost, and pgcm promotes a standby. ' +
      'Until then, clients wait. A false alarm loses no commit, but aborts the running transactions. ' +
      'Unless this option is set, the default holds only on physical machines: a virtual one gets 5s, or 10s in ' +
      'Azure, and the longest value of any member counts. Proxies use the value of the primary. To override this ' +
      'option on all hosts, run: pgcm config set silence-timeout=DURATION.',
  }),
  'hang-timeout': option({
    kind: duration(),
    default: 10_000,
    commands: ['supervise'],
    explain:
      'Only with cluster-manager = "native": how long a test write or a new login on the primary may hang. After ' +
      'this time, the primary counts as lost, even if open connections still work. Until then, clients wait. ' +
      'A wait for a lock or for a processor is no hang. A smart shutdown of the primary may wait as long for its sessions.',
  }),
  'isolation-timeout': option({
    kind: duration(),
    default: 10_000,
    commands: ['supervise'],
    explain:
      'Only with cluster-manager = "native": how long a primary keeps running when etcd does not answer. ' +
      'Without etcd, pgcm cannot tell whether a standby has been promoted. If one has, clients of the old ' +
      'primary read stale data. So after this time, pgcm stops the primary, unless every promotable ' +
      'standby still streams from it. If silence-timeout is raised, this time grows by as much.',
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
} as const;
