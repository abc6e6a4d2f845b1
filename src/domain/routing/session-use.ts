/** PostgreSQL's programs that change the settings of their session, by application_name. */
export const DUMP_TOOLS: readonly string[] = ['pg_dump', 'pg_dumpall', 'pg_restore'];

/** The application_name of an idle pooled backend on which a client has left a LISTEN or an advisory lock. */
export const SESSION_MARK = 'use 6433';

/** A client of a pooled endpoint that needs a session. `application` is one of `DUMP_TOOLS`, or `SESSION_MARK`. */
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
