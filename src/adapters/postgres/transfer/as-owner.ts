import { createHash } from 'node:crypto';
import { escapeIdentifier as ident, escapeLiteral as literal } from 'pg';
import { SAFE_SEARCH_PATH } from '../../../domain/routing/session-settings.js';
import type { TransferSession } from './session.js';

/**
 * Runs statements of a superuser's session with the rights of another role. SET ROLE would not do: a function can undo
 * that. REFRESH is a security-restricted operation of the view's owner. It forbids another role and work that is
 * deferred to the commit, and takes back each change of a setting.
 */

/** A privilege that the role gets for these statements alone. The name of a schema or a tablespace has no quotes. */
export interface Loan {
  readonly privilege: 'CREATE' | 'USAGE' | 'REFERENCES' | 'EXECUTE';
  readonly kind: 'SCHEMA' | 'TABLESPACE' | 'TABLE' | 'FUNCTION';
  readonly name: string;
}

export interface OwnedStatement {
  readonly owner: string;
  readonly sql: string;
  readonly loans?: readonly Loan[];
}

/** $3 are the statements. They qualify each name, and so show which schemas they use. */
const LACKING = `
  SELECT DISTINCT format('%s ON %s %s', privilege, kind, CASE WHEN kind IN ('TABLE', 'FUNCTION') THEN name ELSE quote_ident(name) END)
  FROM (SELECT * FROM json_to_recordset($2) AS loans (privilege text, kind text, name text)
    UNION SELECT 'USAGE', 'SCHEMA', nspname::text COLLATE "default" FROM pg_namespace
    WHERE nspname !~ '^pg_' AND strpos($3, quote_ident(nspname) || '.') > 0) wanted
  WHERE NOT CASE kind WHEN 'SCHEMA' THEN has_schema_privilege($1::name, name, privilege)
    WHEN 'TABLESPACE' THEN has_tablespace_privilege($1::name, name, privilege)
    WHEN 'TABLE' THEN has_any_column_privilege($1::name, name, privilege)
    ELSE has_function_privilege($1::name, name, privilege) END`;

/** An ordinary role's functions may call others without their schema, as they can in its own sessions. */
const RUNNER = literal(`DECLARE statement text; BEGIN
  IF NOT (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) THEN
    PERFORM set_config('search_path', 'pg_catalog,"$user",public,pg_temp', true);
  END IF;
  FOREACH statement IN ARRAY pg_catalog.current_setting('pgcm.statements')::pg_catalog.text[] LOOP EXECUTE statement; END LOOP;
  RETURN true; END`);

/** Each REFRESH keeps a lock until the commit, so neighbours with one owner share one. */
export async function asOwners(
  session: TransferSession,
  statements: readonly OwnedStatement[],
): Promise<void> {
  let batch: OwnedStatement[] = [];
  for (const [at, statement] of statements.entries()) {
    batch.push(statement);
    if (statements[at + 1]?.owner === statement.owner && batch.length < MOST_IN_BATCH) continue;
    await session.atomically(() => runAs(session, statement.owner, batch));
    batch = [];
  }
}

const MOST_IN_BATCH = 100;

async function runAs(
  session: TransferSession,
  owner: string,
  batch: readonly OwnedStatement[],
): Promise<void> {
  const [role, texts] = [ident(owner), batch.map(({ sql }) => sql)];
  const loans = JSON.stringify(batch.flatMap((one) => one.loans ?? []));
  const lacking = await session.list(LACKING, owner, loans, texts.join('\n'));
  const name = `${session.helpers}.as_${createHash('sha256').update(owner).digest('hex').slice(0, 32)}`;
  const [isNew] = await session.list<boolean>('SELECT to_regclass($1) IS NULL', name);
  if (isNew === true)
    await session.run(`CREATE SCHEMA IF NOT EXISTS ${session.helpers};
      CREATE FUNCTION ${name}() RETURNS bool LANGUAGE plpgsql SET search_path = ${SAFE_SEARCH_PATH} AS ${RUNNER};
      GRANT EXECUTE ON FUNCTION ${name}() TO ${role};
      CREATE MATERIALIZED VIEW ${name} AS SELECT ${name}() WITH NO DATA; ALTER MATERIALIZED VIEW ${name} OWNER TO ${role}`);
  await session.rows(`SELECT FROM set_config('pgcm.statements', $1::text[]::text, true)`, texts);
  await session.run(
    [
      ...lacking.map((privilege) => `GRANT ${privilege} TO ${role}`),
      `REFRESH MATERIALIZED VIEW ${name}`,
      ...lacking.map((privilege) => `REVOKE ${privilege} FROM ${role}`),
    ].join(';'),
  );
}
