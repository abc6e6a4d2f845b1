import type { ImportServer } from '../servers.js';
import { OWN, type Flow, some } from '../servers.js';
import { COLUMNS_VERSION, TABLES, NO_IDENTITY } from '../schema/catalog.js';
import { PgcmError } from '../../../domain/errors.js';

/**
 * Each table has a publication of its own. PostgreSQL decodes a change with the publications as they were
 * at that time, so taking a table out of one does not get a subscriber past the changes that it cannot apply. Leaving
 * out a whole publication does, and costs no other table anything.
 *
 * The publication pgcm_import always exists too. It has the tables that an administrator adds for the way back.
 */

export interface SourceTable {
  readonly oid: number;
  readonly name: string;
  /** Its name changes with the table's name, columns and key. So a table that has been migrated is no longer subscribed. */
  readonly publication: string;
}

const SOURCE_TABLES = `
  SELECT oid, oid::regclass::text AS name, '${OWN}_' || oid || '_' || left(md5(ROW(oid::regclass, relreplident, ${COLUMNS_VERSION},
    (SELECT indkey FROM pg_index WHERE indrelid = c.oid AND (indisprimary OR indisreplident) ORDER BY indisreplident DESC LIMIT 1))::text), 8) AS publication
  FROM ${TABLES} c ORDER BY name`;

/** A pattern for the names of pgcm's publications. */
export const OWN_PUBLICATIONS = `^${OWN}(_[0-9]+_[0-9a-f]{8})?$`;

export const sourceTables = (source: ImportServer, database: string): Promise<readonly SourceTable[]> =>
  source.rows(database, SOURCE_TABLES);

export const publicationsOn = (server: ImportServer, database: string): Promise<readonly string[]> =>
  server.list(database, 'SELECT pubname FROM pg_publication WHERE pubname ~ $1', OWN_PUBLICATIONS);

/** The others have lost their table, and so some of its changes: see identity.ts. */
export const filledPublications = ({ database, from }: Flow): Promise<readonly string[]> =>
  from.list(
    database,
    'SELECT pubname FROM pg_publication WHERE oid IN (SELECT prpubid FROM pg_publication_rel)',
  );

/** The tables in the publication pgcm_import. */
export const sharedTables = ({ database, from }: Flow): Promise<readonly string[]> =>
  from.list(
    database,
    `SELECT c.oid::regclass::text FROM ${TABLES} c JOIN pg_publication_rel ON prrelid = c.oid
     JOIN pg_publication p ON p.oid = prpubid AND pubname = '${OWN}'`,
  );

/** Publishes the tables, unless that is done. Each statement locks only one, and not against reads or writes. */
export async function publish(flow: Flow, tables: readonly SourceTable[]): Promise<void> {
  const { database, from } = flow;
  // The check may be hours old.
  const keyless = await from.list(
    database,
    `SELECT oid::regclass::text FROM ${TABLES} c WHERE ${NO_IDENTITY}`,
  );
  if (keyless.length > 0)
    throw new PgcmError(
      'refused',
      `database ${database}: these tables on ${from.title} need a primary key: ${some(keyless)}`,
    );
  const existing = new Set(await publicationsOn(from, database));
  if (!existing.has(OWN)) await from.rows(database, `CREATE PUBLICATION ${OWN}`);
  const filled = new Set(await filledPublications(flow));
  for (const { name, publication } of tables) {
    const statement = existing.has(publication)
      ? `ALTER PUBLICATION ${publication} ADD`
      : `CREATE PUBLICATION ${publication} FOR`;
    // Replication begins only after a later commit has been flushed.
    if (!filled.has(publication))
      await from.rows(database, `SET LOCAL synchronous_commit = off; ${statement} TABLE ONLY ${name}`);
  }
}

/** One transaction can lock only so many objects. */
const DROPPED_AT_ONCE = 100;

export async function dropPublications(
  { database, from }: Flow,
  kept: readonly string[] = [],
): Promise<void> {
  const names = (await publicationsOn(from, database)).filter((name) => !kept.includes(name));
  while (names.length > 0)
    await from.rows(database, `DROP PUBLICATION ${names.splice(0, DROPPED_AT_ONCE).join()}`);
}
