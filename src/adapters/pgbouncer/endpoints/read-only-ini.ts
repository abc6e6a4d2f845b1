import { LOGIN_RETRY_WHILE_PAUSED } from '../../../domain/routing/bouncer.js';
import { sessionReset } from '../../../domain/routing/session-reset.js';
import { settingsOf, withEntries, type Parameter, type BouncerSettings } from './derive.js';
import type { Derivation, Derived } from './endpoint-ini.js';
import { PRIMARY_ONLY } from './primary-only.js';
import { oneOf } from './read-only-hosts.js';

/** A standby can be promoted while readers are connected, and the primary can be their fallback. */
const READ_ONLY = 'SET default_transaction_read_only = on';

/**
 * PgBouncer has no way to refuse a database with a message, and keeps the databases that it has created from `*`. So
 * while no standby is healthy, it asks the primary for a database with this name, and passes the error on.
 */
export const NO_STANDBY = "'pgcm: no standby is healthy, see pgcm status'";

/** In seconds. PgBouncer 1.18 does not pass that error to a client that is already connected. */
const WAIT_WITHOUT_STANDBY = 2;

/**
 * In the read-only endpoint, every database that points to the primary points to the healthy standbys instead.
 * @param clusterCa the path of the CA certificate that `pgcm init` creates
 */
export function readOnlyIni({ ini, view, local = {}, hasLane }: Derivation, clusterCa: string): Derived {
  const settings: BouncerSettings = { ...settingsOf(ini), ...local };
  // verify-full does not work with a list of hosts. The cluster's own CA issues server certificates only to database
  // hosts, so its signature is proof enough. Any other CA may have signed for other servers, too.
  const isCaEnough = settings['server_tls_ca_file'] === clusterCa && !('server_tls_sslmode' in local);
  const verifiesName = settings['server_tls_sslmode'] === 'verify-full';
  const all = view.replicas.map(({ address }) => address);
  const hosts = verifiesName && !isCaEnough && all.length > 1 ? [oneOf(all)] : all;
  const givesSessions = hasLane === true && settings['pool_mode'] === 'session';
  const redirect = (parameters: readonly Parameter[]): readonly Parameter[] => {
    const given = new Map(parameters);
    const isPooled = givesSessions && (given.get('pool_mode') ?? 'session') !== 'session';
    if (isPooled) given.set('pool_mode', 'transaction');
    else given.delete('pool_mode');
    if (given.get('connect_query') === PRIMARY_ONLY) given.delete('connect_query');
    const own = unquoted(given.get('connect_query') ?? '');
    given.set('connect_query', `'${READ_ONLY}${own === '' ? '' : `; ${own}`}'`);
    if (unquoted(given.get('host') ?? '') !== view.host) return [...given];
    return [...(hosts.length === 0 ? given.set('dbname', NO_STANDBY) : given.set('host', hosts.join(',')))];
  };
  const withoutPoolMode = (parameters: readonly Parameter[]): readonly Parameter[] =>
    parameters.filter(([name]) => name !== 'pool_mode');
  return {
    ini: withEntries(withEntries(ini, 'databases', redirect), 'users', withoutPoolMode),
    address: hosts[0] ?? view.host,
    lines: {
      hosts,
      refusal: NO_STANDBY,
      // As a setting of the login, it outlasts RESET ALL.
      replaced: { query: READ_ONLY, startup: { default_transaction_read_only: 'on' } },
    },
    defaults: {
      // PgBouncer gives each new connection the next host. By default, it would then reuse the newest connection only.
      server_round_robin: 1,
      min_pool_size: Math.max(Number(settings['min_pool_size'] ?? 0), hosts.length > 1 ? hosts.length : 0),
      server_login_retry: LOGIN_RETRY_WHILE_PAUSED,
      ...(verifiesName && isCaEnough ? { server_tls_sslmode: 'verify-ca' } : {}),
    },
    fixed: {
      // Without the relay, readers can move to another standby only if they have no session.
      pool_mode: givesSessions ? 'session' : 'transaction',
      // Some drivers send RESET ALL or DISCARD ALL, which would undo connect_query.
      server_reset_query: resetOf(settings),
      server_reset_query_always: 1,
      ...(hosts.length === 0 ? { query_wait_timeout: WAIT_WITHOUT_STANDBY, min_pool_size: 0 } : {}),
    },
  };
}

/** What the template runs after each transaction, and then `READ_ONLY`. */
function resetOf(settings: BouncerSettings): string {
  if (String(settings['server_reset_query_always']) !== '1') return READ_ONLY;
  const query = String(settings['server_reset_query'] ?? 'DISCARD ALL');
  if (query === sessionReset(true)) return sessionReset(true, READ_ONLY);
  // DISCARD ALL cannot be combined with another statement.
  if (query === sessionReset(false) || /DISCARD\s+ALL/i.test(query)) return sessionReset(false, READ_ONLY);
  return query === '' ? READ_ONLY : `${query}; ${READ_ONLY}`;
}

/** Removes the outer quotes only, so that the text can be quoted again. */
function unquoted(value: string): string {
  return /^'(.*)'$/s.exec(value)?.[1] ?? value;
}
