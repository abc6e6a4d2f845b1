import { DUMP_TOOLS, sessionFeatures, type SessionUse } from '../../../domain/routing/session-use.js';
import { textOf, type Connection } from '../client/connection.js';

const MOST_USES = 1_000;

/** Skips the comments that frameworks put in front of a statement. */
const START = String.raw`^(\s|/\*[^*]*\*/)*`;

/** Drivers set harmless things when they connect. These change what the statements of other clients do. */
const HARMFUL = String.raw`(search_path|schema|role|authorization|characteristics|\w+_timeout|default_transaction_\w+|row_security|\w+\.\w+)`;

/**
 * PostgreSQL shows only the last statement of a backend. So on a busy pool, only locks and running tools are certain.
 * Where PgBouncer runs `sessionReset`, that is always the last statement, and `KeptStateCounts` finds the role instead.
 */
const USES = String.raw`
  SELECT * FROM (
    SELECT pid, usename::text, datname::text, application_name, CASE
      WHEN application_name = ANY ($1) THEN 'dump'
      WHEN state <> 'idle' THEN NULL
      WHEN pid IN (SELECT pid FROM pg_locks WHERE locktype = 'advisory' AND granted AND virtualtransaction LIKE '%/0')
        THEN 'advisory-lock'
      WHEN query ~* '${START}listen\M' THEN 'listen'
      WHEN query ~* '${START}set\s+(session\s+)?${HARMFUL}\M' THEN 'setting'
      WHEN query ~* '${START}(prepare\s+(?!transaction\M)|execute\M)' THEN 'prepare'
      WHEN query ~* '${START}(declare\M.*\mwith\s+hold|fetch)\M' THEN 'cursor'
      WHEN query ~* '${START}create\s+(local\s+)?temp(orary)?\M' AND query !~* 'on\s+commit\s+drop' THEN 'temporary-table'
    END AS feature
    FROM pg_stat_activity WHERE backend_type = 'client backend') AS backends
  WHERE feature IS NOT NULL ORDER BY pid LIMIT ${MOST_USES}`;

/** The backends that visibly use a feature that needs a session. */
export async function sessionUses(connection: Connection): Promise<readonly SessionUse[]> {
  return (await connection.query(USES, [DUMP_TOOLS])).map((row) => ({
    pid: Number(row['pid']),
    user: textOf(row['usename']),
    database: textOf(row['datname']),
    application: textOf(row['application_name']),
    feature: sessionFeatures.find((feature) => feature === row['feature']) ?? 'other',
  }));
}
