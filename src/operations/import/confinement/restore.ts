import type { DumpEntry } from '../schema/dump.js';
import { literal, rejectionOf, restoring, WORKER, type ImportServers } from '../servers.js';
import type { ImportTask } from '../task.js';
import { privilegedOwners } from './exposure.js';
import { asWorker } from './statements.js';
import { executing, schemaGrants } from './worker.js';

/** Chooses the role that runs a statement of a dump. The worker owns what it creates, until the rights are carried over. */

export interface Restorer extends ImportServers {
  readonly database: string;
  readonly privileged: readonly string[];
  readonly acceptsFunctions: boolean;
}

export const restorerOf = async (task: ImportTask, database: string): Promise<Restorer> => ({
  source: task.source,
  cluster: task.cluster,
  database,
  privileged: await privilegedOwners(task, database),
  acceptsFunctions: task.operation.acceptsFunctions,
});

export const DENIED = '42501';

/** These have no expression. Many of them need a superuser. */
const INERT =
  /^(ACCESS METHOD|CAST|COLLATION|COMMENT|CONVERSION|EVENT TRIGGER|FOREIGN DATA WRAPPER|OPERATOR.*|PROCEDURAL LANGUAGE|ROW SECURITY|SCHEMA|SECURITY LABEL|SEQUENCE.*|SERVER|(SHELL )?TYPE|TEXT SEARCH .*|TRANSFORM|USER MAPPING)$/;

/** Parsing it can run the check of a domain. A dump qualifies each type that is not built in. */
const CONSTANT_OF_OWN_TYPE = /'\)*::("|\w+\.)/;

export function runsNoCode(type: string, sql: string): boolean {
  const isOnlyParsed =
    type === 'FOREIGN TABLE' ? !sql.includes('GENERATED ALWAYS') : /^(FUNCTION|PROCEDURE)$/.test(type);
  return INERT.test(type) || (isOnlyParsed && !CONSTANT_OF_OWN_TYPE.test(sql));
}

const NEW_DEFINERS = 'pg_proc WHERE xmin = pg_current_xact_id()::xid AND prosecdef';

/** Until the rights are carried over, anybody could call such a function, and it would run as the superuser. */
const CLOSING = executing(
  `SELECT format('REVOKE ALL ON ROUTINE %s FROM PUBLIC', oid::regprocedure) FROM ${NEW_DEFINERS} AND prorettype <> 'trigger'::regtype`,
);
const HANDING_OVER = executing(
  `SELECT format('ALTER ROUTINE %s OWNER TO ${WORKER}', oid::regprocedure) FROM ${NEW_DEFINERS}
   UNION ALL SELECT format('ALTER FOREIGN TABLE %s OWNER TO ${WORKER}', ftrelid::regclass) FROM pg_foreign_table
   WHERE xmin = pg_current_xact_id()::xid`,
);

/**
 * @param entry its `sql` may be another statement for the same object
 * @param around adds settings to the statement
 * @throws StatementError
 */
export async function restoreEntry(
  { cluster, database, privileged, acceptsFunctions }: Restorer,
  { type, schema, owner, sql }: DumpEntry,
  around: (statement: string) => string = (statement) => statement,
): Promise<void> {
  const run = (statement: string): Promise<unknown> => cluster.rows(database, restoring(around(statement)));
  const asSuperuser = async (afterwards: string): Promise<void> => {
    await run(`${sql}\n; ${afterwards}`);
  };
  if (privileged.includes(owner)) return asSuperuser(sql.includes('SECURITY DEFINER') ? CLOSING : '');
  const isInert = runsNoCode(type, sql);
  const grants = executing(schemaGrants(`nspname = ${literal(schema)}`));
  const error = await rejectionOf(
    run(`${grants}; ${isInert ? `SET LOCAL ROLE ${WORKER}; ${sql}` : asWorker(sql)}`),
  );
  if (error === undefined) return;
  // A function can raise this error itself.
  if (error.state === DENIED && (isInert || acceptsFunctions)) return asSuperuser(HANDING_OVER);
  throw error;
}
