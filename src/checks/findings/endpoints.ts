import { SESSION_MARK, type SessionFeature, type SessionUse } from '../../domain/routing/session-use.js';
import type { ProxyState } from '../../domain/cluster/switchover.js';
import { isSameName } from '../absence.js';
import { checkupOf, primaryNode, valueOf, type Facts } from '../observe.js';
import { finding, notice, type Finding } from '../../domain/checks/finding.js';

/** Notices about the three ways to connect. None of them stands in the way of a switchover. */

const proxiesOf = (facts: Facts): readonly ProxyState[] => valueOf(facts.proxies)?.proxies ?? [];

/** The process ids of the backends on the primary that serve the session endpoints. */
export function sessionPids(proxies: readonly ProxyState[]): ReadonlySet<number> {
  return new Set(proxies.flatMap(({ backends }) => backends?.sessions ?? []));
}

export function countSessions(count: number): string {
  return count === 1 ? '1 session' : `${count} sessions`;
}

export function closedSessionFindings(facts: Facts): readonly Finding[] {
  const proxies = proxiesOf(facts).filter(({ backends }) => (backends?.sessions.length ?? 0) > 0);
  if (proxies.length === 0) return [];
  const text =
    `a switchover closes ${countSessions(sessionPids(proxies).size)} of the session endpoint ` +
    `(on ${some(proxies.map(({ id }) => id))}); each client must reconnect once`;
  return [notice('sessions', '', text, '')];
}

export function brokenEndpointFindings(facts: Facts): readonly Finding[] {
  return proxiesOf(facts).flatMap(({ id, host, endpoints = [] }) =>
    endpoints
      .filter(({ error }) => error !== '')
      .map(({ name, error }) =>
        finding(
          'endpoint-broken',
          `proxy ${id}`,
          `the ${name} endpoint does not work: ${error}`,
          `run on ${host}: systemctl status pgcm-pgbouncer@${name}`,
        ),
      ),
  );
}

export function fullEndpointFindings(facts: Facts): readonly Finding[] {
  return proxiesOf(facts).flatMap(({ id, host, endpoints = [] }) =>
    endpoints.flatMap(({ name, fullAt }) => {
      if (fullAt === undefined) return [];
      const text = `the ${name} endpoint has reached its limit of ${fullAt} clients, and refuses new ones`;
      const wayOut = `close some, or raise max_client_conn in ${name}.local.ini beside pgbouncer.ini on ${host}`;
      return [notice('endpoint-full', `proxy ${id}`, text, wayOut)];
    }),
  );
}

export function publicEndpointFindings(facts: Facts): readonly Finding[] {
  const open = proxiesOf(facts).flatMap(({ id, publicAddresses = [] }) =>
    publicAddresses.map((one) => `${one} on ${id}`),
  );
  if (open.length === 0) return [];
  const wayOut = 'unless a firewall protects its ports, run there: pgcm listen PRIVATE_ADDRESS';
  return [notice('public-endpoint', '', `PgBouncer listens on a public address: ${some(open)}`, wayOut)];
}

export function absentAddressFindings(facts: Facts): readonly Finding[] {
  const absent = proxiesOf(facts).flatMap(({ id, listen = [] }) =>
    listen.filter(({ isAbsent }) => isAbsent).map(({ address }) => `${address} on ${id}`),
  );
  if (absent.length === 0) return [];
  const text = `PgBouncer listens on an address that its host lacks: ${some(absent)}`;
  return [notice('absent-address', '', text, 'unless it appears later, run there: pgcm listen ADDRESS')];
}

/** A host that replaces another does not inherit its `--listen`. */
export function healthCheckFindings(facts: Facts): readonly Finding[] {
  const seen = new Set(
    valueOf(facts.seen)?.flatMap(({ id, member }) =>
      facts.nodes.some(({ name }) => name === member) ? id : [],
    ),
  );
  const members = proxiesOf(facts).filter(
    ({ id, host }) => seen.has(id) || facts.nodes.some(({ name }) => isSameName(host, name)),
  );
  const open = members.filter(({ listen = [] }) =>
    listen.some(({ address }) => !['localhost', '127.0.0.1'].includes(address)),
  );
  const unset = members.filter(({ listen }) => listen === undefined);
  if (open.length === 0 || unset.length === 0) return [];
  const text = `a load balancer finds health checks on ${some(open.map(({ id }) => id))}, but not on ${some(unset.map(({ id }) => id))}`;
  return [notice('no-health-checks', '', text, "run there: pgcm listen ADDRESS, or pgcm listen '*'")];
}

