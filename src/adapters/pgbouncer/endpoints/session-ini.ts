import { sessionLimit } from '../../../domain/operations/spec-pools.js';
import { LOGIN_RETRY_WHILE_PAUSED } from '../../../domain/routing/bouncer.js';
import { withoutPooling } from '../pools/pool-lines.js';
import { settingsOf, withEntries } from './derive.js';
import type { Derivation, Derived } from './endpoint-ini.js';

/** A session must never wait for another session to end. */
const NO_LIMIT = 1_000_000;

/** The session endpoint gives each client a new backend of its own, as a direct connection does. */
export function sessionIni({ ini, view, isRecent }: Derivation): Derived {
  // PgBouncer can apply only the settings that PostgreSQL reports to its clients. It would silently ignore others.
  const tracked = [
    settingsOf(ini)['track_extra_parameters'] ?? 'IntervalStyle',
    'default_transaction_read_only',
  ];
  return {
    ini: withEntries(withEntries(ini, 'databases', withoutPooling), 'users', withoutPooling),
    address: view.host,
    lines: { hosts: [view.host], mostClients: Number(settingsOf(ini)['max_client_conn']) || 0 },
    defaults: {
      // Each session takes one of PostgreSQL's max_connections. This limit keeps some for others, and gives a clear refusal.
      max_client_conn: sessionLimit({}, settingsOf(ini)['pool_mode'] === 'session'),
      // Also lets DROP DATABASE work once the last client has left.
      server_lifetime: 0,
      server_reset_query: 'DISCARD ALL',
      server_login_retry: LOGIN_RETRY_WHILE_PAUSED,
      client_idle_timeout: 0,
      ...(isRecent ? { track_extra_parameters: tracked.filter((names) => names !== '').join(', ') } : {}),
    },
    fixed: {
      pool_mode: 'session',
      default_pool_size: NO_LIMIT,
      min_pool_size: 0,
      max_db_connections: 0,
      max_user_connections: 0,
      // Before 1.24, every RELOAD marks TLS connections for closing. So pgcm turns this on only when it wants that.
      server_fast_close: 0,
      // pgcm uses transaction pooling while it closes sessions. PgBouncer must not rename statements or reset a session then.
      ...(isRecent ? { max_prepared_statements: 0, server_reset_query_always: 0 } : {}),
    },
  };
}
