import type { FullPool, PoolObstacle } from '../../routing/pool-state.js';
import { findings, problems } from '../catalogue.js';
import type { ForeignText } from '../problem.js';
import { some, type Names } from './phrases.js';

const obstacles: Readonly<Record<PoolObstacle, readonly [string, string]>> = {
  old: ['pgcm proxy is too old', 'upgrade pgcm there, and run: systemctl restart pgcm-proxy'],
  spec: [
    'pgcm proxy may not read the spec in etcd',
    'let its role read /pgcm/cluster/spec, and restart it; or edit the templates instead',
  ],
  'role-sizes': [
    "PgBouncer is older than 1.24, and can neither size a role's pool, nor pool one database beside sessions",
    'upgrade it, or set the size for the database, or the mode for all',
  ],
  'no-modes': [
    "PgBouncer's template decides the mode, because the host was set up by hand, or its pgcm is too old",
    'upgrade pgcm there, or connect these clients to port 6433',
  ],
  'pools-all': [
    'all databases are pooled, and a switchover could not pause the others beside one with sessions',
    'set pool-mode=session, with database.NAME.pool-mode=transaction for those that stay pooled; or connect to port 6433',
  ],
  'role-pools': [
    "clients get sessions, so a role's pool settings have no effect",
    'set them for a database with pool-mode=transaction instead, or unset them',
  ],
  tls: [
    "PgBouncer's template names no certificate for clients",
    'add client_tls_cert_file and client_tls_key_file there, and run: systemctl restart pgcm-proxy',
  ],
};

export const describeObstacle = (obstacle: PoolObstacle): string => obstacles[obstacle][0];

type Hindered = { obstacle: PoolObstacle; hosts: Names };
type HostsByValue = readonly (readonly [value: string | undefined, hosts: Names])[];

const spread = (groups: HostsByValue): string =>
  groups.map(([value = 'the default', hosts]) => `${value} on ${some(hosts, 5)}`).join('; ');

/** The settings of PgBouncer on each host, and what limits its throughput. */
// prettier-ignore
export const ofPoolSettings = findings({
  'pool-full': { 'pool-stays-full': (v: FullPool & { command: string | undefined }) => [`${v.clientsWaiting} client(s) keep waiting for the full pool of the role ${v.user} in the database ${v.database} (${v.endpoint} endpoint, ${v.servers} connections), although PostgreSQL has free connections`,
    `unless the processors or disks of PostgreSQL are the limit, ${v.command === undefined ? "raise the pool's size and the limits in PgBouncer's template" : `run: ${v.command}`}`] },
  'bouncer-saturated': { 'bouncer-uses-processor': (v: { endpoint: string }) => [`PgBouncer of the ${v.endpoint} endpoint uses a whole processor, and cannot use a second one`,
    'spread its clients over more hosts, and let them keep their connections'] },
  'template-differs': {
    'template-setting-differs': (v: { name: string; groups: HostsByValue; option: string | undefined }) => [`${v.name} differs between the hosts' templates for PgBouncer: ${spread(v.groups)}`,
      v.option === undefined ? 'unless this is intended, give all templates one value, and run there: systemctl restart pgcm-proxy' : `to give all hosts one value, run: pgcm config set ${v.option}=VALUE`],
    'template-section-differs': (v: { name: string; groups: HostsByValue }) => [`the section ${v.name} of PgBouncer's template differs: ${v.groups.map(([, hosts]) => some(hosts, 5)).join(' against ')}`,
      'unless this is intended, make the templates alike, and run there: systemctl restart pgcm-proxy'],
  },
  'pools-not-applied': {
    'pools-hindered': (v: Hindered) => [`the pool settings of pgcm config are not in effect on ${some(v.hosts)}: ${obstacles[v.obstacle][0]}`, obstacles[v.obstacle][1]],
    'pools-not-loaded': (v: { host: string; error: ForeignText }) => [`the pool settings of pgcm config are not in effect: ${v.error.text}`,
      `run on ${v.host}: journalctl --unit pgcm-proxy --unit 'p*bouncer*'`],
  },
});

/** Why `pgcm config` refuses a change of the pools. */
// prettier-ignore
export const poolRefusal = problems({
  'pool-change-hindered': (v: Hindered) => [`on ${some(v.hosts)}, ${obstacles[v.obstacle][0]}`, obstacles[v.obstacle][1]],
  'pool-change-lacks-name': (v: { kind: 'database' | 'role'; name: string; closest: Names }) => [`PostgreSQL has no ${v.kind} ${v.name}${v.closest.length > 0 ? `. The closest names: ${v.closest.join(', ')}` : ''}`,
    "correct the name. If you create it later, or only PgBouncer's template has it, add --force"],
  'pool-change-too-large': (v: Record<'hosts' | 'perHost' | 'sessions' | 'needed' | 'total' | 'reserved' | 'advised', number>) => [`${v.hosts} hosts with up to ${v.perHost} pooled connections each, ${v.sessions} sessions and pgcm could need ${v.needed} connections, but max_connections = ${v.total} admits ${v.total - v.reserved}`,
    `choose smaller values, or first run: pgcm config set max_connections=${v.advised} --restart. If some hosts never have clients, pgcm config set takes --force`],
  'pool-change-drops-state': (v: { roles: Names }) => [`these roles keep settings, locks or other state in their sessions, and would silently lose that: ${some(v.roles, 5)}`,
    'connect such clients to port 6433 first, or add --force'],
  'pool-change-unchecked': (v: { error: ForeignText }) => [`pgcm cannot check the change, because ${v.error.text}`, 'see pgcm status, or add --force'],
  'pool-change-locks-out': (v: { clients: Names; count: number }) => [`${v.count} client(s) are connected without TLS, and could not connect again: ${some(v.clients, 5)}`,
    'give them sslmode=require first, or add --force'],
});