export function oldBouncerFindings(facts: Facts): readonly Finding[] {
  const old = proxiesOf(facts).filter(({ preparesStatements }) => preparesStatements === false);
  if (old.length === 0) return [];
  const text =
    `PgBouncer on ${some(old.map(({ id }) => id))} cannot pool prepared statements, so drivers such as JDBC, psycopg 3, ` +
    'asyncpg, pgx, postgres.js and ActiveRecord do not work on its pooled and read-only ports';
  const wayOut =
    'install PgBouncer 1.24 or later as docs/connect.md describes; with 1.21 to 1.23, set max_prepared_statements = 200 in the template';
  return [notice('prepared-statements', '', text, wayOut)];
}

export function packetRuleFindings(facts: Facts): readonly Finding[] {
  const failing = proxiesOf(facts).filter(({ packetRuleError }) => packetRuleError !== undefined);
  const error = failing[0]?.packetRuleError;
  if (error === undefined) return [];
  const text =
    `the proxy on ${some(failing.map(({ id }) => id))} cannot delay packets, so PgBouncer can refuse statements ` +
    `right after a failover: ${error}`;
  const wayOut = 'install nftables and give pgcm-proxy CAP_NET_ADMIN, or set delay-packets = false';
  return [notice('no-packet-rule', '', text, wayOut)];
}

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

/** Pooled clients that do something that needs a session. */
export function needsSessionFindings(facts: Facts): readonly Finding[] {
  return [...presentUses(facts), ...recentTools(facts)];
}

const USE_SESSIONS = 'connect this client to the session endpoint, port 6433';

function recentTools(facts: Facts): readonly Finding[] {
  const texts = proxiesOf(facts).flatMap(({ id, pooledTools = [] }) =>
    pooledTools.map(({ user, database, application }) => {
      const who = `(role ${user}, database ${database})`;
      return application === SESSION_MARK
        ? `a pooled client on ${id} ${who} has used LISTEN or a session's advisory lock in the last hour. Both end with the transaction, so it misses notifications, or others can take its lock`
        : `${application} ${who} has used the pooled endpoint of ${id} in the last hour. Its settings do not last there, so a dump may be incomplete or impossible to restore`;
    }),
  );
  return texts.slice(0, MOST_NAMED).map((text) => notice('needs-session', '', text, USE_SESSIONS));
}

function presentUses(facts: Facts): readonly Finding[] {
  const primary = primaryNode(facts);
  const uses = (primary && checkupOf(primary))?.server?.sessionUses ?? [];
  const pooled = new Set(proxiesOf(facts).flatMap(({ backends }) => backends?.pooled ?? []));
  const found = uses.filter(({ pid }) => pooled.has(pid)).map((use) => [describeUse(use), use] as const);
  return [...new Map(found)].slice(0, MOST_NAMED).map(([text, { feature, pid }]) => {
    const unlock =
      feature === 'advisory-lock' ? `; to free the lock, run: SELECT pg_terminate_backend(${pid})` : '';
    return notice('needs-session', '', text, `${USE_SESSIONS}${unlock}`);
  });
}

function describeUse({ user, database, application, feature }: SessionUse): string {
  // A lock stays on its connection, which another application of the same role may have used since.
  const name = feature === 'advisory-lock' ? `last application ${application}` : `application ${application}`;
  const who = [`role ${user}`, `database ${database}`, application === '' ? 'no application name' : name];
  return `a pooled client (${who.join(', ')}) ${harms[feature]}`;
}

const MOST_NAMED = 10;

function some(names: readonly string[]): string {
  const more = names.length > MOST_NAMED ? ` and ${names.length - MOST_NAMED} more` : '';
  return names.slice(0, MOST_NAMED).join(', ') + more;
}
