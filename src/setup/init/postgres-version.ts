import { PgcmError } from '../../domain/errors.js';

/** The major versions of PostgreSQL that `pgcm init` can be bound to. */
export interface BoundVersions {
  readonly earlierRun?: string | undefined;
  readonly takeover?: string | undefined;
  readonly backup?: string | undefined;
}

/**
 * The major version that the cluster must have, or undefined if any will do.
 * @param chosen the value of --postgres-version
 * @throws PgcmError `refused` if the data has another version than the chosen one
 */
export function wantedPostgres(chosen: string | undefined, bound: BoundVersions): string | undefined {
  const sources = [
    { version: bound.earlierRun, what: 'the cluster on this host' },
    { version: bound.takeover, what: 'the existing server' },
    { version: bound.backup, what: 'the recovery kit' },
  ];
  const source = sources.find(({ version }) => version !== undefined);
  if (source === undefined) return chosen;
  if (chosen === undefined || chosen === source.version) return source.version;
  throw new PgcmError(
    'refused',
    `${source.what} has PostgreSQL ${source.version}, not ${chosen}. Leave out --postgres-version. For a later version, run afterwards: pgcm upgrade --to VERSION`,
  );
}
