import { STATISTICS_LIBRARY } from '../../../domain/operations/query-statistics.js';
import { WITNESSES } from '../../../domain/routing/session-reset.js';
import { sessionFeatures, type KeptState } from '../../../domain/routing/session-use.js';
import type { Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';
import { sqlState, textOf, type Connection, type Row } from '../client/connection.js';

const MOST_ROLES = 200;

/** pgcm's own function, or that of the extension. Only a superuser can have created one in C. */
const READER = `
  SELECT format('%s.%I', pronamespace::regnamespace, proname) AS name FROM pg_proc
  WHERE proname = '${STATISTICS_LIBRARY}' AND prolang = (SELECT oid FROM pg_language WHERE lanname = 'c')
    AND has_function_privilege(oid, 'EXECUTE') AND has_schema_privilege(pronamespace, 'USAGE')
  LIMIT 1`;

/** Only pg_locks would show the reset a lock, and that is slow. But the client's own call is counted. */
const countsIn = (reader: string): string => String.raw`
  SELECT rolname::text, datname::text, feature, sum(CASE feature WHEN 'advisory-lock' THEN calls ELSE rows END) AS count
  FROM (
    SELECT userid, dbid, calls, rows, CASE
      WHEN starts_with(query, $1) AND strpos(query, 'set_config(n,') > 0 THEN 'setting'
      WHEN starts_with(query, $2) AND strpos(query, 'pg_advisory_unlock_all') > 0 THEN 'listen'
      WHEN query ~* '\mpg_(try_)?advisory_lock(_shared)?"?\s*\(' THEN 'advisory-lock' END AS feature
    FROM ${reader}(true)) AS statements
  JOIN pg_roles r ON r.oid = userid JOIN pg_database d ON d.oid = dbid
  WHERE feature = 'advisory-lock' AND calls > 0 AND NOT rolsuper OR feature <> 'advisory-lock' AND rows > 0
  GROUP BY 1, 2, 3`;

/** Finds the roles that keep state in pg_stat_statements. Its counts have no time, so this remembers when each last changed. */
export class KeptStateCounts {
  #seen: ReadonlyMap<string, { readonly row: Row; readonly at: Milliseconds }> = new Map();

  /** The most recent come first. Finds nothing without the library. */
  async read(connection: Connection): Promise<readonly KeptState[]> {
    const rows = await counts(connection);
    const now = monotonic();
    if (rows !== undefined)
      this.#seen = new Map(
        rows.map((row) => {
          const key = JSON.stringify(row);
          return [key, this.#seen.get(key) ?? { row, at: now }];
        }),
      );
    return [...this.#seen.values()]
      .sort((one, other) => other.at - one.at)
      .slice(0, MOST_ROLES)
      .map(({ row, at }) => ({
        user: textOf(row['rolname']),
        database: textOf(row['datname']),
        feature: sessionFeatures.find((feature) => feature === row['feature']) ?? 'other',
        age: Math.round(now - at),
      }));
  }
}

/** Undefined if PostgreSQL refuses: the library may not be loaded, or its texts may need a temporary file on a full disk. */
async function counts(connection: Connection): Promise<readonly Row[] | undefined> {
  try {
    const [reader] = await connection.query(READER);
    if (reader === undefined) return [];
    return await connection.query(countsIn(textOf(reader['name'])), [WITNESSES.setting, WITNESSES.listen]);
  } catch (error) {
    if (sqlState(error) === undefined) throw error;
    return undefined;
  }
}
