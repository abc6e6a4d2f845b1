import type { Config } from '../config/options.js';
import type { Located } from '../domain/cluster/topology.js';
import type { PostgresOptions } from '../adapters/postgres/client/connection.js';
import { readControlFile } from '../adapters/postgres/data/control-file.js';
import type { PostgresTls } from '../adapters/postgres/client/login.js';
import { readLocalHistory, readPrimaryHistory } from '../adapters/postgres/wal/timeline-history.js';
import type { DivergenceEvidence } from '../adapters/postgres/data/divergence.js';

type PostgresConfig = Pick<
  Config,
  | 'postgres-socket-dir'
  | 'postgres-port'
  | 'postgres-user'
  | 'postgres-database'
  | 'postgres-password'
  | 'postgres-timeout'
  | 'postgres-bin-dir'
>;

/** How to connect to PostgreSQL on this node. */
export function postgresOptions(
  config: Omit<PostgresConfig, 'postgres-bin-dir'>,
  tls: PostgresTls | undefined,
): PostgresOptions {
  return {
    socketDir: config['postgres-socket-dir'],
    port: config['postgres-port'],
    user: config['postgres-user'],
    database: config['postgres-database'],
    password: config['postgres-password'],
    timeout: config['postgres-timeout'],
    tls,
  };
}

/**
 * How to open the connection that changes synchronous_standby_names. An advisory lock ensures that only one session
 * changes this setting at a time. Such a lock works only if all sessions use the same database. So the connection
 * always uses the `postgres` database, even if the option `postgres-database` names another one.
 */
export function replicationOptions(
  config: Parameters<typeof postgresOptions>[0] & Pick<Config, 'replication-user' | 'replication-password'>,
  tls: PostgresTls | undefined,
): PostgresOptions {
  const { 'replication-user': user, 'replication-password': password } = config;
  return { ...postgresOptions(config, tls), user, password, database: 'postgres' };
}

/**
 * Returns a function that collects what pgcm needs to decide whether an old primary can rejoin as a standby. The
 * function reads the old primary's control file, and the timeline histories of the old and the new primary. pgcm
 * connects to the new primary over TCP, using the options postgres-user and postgres-port.
 */
export function evidenceReader(
  config: PostgresConfig,
  tls: PostgresTls | undefined,
): (dataDirectory: string, primary: Located, signal: AbortSignal) => Promise<DivergenceEvidence> {
  const options = postgresOptions(config, tls);
  const { timeout } = options;
  const binDir = config['postgres-bin-dir'];
  return async (dataDirectory, { address }, signal) => {
    const primary = await readPrimaryHistory({ ...options, socketDir: address }, signal);
    // Read the control file after the query to the new primary, so that the file's values are as fresh as possible.
    const control = await readControlFile(dataDirectory, { binDir, timeout }, signal);
    const ownHistory = await readLocalHistory(dataDirectory, control.timeline, timeout, signal);
    return { control, ownHistory, primary };
  };
}
