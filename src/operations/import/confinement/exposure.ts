import { PgcmError } from '../../../domain/errors.js';
import { describeProblem, type ImportProblem } from '../problems.js';
import { FUNCTIONS, ofUsers, RELATIONS } from '../schema/catalog.js';
import { ident, type ImportServers, some } from '../servers.js';
import type { ImportTask } from '../task.js';
import { PRIVILEGED_ROLES } from './worker.js';

/**
 * Finds the code that pgcm cannot keep from a superuser's rights:
 * - what the objects of a privileged role call. Only a superuser can restore them, and PostgreSQL analyses them as their owner.
 * - all code on the source, if the import's role is a superuser there. pgcm has no other role on that side.
 */

export const ACCEPT_FUNCTIONS =
  'If you trust the owners with the rights of a superuser, add --accept-functions';

/**
 * $1 are privileged in the cluster, and $2 tells whether CREATEROLE is. No membership in $3 is carried over. Whoever
 * restores a partition must own its parent too.
 */
const PRIVILEGED_OWNERS = `
  WITH RECURSIVE families (one, other) AS (
      SELECT DISTINCT p.relowner, c.relowner FROM pg_inherits JOIN pg_class p ON p.oid = inhparent JOIN pg_class c ON c.oid = inhrelid),
    links (one, other) AS (SELECT roleid, member FROM pg_auth_members WHERE pg_get_userbyid(roleid) <> ALL ($3)
      UNION SELECT datdba, 'pg_database_owner'::regrole::oid FROM pg_database WHERE datname = current_database()
      UNION TABLE families UNION SELECT other, one FROM families),
    privileged (id) AS (SELECT oid FROM pg_roles WHERE rolname = ANY ($1) OR rolname ~ '^pgcm' OR rolcreaterole AND $2
      UNION SELECT other FROM links JOIN privileged ON one = id)
  SELECT pg_get_userbyid(id) FROM privileged`;

/** The roles of the source whose objects the worker cannot restore: they are privileged in the cluster, or will be. */
export async function privilegedOwners(
  { source, cluster }: ImportServers,
  database: string,
): Promise<readonly string[]> {
  return source.list(
    database,
    PRIVILEGED_OWNERS,
    await cluster.list('postgres', `SELECT pg_get_userbyid(id) FROM ${PRIVILEGED_ROLES} p`),
    (await cluster.version('postgres')) < 16,
    await cluster.list('postgres', 'SELECT rolname FROM pg_roles WHERE rolsuper OR rolreplication'),
  );
}

/** A member of a superuser can become that. */
const IS_PRIVILEGED = `pg_roles WHERE (rolsuper OR rolname ~ '^pg_.*_server_') AND pg_has_role(oid, 'MEMBER')`;

/** No step of an import evaluates these parts of a table. */
const IS_DORMANT = `classid IN ('pg_trigger'::regclass, 'pg_policy'::regclass)
  OR classid = 'pg_rewrite'::regclass AND EXISTS (SELECT FROM pg_rewrite WHERE oid = objid AND ev_type <> '1')
  OR classid = 'pg_attrdef'::regclass AND EXISTS (SELECT FROM pg_attrdef d
    JOIN pg_attribute ON (attrelid, attnum, attgenerated) = (adrelid, adnum, '') WHERE d.oid = objid)`;

/**
 * Follows pg_depend from each object to its parts, and to what it uses. An object that does not run is still parsed, and a
 * constant in it runs the checks of its type. `exposed`: its code gets the rights of a role in $1, or any code does ($2).
 *
 * PostgreSQL's own functions are missing there, but some of them read files or run queries. So expressions are searched too.
 */
