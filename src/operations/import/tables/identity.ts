import { describeError } from '../../../domain/errors.js';
import { type Flow, OWN, rejectionOf, some } from '../servers.js';
import { OWN_PUBLICATIONS } from './publications.js';

/**
 * PostgreSQL refuses the updates and deletes of a published table that has no replica identity. The application comes
 * first, so such a table leaves the import. An empty publication with its OID remains, as the record of the gap.
 */

const PUBLISHED = `pg_publication_rel JOIN pg_publication p ON p.oid = prpubid AND pubname ~ '${OWN_PUBLICATIONS}'`;

/**
 * pg_get_replica_identity_index would wait for the lock of each table. Since PostgreSQL 18, an identity with a generated
 * column is as bad as none.
 */
const WITHOUT_IDENTITY = `
  SELECT c.oid, c.oid::regclass::text AS name, pubname AS publication FROM ${PUBLISHED} JOIN pg_class c ON c.oid = prrelid AND relkind = 'r'
  LEFT JOIN pg_index ON indrelid = c.oid AND indisvalid AND indimmediate
    AND CASE relreplident WHEN 'd' THEN indisprimary WHEN 'i' THEN indisreplident END
  WHERE relreplident <> 'f' AND indrelid IS NULL OR current_setting('server_version_num')::int >= 180000 AND EXISTS (
    SELECT FROM pg_attribute WHERE attrelid = c.oid AND attgenerated <> '' AND (relreplident = 'f' OR attnum = ANY (indkey[:indnkeyatts - 1])))
  ORDER BY pubname DESC`;

const RELEASED = `SELECT oid::regclass::text FROM pg_class WHERE oid NOT IN (SELECT prrelid FROM ${PUBLISHED})
  AND oid::text IN (SELECT split_part(pubname, '_', 3) FROM pg_publication WHERE pubname ~ '${OWN_PUBLICATIONS}') ORDER BY 1`;

/**
 * Replacing a publication needs no lock on its table. So it works while CREATE INDEX CONCURRENTLY builds the next key. The
 * name must never be missing, or decoding would fail for good.
 */
const emptying = (publication: string): string =>
  `DROP PUBLICATION IF EXISTS ${publication}; CREATE PUBLICATION ${publication}`;

/** Takes the tables without a replica identity out of the publications. @returns what `pgcm status` should say */
export async function releaseKeylessTables({ database, from }: Flow): Promise<readonly string[]> {
  const problems: string[] = [];
  const keyless = await from.rows<{ oid: number; name: string; publication: string }>(
    database,
    WITHOUT_IDENTITY,
  );
  for (const { oid, name, publication } of keyless) {
    const statement =
      publication === OWN
        ? `ALTER PUBLICATION ${OWN} DROP TABLE ONLY ${name}; ${emptying(`${OWN}_${oid}_00000000`)}`
        : emptying(publication);
    // Autovacuum gives way after one second.
    const error = await rejectionOf(from.rows(database, `SET LOCAL lock_timeout = '2s'; ${statement}`));
    if (error !== undefined && problems.length === 0)
      problems.push(
        `updates and deletes of ${name} fail until it has a replica identity, or pgcm can take it out of the publication ${publication} on ${describeError(error)}`,
      );
  }
  const released = await from.list(database, RELEASED);
  const next =
    from.side === 'source'
      ? 'Give each a primary key if it has none, or see: pgcm import check --sql. Then repeat pgcm import copy'
      : 'There is no way back until you send them to the source again';
  if (released.length > 0)
    problems.push(
      `the import of ${database} no longer replicates these tables, which had lost their replica identity on the ${from.side}: ${some(released)}. ${next}`,
    );
  return problems;
}
