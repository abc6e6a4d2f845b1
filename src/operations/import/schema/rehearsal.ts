import { isDeepStrictEqual } from 'node:util';
import { type SchemaObject, type SchemaDifference, objectsOf, differencesOf } from './objects.js';
import { type SourceTable, sourceTables } from '../tables/publications.js';
import { type DumpEntry, dumpSchema, keyOf } from './dump.js';
import type { ImportProblem } from '../problems.js';
import { type ImportServer, type StatementError, valuesItem } from '../servers.js';
import { TransientError, rejectionOf } from '../servers.js';
import type { ImportTask } from '../task.js';
import { rehearsalFolder, withRehearsalServer } from './rehearsal-server.js';
import { copyRoles } from '../rights/roles.js';
import { createDatabase } from '../databases.js';
import { createRecords } from '../records.js';
import { carryRights, thatMatter, describeRight } from '../rights/carry.js';
import { asOwnerOf, withOwnerOf } from './as-owner.js';
import { createEntry } from './create.js';
import { FUNCTIONS, TABLES, SCHEMAS } from './catalog.js';
import { populatedViews } from '../tables/views.js';
import { computing, withoutParsing, writerSettings } from './settings.js';

/** Restores the whole schema of the source into a temporary server, so that no error shows only after hours of copying. */

export interface SourceSchema {
  readonly objects: readonly SchemaObject[];
  readonly tables: readonly SourceTable[];
}

export interface Rehearsed {
  readonly schema: SourceSchema;
  /** The dump of the source, and the dump of its restore. A restore changes how some expressions are printed. */
  readonly entries: readonly DumpEntry[];
  readonly restored: readonly DumpEntry[];
  readonly differences: readonly SchemaDifference[];
  readonly failures: readonly ImportProblem[];
  /** The rights that the cluster cannot give. */
  readonly lostRights: readonly string[];
}

async function schemaOf(source: ImportServer, database: string): Promise<SourceSchema> {
  return { objects: await objectsOf(source, database), tables: await sourceTables(source, database) };
}

export const isCurrent = async (
  source: ImportServer,
  database: string,
  schema: SourceSchema,
): Promise<boolean> => isDeepStrictEqual(await schemaOf(source, database), schema);

/** @throws TransientError if the source changes its schema meanwhile */
export async function rehearse(task: ImportTask, database: string): Promise<Rehearsed> {
  const { source } = task;
  await task.progress(`the schema of ${database} is rehearsed`);
  return withRehearsalServer(task, database, async (server) => {
    const schema = await schemaOf(source, database);
    const entries = await dumpSchema(task, source, database, rehearsalFolder(task.options));
    if (!(await isCurrent(source, database, schema)))
      throw new TransientError(`the schema of ${database} on ${source.title} has changed while pgcm read it`);
    const result = await restore({ ...task, cluster: server }, database, entries);
    return {
      schema,
      entries,
      ...result,
      restored: await dumpSchema(task, server, database),
      differences: differencesOf(schema.objects, await objectsOf(server, database)),
    };
  });
}

async function restore(
  task: ImportTask,
  database: string,
  entries: readonly DumpEntry[],
): Promise<Pick<Rehearsed, 'failures' | 'lostRights'>> {
  const { source, cluster } = task;
  const failures: ImportProblem[] = [];
  await copyRoles(task, [database]);
  await createDatabase(task, database);
  await createRecords(cluster, database);
  if (entries.some(({ type }) => type === 'EXTENSION')) await carryRights(task, database, [database]);
  for (const entry of entries) {
    const error = await rejectionOf(createEntry(task, database, entry));
    if (error !== undefined) failures.push(await explain(source, database, keyOf(entry), error));
  }
  const lost = await thatMatter(cluster, database, await carryRights(task, database, [database]));
  for (const { name, statement, isOfTable } of await trials(task, database)) {
    const error = await rejectionOf(
      cluster.rows(database, `SET LOCAL statement_timeout = '2s'; ${statement}`),
    );
    // Other errors may be due to the missing rows, such as a division by zero.
    if (error === undefined || !/^(42|3F)/.test(error.state)) continue;
    // A worker may have more privileges than the table's owner, but not within a SECURITY DEFINER function.
    if (isOfTable && error.state === DENIED && !(await source.has(database, DEFINERS, error.context)))
      continue;
    failures.push(await explain(source, database, name, error));
  }
  return { failures, lostRights: lost.map(describeRight) };
}

