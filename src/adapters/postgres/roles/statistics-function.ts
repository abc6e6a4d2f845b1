import { PRELOAD, STATISTICS_LIBRARY } from '../../../domain/operations/query-statistics.js';
import type { Row } from '../client/connection.js';

/**
 * Lets the checkup read pg_stat_statements. The extension itself is the administrator's: a database can have it only once, so
 * pgcm would take away the choice of its schema, and make its CREATE EXTENSION fail.
 */
export const STATISTICS_FUNCTION = `pgcm.${STATISTICS_LIBRARY}(boolean)`;

/** The library keeps the entry point of each earlier version of the extension, and checks the number of columns. */
const COLUMNS = [
  ...['userid oid', 'dbid oid', 'queryid bigint', 'query text', 'calls bigint'],
  ...Array.from({ length: 5 }, (_, at) => `time_${at} float8`),
  'rows bigint',
  ...Array.from({ length: 10 }, (_, at) => `blocks_${at} bigint`),
  ...Array.from({ length: 2 }, (_, at) => `block_time_${at} float8`),
];

const CREATE = `
  CREATE FUNCTION pgcm.${STATISTICS_LIBRARY}(showtext boolean) RETURNS TABLE (${COLUMNS.join()})
    LANGUAGE C STRICT AS '$libdir/${STATISTICS_LIBRARY}', '${STATISTICS_LIBRARY}_1_3';
  REVOKE ALL ON FUNCTION ${STATISTICS_FUNCTION} FROM PUBLIC`;

/** The columns that `ofStatistics` needs. */
export const STATISTICS_STATE = `
  current_setting('${PRELOAD}') ~ '\\m${STATISTICS_LIBRARY}\\M' AS has_statistics,
  to_regprocedure('${STATISTICS_FUNCTION}') IS NOT NULL AS reads_statistics`;

/** Without the library, the function would stand in the way of a major upgrade. */
export function ofStatistics(server: Row): readonly { readonly what: string; readonly sql: string }[] {
  if (server['has_statistics'] === server['reads_statistics']) return [];
  return server['has_statistics'] === true
    ? [{ what: `create ${STATISTICS_FUNCTION}`, sql: CREATE }]
    : [{ what: `drop ${STATISTICS_FUNCTION}`, sql: `DROP FUNCTION ${STATISTICS_FUNCTION}` }];
}
