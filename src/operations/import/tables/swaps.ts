import { SCHEMA_RENAMES } from '../schema/catalog.js';

/**
 * Two schemas can swap their names for a while, and so receive the rows of each other's tables. Afterwards, the catalogs
 * look as they do after a GRANT on both. A proof outlasts that only if PostgreSQL's statistics rule out a swap.
 */

/** Two schemas need so many to swap their names, and to swap them back. */
const FEWEST_RENAMES = 4;

/** A crash resets all statistics, which shows in those of the archiver. */
const COUNTED_SINCE = `extract(epoch FROM greatest((SELECT stats_reset FROM pg_stat_archiver),
  (SELECT pg_stat_get_db_stat_reset_time(oid) FROM pg_database WHERE datname = current_database())))`;

/**
 * A subquery that adds the column `trace` to some tables of the sending side. A proof ends with it: see `Trace`.
 * @param tables a subquery of pg_class
 */
export const withTraces = (tables: string): string => `(
  SELECT c.*, concat(';', version, ';', sum(version) OVER namesakes - version,
    ';', (SELECT CASE WHEN renames IS NOT NULL THEN concat(renames, ';', ${COUNTED_SINCE}) END FROM (SELECT ${SCHEMA_RENAMES} OFFSET 0) r (renames))) AS trace
  FROM ${tables} c JOIN (SELECT oid, xmin::text::int8 FROM pg_namespace) n (relnamespace, version) USING (relnamespace)
  WINDOW namesakes AS (PARTITION BY relname))`;

export const withoutTrace = (proof: string): string => proof.replace(/;.*/, '');

interface Trace {
  /** The version of the table's schema in pg_namespace. */
  readonly own: string | undefined;
  /** The same for the other schemas with a table of that name. */
  readonly others: string | undefined;
  readonly renames: number;
  /** Undefined if the renames cannot be counted. */
  readonly countedSince: string | undefined;
}

function traceIn(proof: string): Trace {
  const [, own, others, renames, countedSince] = proof.split(';');
  return { own, others, renames: Number(renames), countedSince };
}

/** Whether a table's schema may have swapped its name between two stamps. */
export function mayHaveSwapped(earlier: string, later: string): boolean {
  const [then, now] = [traceIn(earlier), traceIn(later)];
  if (then.own === now.own || then.others === now.others) return false;
  const isCounted = now.countedSince !== undefined && then.countedSince === now.countedSince;
  return !isCounted || now.renames - then.renames >= FEWEST_RENAMES;
}
