import type { KeptState, PooledTool, SessionFeature, SessionUse } from '../../routing/session-use.js';
import { findings } from '../catalogue.js';
import type { ForeignText } from '../problem.js';
import { some, type Names } from './phrases.js';

export const countSessions = (count: number): string => (count === 1 ? '1 session' : `${count} sessions`);

type Listening = { listening: readonly { proxy: string; address: string }[] };
/** The command that gives a client sessions, where the spec decides that. */
type Cure = { command?: string };

const places = ({ listening }: Listening): string =>
  some(listening.map(({ proxy, address }) => `${address} on ${proxy}`));

const harms: Readonly<Record<SessionFeature, string>> = {
  dump: 'dumps or restores a database. Its settings do not last, so a dump may be incomplete or impossible to restore',
  'advisory-lock': 'has left an advisory lock on a shared connection. Other clients can take the same lock',
  listen: 'has run LISTEN. It will miss notifications',
  setting: 'has changed a setting with SET. This affects other clients, and does not last',
  prepare: 'uses the statement PREPARE. Other clients can run or replace what it has prepared',
  cursor: 'uses a cursor outside a transaction. It can lose the cursor at any time',
  'temporary-table': 'keeps a temporary table beyond a transaction. Other clients can see the table',
  other: 'does something that needs a session',
};

const whyShutOut = {
  'console-user': "its password would open PgBouncer's console (admin_users)",
  'own-prefix': 'names that begin with pgcm are reserved',
  'too-long': 'its name or its password hash is too long for PgBouncer',
  'console-database': "that name leads to PgBouncer's console",
  other: 'the proxy has left it out',
};

/** What a client has lost to the reset. */
const losses: Readonly<Partial<Record<SessionFeature, string>> & { other: string }> = {
  setting:
    'has recently used SET for its role, search path, isolation level or statement timeout. That ends with the transaction, so its next statements run with the defaults',
  listen: 'has recently used LISTEN. That ends with the transaction, so it misses notifications',
  'advisory-lock':
    "has recently taken a session's advisory lock. That ends with the transaction, so others can take the lock",
  other: 'has recently kept state in its connection. That ends with the transaction',
};

const toSessions = ({ command }: Cure): string =>
  command === undefined ? 'connect this client to the session endpoint, port 6433' : `run: ${command}`;

/** The three ways to connect. */
// prettier-ignore
export const ofEndpoints = findings({
  sessions: { 'switchover-closes-sessions': (v: { sessions: number; proxies: Names }) => [`a switchover closes ${countSessions(v.sessions)} of the session endpoint (on ${some(v.proxies)}); each client must reconnect once`] },
  'endpoint-broken': { 'endpoint-fails': (v: { endpoint: string; host: string; error: ForeignText }) => [`the ${v.endpoint} endpoint does not work: ${v.error.text}`,
    `run on ${v.host}: systemctl status pgcm-pgbouncer@${v.endpoint}`] },
  'endpoint-full': { 'endpoint-at-limit': (v: { endpoint: string; host: string; limit: number; command?: string }) => [`the ${v.endpoint} endpoint has reached its limit of ${v.limit} clients, and refuses new ones`,
    `close some, ${v.endpoint === 'session' ? '' : 'or choose transaction pooling for a database with many idle clients, as docs/connect.md describes, '}or ${v.command !== undefined ? `run: ${v.command}` : v.endpoint === 'pooled' ? 'raise host-sessions with pgcm config set' : `raise max_client_conn in ${v.endpoint}.local.ini beside pgbouncer.ini on ${v.host}`}`] },
  'public-endpoint': { 'listens-publicly': (v: Listening) => [`PgBouncer listens on a public address: ${places(v)}`,
    'unless a firewall protects its ports, run there: pgcm listen PRIVATE_ADDRESS'] },
  'absent-address': { 'listens-on-absent-address': (v: Listening) => [`PgBouncer listens on an address that its host lacks: ${places(v)}`,
    'unless it appears later, run there: pgcm listen ADDRESS'] },
  'no-health-checks': { 'health-checks-missing': (v: { open: Names; unset: Names }) => [`a load balancer finds health checks on ${some(v.open)}, but not on ${some(v.unset)}`,
    "run there: pgcm listen ADDRESS, or pgcm listen '*'"] },
  'prepared-statements': { 'cannot-pool-prepared': (v: { proxies: Names }) => [`PgBouncer on ${some(v.proxies)} cannot pool prepared statements, so drivers such as JDBC, psycopg 3, asyncpg, pgx, postgres.js and ActiveRecord do not work on its pooled and read-only ports`,
    'install PgBouncer 1.24 or later as docs/connect.md describes; with 1.21 to 1.23, set max_prepared_statements = 200 in the template'] },
  'no-packet-rule': { 'cannot-delay-packets': (v: { proxies: Names; error: ForeignText }) => [`the proxy on ${some(v.proxies)} cannot delay packets, so PgBouncer can refuse statements right after a failover: ${v.error.text}`,
    'install nftables and give pgcm-proxy CAP_NET_ADMIN, or set delay-packets = false'] },
  'reserved-name': {
    'name-shut-out': ({ name, why }: { name: string; why: keyof typeof whyShutOut }) => {
      const quoted = `"${name.replaceAll('"', '""')}"`;
      const kind = why === 'console-database' ? 'database' : 'role';
      return [
        `the ${kind} ${quoted} cannot be used through PgBouncer, because ${whyShutOut[why]}`,
        // Renaming a role keeps its SCRAM password.
        `if clients need it, ${why === 'too-long' ? 'set its password again, or ' : ''}run: ALTER ${kind.toUpperCase()} ${quoted} RENAME TO NEW_NAME`,
      ];
    },
  },
  'needs-session': {
    'pooled-session-state': (v: Omit<KeptState, 'age'> & Cure) => [`a pooled client (role ${v.user}, database ${v.database}) ${losses[v.feature] ?? losses.other}`, toSessions(v)],
    'lock-may-be-pooled': (v: Pick<KeptState, 'user' | 'database'> & Cure) => [`the role ${v.user} has recently taken a session's advisory lock in ${v.database}. It has both sessions and pooled clients there, and a pooled one loses the lock with its transaction`, `unless only sessions take such locks, ${toSessions(v)}`],
    'pooled-tool': (v: PooledTool & Cure, proxy) => [`${v.application} (role ${v.user}, database ${v.database}) has used a pool of ${proxy} in the last hour. Its settings do not last there, so a dump may be incomplete or impossible to restore`, toSessions(v)],
    'pooled-session-feature': ({ user, database, application, feature, pid, ...cure }: SessionUse & Cure) => {
      const isLock = feature === 'advisory-lock';
      // A lock stays on its connection, which another application of the same role may have used since.
      const name = application && `${isLock ? 'last ' : ''}application ${application}`;
      return [
        `a pooled client (role ${user}, database ${database}, ${name || 'no application name'}) ${harms[feature]}`,
        toSessions(cure) + (isLock ? `; to free the lock, run: SELECT pg_terminate_backend(${pid})` : ''),
      ];
    },
  },
});
