import type { Milliseconds } from '../time.js';

/** PostgreSQL's programs that change the settings of their session, by application_name. */
export const DUMP_TOOLS: readonly string[] = ['pg_dump', 'pg_dumpall', 'pg_restore'];

/** How long a client counts as one that needs a session. It is long gone by the time that somebody asks. */
export const NEED_LASTS: Milliseconds = 3_600_000;

/** A pooled client that needs a session. `application` is one of `DUMP_TOOLS`. With 0.7.0, any other means LISTEN or a lock. */
export interface PooledTool {
  readonly user: string;
  readonly database: string;
  readonly application: string;
}

/** What a client can do that lasts longer than a transaction, and so goes wrong with transaction pooling. */
export const sessionFeatures = [
  'dump',
  'advisory-lock',
  'listen',
  'setting',
  'prepare',
  'cursor',
  'temporary-table',
  'other',
] as const;

export type SessionFeature = (typeof sessionFeatures)[number];

/** A backend that uses such a feature. */
export interface SessionUse {
  readonly pid: number;
  readonly user: string;
  readonly database: string;
  readonly application: string;
  readonly feature: SessionFeature;
}

/** A role that has used such a feature, according to pg_stat_statements. */
export interface KeptState {
  readonly user: string;
  readonly database: string;
  /** The reset has found a `setting` or a `listen`. An `advisory-lock` may have been taken on any connection. */
  readonly feature: SessionFeature;
  /** The time since a checkup last found that the count had changed. */
  readonly age: Milliseconds;
}

/** A database of PostgreSQL to which a host's PgBouncers have a pool that shares its backends. */
export interface PooledDatabase {
  readonly database: string;
  /** The roles that have also had sessions in it. */
  readonly sessionUsers: readonly string[];
}

export const MOST_POOLED_DATABASES = 100;
export const MOST_SESSION_USERS = 10;
