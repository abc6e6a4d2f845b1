import type { PostgresOptions } from '../client/connection.js';

/**
 * Describes the PostgreSQL of this member. PostgreSQL runs as the same system user as pgcm, and this user owns the data
 * directory.
 */
export interface ServerOptions {
  /** The name of this member. */
  readonly member: string;
  readonly dataDirectory: string;
  /** The folder of PostgreSQL's programs. Empty: the usual folder for the version of the data. */
  readonly binDir: string;
  /** The path of postgresql.conf. Empty: the file in the data directory. */
  readonly configFile: string;
  /** PostgreSQL appends its output to this file. */
  readonly logFile: string;
  /** The folder for pgcm's own state files (see state-files.ts). It must be outside of the data directory. */
  readonly stateDirectory: string;
  /** How pgcm connects to this PostgreSQL: as a superuser, over the unix socket, to the database postgres. */
  readonly local: PostgresOptions;
  /** The role with which members connect to each other. */
  readonly standbyUser: string;
  /** `create` gives this password to the role `standbyUser`. Undefined: the role gets no password. */
  readonly standbyPassword?: string | undefined;
  /** More parameters for connections between members, in the format of libpq. */
  readonly standbyConninfo: string;
}
