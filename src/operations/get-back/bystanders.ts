import type { TransferSession } from '../../adapters/postgres/transfer/session.js';
import { PgcmError } from '../../domain/errors.js';

/** Refuses a copy that would harm those who do not use its tables. */

/** PostgreSQL 14 has no pg_publication_namespace, so this follows the dependencies of its rows. */
const PUBLICATIONS = `SELECT quote_ident(pubname) FROM pg_publication p WHERE pubinsert AND (puballtables OR EXISTS (
  SELECT FROM pg_depend a JOIN pg_depend b USING (classid, objid) WHERE (a.refclassid, a.refobjid) = (p.tableoid, p.oid)
    AND b.refclassid = 'pg_namespace'::regclass AND b.refobjid IN (SELECT to_regnamespace(name) FROM unnest($1::text[]) name))) ORDER BY 1`;

/**
 * @param schemas the existing ones that get tables, as SQL
 * @throws PgcmError `refused` if a publication takes in new tables there
 */
export async function requireUnpublished(
  cluster: TransferSession,
  schemas: readonly string[],
): Promise<void> {
  const names = await cluster.list(PUBLICATIONS, schemas);
  if (names.length > 0)
    throw new PgcmError(
      'refused',
      `the copied rows would be published by ${names.join(', ')}. A subscriber stops if it lacks the table, or already has the rows. If the subscribers are prepared for that, add --force`,
    );
}

const LOCK_TABLE = `SELECT current_setting('max_locks_per_transaction')::int
  * (current_setting('max_connections')::int + current_setting('max_prepared_transactions')::int)`;

/** @throws PgcmError `refused` if one transaction would take more than half of the lock table, which all sessions share */
export async function requireLockRoom(cluster: TransferSession, locks: number): Promise<void> {
  const [size = 0] = await cluster.list<number>(LOCK_TABLE);
  if (locks > size / 2)
    throw new PgcmError(
      'refused',
      `these tables need about ${locks} locks at once, but all clients share ${size}. Name fewer tables or partitions, leave out --table to restore the database, or raise max_locks_per_transaction`,
    );
}
