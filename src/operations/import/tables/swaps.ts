import { hasRecords } from '../records.js';
import { SCHEMA_RENAMES, SCHEMAS, SERVER_VERSION } from '../schema/catalog.js';
import { type Flow, OWN, serversOf } from '../servers.js';

/**
 * Two schemas can swap their names for a while, and so receive the rows of each other's tables. Afterwards, the catalogs
 * look as they do after a GRANT on both, which must not cost a comparison of hours. PostgreSQL's statistics tell the two
 * apart. Where they cannot, pgcm still sees a swap that lasts for some seconds.
 */

/** Two schemas need so many to swap their names, and to swap them back. */
const FEWEST_RENAMES = 4;

/** A crash resets all statistics, which shows in those of the archiver. */
const COUNTED_SINCE = `extract(epoch FROM greatest((SELECT stats_reset FROM pg_stat_archiver),
  (SELECT pg_stat_get_db_stat_reset_time(oid) FROM pg_database WHERE datname = current_database())))`;

/**
 * Changes with what explains the count without a swap: a schema that comes, goes or keeps a new name, or any change to one
 * without tables. Before PostgreSQL 16, a VACUUM can also hide that pg_namespace has had a second page.
 */
const BYSTANDERS = `(SELECT ROW(
    sum(hashtext(ROW(oid, nspname, CASE WHEN oid NOT IN (SELECT DISTINCT relnamespace FROM pg_class WHERE relkind = 'r') THEN xmin END)::text)),
    pg_stat_get_tuples_deleted(tableoid),
    CASE WHEN ${SERVER_VERSION} < 160000 THEN pg_stat_get_vacuum_count(tableoid) + pg_stat_get_autovacuum_count(tableoid) END)::text
  FROM pg_namespace WHERE oid IN ${SCHEMAS} GROUP BY tableoid)`;

const NAMING = 'md5(ROW(oid, nspname)::text)';

/**
 * A subquery that adds the column `trace` to some tables of the sending side. A proof ends with it: see `Trace`.
 * @param tables a subquery of pg_class
 */
export const withTraces = (tables: string): string => `(
  SELECT c.*, concat(';', naming, ';', version, ';', sum(version) OVER namesakes - version,
    ';', (SELECT CASE WHEN renames IS NOT NULL THEN concat(renames, ';', ${COUNTED_SINCE}, ';', ${BYSTANDERS}) END FROM (SELECT ${SCHEMA_RENAMES} OFFSET 0) r (renames))) AS trace
  FROM ${tables} c JOIN (SELECT oid, ${NAMING}, xmin::text::int8 FROM pg_namespace) n (relnamespace, naming, version) USING (relnamespace)
  WINDOW namesakes AS (PARTITION BY relname))`;

export const withoutTrace = (proof: string): string => proof.replace(/;.*/, '');

interface Trace {
  /** The version of the table's schema in pg_namespace. Undefined in a proof of release 0.4.0. */
  readonly own: string | undefined;
  /** The same for the other schemas with a table of that name. */
  readonly others: string | undefined;
  readonly renames: number;
  /** Undefined if the renames cannot be counted. */
  readonly countedSince: string | undefined;
  readonly bystanders: string | undefined;
}

function traceIn(proof: string): Trace {
  const [, , own, others, renames, countedSince, bystanders] = proof.split(';');
  return { own, others, renames: Number(renames), countedSince, bystanders };
}

/** Whether a table's schema has swapped its name between two stamps. */
export function swapBetween(earlier: string, later: string): 'none' | 'likely' | 'unknown' {
  const [then, now] = [traceIn(earlier), traceIn(later)];
  if (then.own === undefined || then.own === now.own || then.others === now.others) return 'none';
  if (now.countedSince === undefined || then.countedSince !== now.countedSince) return 'unknown';
  if (then.renames === now.renames) return 'none';
  return now.renames - then.renames >= FEWEST_RENAMES && then.bystanders === now.bystanders
    ? 'likely'
    : 'unknown';
}

/** Voids the proof of each table whose schema has another name right now. */
export async function voidRenamed(flow: Flow): Promise<void> {
  const { database, from } = flow;
  const { cluster } = serversOf(flow);
  if (!(await hasRecords(cluster, database))) return;
  await cluster.rows(
    database,
    `UPDATE ${OWN}.tables SET proof = NULL WHERE split_part(proof, ';', 2) NOT IN (SELECT unnest($1::text[]))`,
    ['', ...(await from.list(database, `SELECT ${NAMING} FROM pg_namespace`))],
  );
}
