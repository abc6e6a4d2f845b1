/** PostgreSQL's programs that change the settings of their session, by application_name. */
export const DUMP_TOOLS: readonly string[] = ['pg_dump', 'pg_dumpall', 'pg_restore'];

/** A run of one of these programs through a pooled endpoint. */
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
