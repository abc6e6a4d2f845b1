import type { PostgresOptions } from './client/connection.js';

/**
 * Describes the PostgreSQL of this member. PostgreSQL runs as the same system user as pgcm, and this user owns the data
 * directory.
 */
export interface ServerOptions {
  /** The name of this member. */
  readonly member: string;
  readonly dataDirectory: string;
  /**
   * The directory with PostgreSQL's binaries. If empty, pgcm reads the PostgreSQL version from the data directory, and
   * looks for matching binaries in the standard location.
   */
  readonly binDir: string;
  /**
   * The path of postgresql.conf. If empty, pgcm uses the one in the data directory. A major upgrade makes it empty, so do
   * not keep the value.
   */
  readonly configFile: string;
  /** PostgreSQL appends its output to this file. */
  readonly logFile: string;
  /** The folder for pgcm's own state files (see state-files.ts). It must be outside of the data directory. */
  readonly stateDirectory: string;
  /** How pgcm connects to this PostgreSQL: as a superuser, over the unix socket, to the database postgres. */
  readonly local: PostgresOptions;
  /** The database user that members use to connect to each other. */
  readonly standbyUser: string;
  /** The password that `standbyUser` gets when pgcm creates the cluster. If undefined, no password is set. */
  readonly standbyPassword?: string | undefined;
  /** Extra parameters for connections between members, as a libpq connection string. */
  readonly standbyConninfo: string;
  /** This host's keys for the encrypted values of the spec. */
  readonly keys?: () => Promise<readonly Buffer[]>;
}

export const DEFAULT_LOG_FILE = '/var/log/postgresql/postgresql.log';