/** The tables for whose rows PostgreSQL calls functions of the user: in an index, a constraint or a generated column. */
const CALLING_TABLES = `
  WITH callers AS (SELECT classid, objid FROM pg_depend WHERE refclassid = 'pg_proc'::regclass AND refobjid IN (SELECT oid FROM ${FUNCTIONS} p)
                   AND classid <> 'pg_trigger'::regclass),
    used AS (SELECT objid FROM callers UNION SELECT refobjid FROM pg_depend JOIN callers USING (classid, objid))
  SELECT c.oid::regclass::text AS name, array_agg(quote_ident(attname) ORDER BY attnum) AS columns
  FROM ${TABLES} c JOIN pg_attribute ON attrelid = c.oid AND attnum > 0 AND NOT attisdropped AND attgenerated = ''
  GROUP BY c.oid HAVING c.oid IN (TABLE used) OR bool_or(atttypid IN (TABLE used))`;

const SAMPLE_ROWS = 10;

interface Trial {
  readonly name: string;
  readonly statement: string;
  readonly isOfTable: boolean;
}

const DENIED = '42501';

/** Lets the owner insert into its table, on the temporary server. A role such as pg_database_owner cannot be altered. */
const LENT_RIGHTS = [
  'GRANT INSERT ON %2$s TO %1$s',
  'GRANT USAGE ON SCHEMA %3$s TO %1$s',
  'ALTER ROLE %1$s BYPASSRLS',
];

/** A function in PL/pgSQL looks up its names only when it runs. So some rows are inserted, and the views are filled. */
async function trials(task: ImportTask, database: string): Promise<readonly Trial[]> {
  const { source, cluster } = task;
  const settings = withoutParsing(await writerSettings(task, database));
  const found: Trial[] = [];
  for (const { name, columns } of await cluster.rows<{ name: string; columns: string[] }>(
    database,
    CALLING_TABLES,
  )) {
    const rows = await source.list(
      database,
      `SELECT ${valuesItem(columns)} FROM ONLY ${name} LIMIT ${SAMPLE_ROWS}`,
    );
    for (const right of LENT_RIGHTS) await rejectionOf(cluster.rows(database, withOwnerOf(name, right)));
    if (rows.length > 0)
      found.push({
        name: `the rows of ${name}`,
        statement: computing(
          settings,
          asOwnerOf(
            name,
            `INSERT INTO ${name} (${columns.join()}) OVERRIDING SYSTEM VALUE VALUES ${rows.join()}`,
          ),
        ),
        isOfTable: true,
      });
  }
  for (const { name, refresh } of await populatedViews({ database, from: source, to: cluster }))
    found.push({ name: `the rows of ${name}`, statement: refresh, isOfTable: false });
  return found;
}

/** Whether the context $1 of an error names the function `p`. */
const IS_IN_CONTEXT = `(strpos($1, 'function "' || proname || '"') > 0 OR strpos($1, 'function ' || oid::regprocedure) > 0)`;

const DEFINERS = `${FUNCTIONS} p WHERE prosecdef AND ${IS_IN_CONTEXT}`;

/** For each function that the context $1 of an error names, a statement that gives it a search path. */
const SEARCH_PATHS = `
  SELECT format('ALTER FUNCTION %s SET search_path = %s', oid::regprocedure,
    (SELECT string_agg(quote_ident(nspname), ', ' ORDER BY n.oid <> pronamespace, nspname <> 'public', nspname) FROM pg_namespace n
     WHERE n.oid IN ${SCHEMAS} AND (n.oid = pronamespace OR nspname = 'public' OR n.oid IN (SELECT extnamespace FROM pg_extension))))
  FROM ${FUNCTIONS} p WHERE prokind = 'f' AND coalesce(proconfig::text, '') !~ 'search_path='
    AND ${IS_IN_CONTEXT}`;

async function explain(
  source: ImportServer,
  database: string,
  name: string,
  error: StatementError,
): Promise<ImportProblem> {
  const isDenied = error.state === DENIED;
  const statements = isDenied ? [] : await source.list(database, SEARCH_PATHS, error.context);
  const other = isDenied
    ? 'Its owner is no superuser in the cluster. Grant it that privilege on the source'
    : 'Correct that on the source, or in the cluster';
  const remedy =
    statements.length > 0
      ? `Replication runs functions without a search path. Run: ${statements.join('; ')}`
      : other;
  return { database, text: `the cluster cannot restore ${name}: ${error.reason}. ${remedy}`, statements };
}
