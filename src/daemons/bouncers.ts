import type { Config } from '../config/options.js';
import { pgbouncerSockets } from '../config/relations.js';
import type { ConsoleOptions } from '../adapters/pgbouncer/console-connection.js';
import type { LaneFile } from '../adapters/pgbouncer/relayed/lane-file.js';
import { RelayedPgBouncer } from '../adapters/pgbouncer/relayed/relayed-bouncer.js';

/** The pooled PgBouncers of this host. In parts.ts, this would make every command load the library `pg`. */
export function bouncersOf(
  config: Pick<
    Config,
    | 'pgbouncer-socket-dir'
    | 'pgbouncer-port'
    | 'pgbouncer-user'
    | 'pgbouncer-password'
    | 'pgbouncer-database'
    | 'pgbouncer-timeout'
  >,
  gate: Pick<ConsoleOptions, 'delaysPackets' | 'log'> = { delaysPackets: false },
  file?: LaneFile,
): readonly RelayedPgBouncer[] {
  // `pgbouncerSockets` returns undefined if the lists pgbouncer-socket-dir and pgbouncer-port have incompatible
  // lengths. That cannot happen here, because the config loader rejects such lists.
  const sockets = pgbouncerSockets(config) ?? [];
  return sockets.map(
    ({ dir, port }) =>
      new RelayedPgBouncer(
        {
          socketDir: dir,
          port,
          user: config['pgbouncer-user'],
          password: config['pgbouncer-password'],
          database: config['pgbouncer-database'],
          timeout: config['pgbouncer-timeout'],
          staysOpen: true,
          ...gate,
        },
        file,
      ),
  );
}