const EXPOSED_FUNCTIONS = `
  WITH RECURSIVE owners AS (SELECT oid FROM pg_roles WHERE rolname = ANY ($1)),
    trusted AS (SELECT r.oid FROM pg_roles r, pg_roles s WHERE s.rolsuper AND (r.oid = s.oid OR $2 AND pg_has_role(r.oid, s.oid, 'MEMBER'))),
    reached (catalog, id, runs, exposed) AS (
      SELECT catalog, id, runs, $2 OR owner IN (TABLE owners) FROM (
        SELECT 'pg_class'::regclass::oid, oid, relkind <> 'v', relowner FROM ${RELATIONS} c
        UNION ALL SELECT 'pg_type'::regclass, oid, true, typowner FROM ${ofUsers('pg_type', 'typnamespace')} t
        UNION ALL SELECT 'pg_proc'::regclass, oid, false, proowner FROM ${FUNCTIONS} p
        UNION ALL SELECT tableoid, oid, true, stxowner FROM pg_statistic_ext
        UNION ALL SELECT tableoid, oid, true, NULL FROM pg_event_trigger WHERE evtenabled IN ('A', 'R') OR $2 AND evtenabled = 'O'
      ) roots (catalog, id, runs, owner)
      UNION SELECT next.catalog, next.id, next.runs, exposed IS NOT FALSE OR next.catalog = 'pg_proc'::regclass
          AND EXISTS (SELECT FROM pg_proc WHERE oid = next.id AND prosecdef AND proowner IN (TABLE owners))
      FROM reached r, LATERAL (
        SELECT refclassid, refobjid, NOT (r.catalog = 'pg_type'::regclass AND refclassid = 'pg_class'::regclass) FROM pg_depend
        WHERE (classid, objid) = (r.catalog, r.id) AND (r.runs OR refclassid = 'pg_type'::regclass)
        UNION ALL SELECT classid, objid, r.runs AND NOT (${IS_DORMANT}) FROM pg_depend
        WHERE (refclassid, refobjid) = (r.catalog, r.id) AND (deptype IN ('a', 'i') OR classid = 'pg_cast'::regclass)
      ) next (catalog, id, runs)),
    running AS (SELECT catalog, id FROM reached WHERE runs AND exposed IS NOT FALSE),
    expressions (catalog, id, tree, owner) AS (
      SELECT k.tableoid, k.oid, conbin, coalesce(relowner, typowner) FROM pg_constraint k
        LEFT JOIN pg_class c ON c.oid = conrelid LEFT JOIN pg_type t ON t.oid = contypid
      UNION ALL SELECT w.tableoid, w.oid, ev_action, relowner FROM pg_rewrite w JOIN pg_class c ON c.oid = ev_class)
  SELECT p.oid::regprocedure::text FROM running JOIN pg_proc p ON (p.tableoid, p.oid) = (catalog, id)
  WHERE proowner NOT IN (TABLE trusted) AND prolang IN (SELECT oid FROM pg_language WHERE lanpltrusted)
  UNION SELECT p.oid::regprocedure::text FROM running JOIN expressions USING (catalog, id),
    regexp_matches(tree::text, 'funcid ([0-9]+)', 'g') call JOIN pg_proc p ON p.oid = call[1]::oid
  WHERE owner NOT IN (TABLE trusted) AND (provolatile = 'v' OR proname ~ '_to_xml')
    AND p.oid::regproc::text !~ '^(clock_timestamp|gen_random_uuid|(pg_catalog.)?random)$'
  ORDER BY 1`;

/** The text is a part of the operation's record in etcd. */
const MAX_FUNCTIONS = 100;

/** Reads only the catalogs. @returns what the administrator must accept before any table is touched, on either side */
export async function exposures(servers: ImportServers, database: string): Promise<readonly ImportProblem[]> {
  const { source } = servers;
  const user = ident(source.login.user);
  const exposed = (owners: readonly string[], isAll: boolean): Promise<readonly string[]> =>
    source.list(database, EXPOSED_FUNCTIONS, owners, isAll);
  const inCluster = await exposed(await privilegedOwners(servers, database), false);
  const onSource = (await source.has(database, IS_PRIVILEGED)) ? await exposed([], true) : [];
  const problem = (names: readonly string[], where: string, remedy: string): readonly ImportProblem[] =>
    names.length === 0
      ? []
      : [
          {
            text: `ordinary roles could get a superuser's rights ${where} through these functions: ${some(names, MAX_FUNCTIONS)}. ${remedy}`,
          },
        ];
  return [
    ...problem(
      inCluster,
      'in the cluster',
      'Objects of a privileged role, such as postgres, call them. Give those objects to an ordinary role',
    ),
    ...problem(
      onSource,
      'on the source',
      `The import's role ${user} is a superuser there, or can become one. Take that from it, though the way back needs it before PostgreSQL 16`,
    ),
  ];
}

export const asObstacle = ({ text }: ImportProblem): ImportProblem => ({
  text: `${text}. ${ACCEPT_FUNCTIONS}`,
});

/** For a schema that may have changed since the check. @throws PgcmError `refused` */
export async function requireConfined(task: ImportTask, database: string): Promise<void> {
  if (task.operation.acceptsFunctions) return;
  const found = (await exposures(task, database)).map(asObstacle);
  if (found.length > 0)
    throw new PgcmError('refused', found.map((one) => describeProblem({ ...one, database })).join('; '));
}
