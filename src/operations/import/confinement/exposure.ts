import { PgcmError } from '../../../domain/errors.js';
import { describeProblem, type ImportProblem } from '../problems.js';
import { FUNCTIONS, ofUsers, RELATIONS } from '../schema/catalog.js';
import { ident, type ImportServers, some } from '../servers.js';
import type { ImportTask } from '../task.js';
import { isSuperuser, PRIVILEGED_ROLES } from './worker.js';

/**
 * Finds the code that pgcm cannot keep from a superuser's rights:
 * - what the objects of a privileged role call. Only a superuser can restore them, and PostgreSQL analyses them as their owner.
 * - on the source, what event triggers and a superuser's materialized views call, if the import's role is a superuser.
 * - all code on the source, if that role is only a member of a superuser. It cannot create a role with fewer rights.
 */

export const ACCEPT_FUNCTIONS =
  'If you trust the owners with the privileges of a superuser, add --accept-functions';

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
 * $3 tells whether the statements run on the source.
 *
 * PostgreSQL's own functions are missing there, but some of them read files or run queries. So expressions are searched too.
 * @param among a condition on the `id` of the objects to begin with
 */
export const exposedFunctions = (among = 'true'): string => `
  WITH RECURSIVE owners AS (SELECT oid FROM pg_roles WHERE rolname = ANY ($1)),
    trusted AS (SELECT r.oid FROM pg_roles r, pg_roles s WHERE s.rolsuper AND (r.oid = s.oid OR $3 AND pg_has_role(r.oid, s.oid, 'MEMBER'))),
    reached (catalog, id, runs, exposed) AS (
      SELECT catalog, id, runs, $2 OR owner IS NULL OR owner IN (TABLE owners) FROM (
        SELECT 'pg_class'::regclass::oid, oid, relkind <> 'v',
          CASE WHEN NOT ($3 AND relkind = 'm' AND relowner IN (TABLE trusted)) THEN relowner END FROM ${RELATIONS} c
        UNION ALL SELECT 'pg_type'::regclass, oid, true, typowner FROM ${ofUsers('pg_type', 'typnamespace')} t
        UNION ALL SELECT 'pg_proc'::regclass, oid, false, proowner FROM ${FUNCTIONS} p
        UNION ALL SELECT tableoid, oid, true, stxowner FROM pg_statistic_ext
        UNION ALL SELECT tableoid, oid, true, NULL FROM pg_event_trigger WHERE evtenabled IN ('A', 'R') OR $3 AND evtenabled = 'O'
      ) roots (catalog, id, runs, owner) WHERE ${among}
      UNION SELECT next.catalog, next.id, next.runs, exposed OR next.catalog = 'pg_proc'::regclass
          AND EXISTS (SELECT FROM pg_proc WHERE oid = next.id AND prosecdef AND proowner IN (TABLE owners))
      FROM reached r, LATERAL (
        SELECT refclassid, refobjid, NOT (r.catalog = 'pg_type'::regclass AND refclassid = 'pg_class'::regclass) FROM pg_depend
        WHERE (classid, objid) = (r.catalog, r.id) AND (r.runs OR refclassid = 'pg_type'::regclass)
        UNION ALL SELECT classid, objid, r.runs AND NOT (${IS_DORMANT}) FROM pg_depend
        WHERE (refclassid, refobjid) = (r.catalog, r.id) AND (deptype IN ('a', 'i') OR classid = 'pg_cast'::regclass)
      ) next (catalog, id, runs)),
    running AS (SELECT catalog, id FROM reached WHERE runs AND exposed),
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
  const inCluster = await source.list(
    database,
    exposedFunctions(),
    await privilegedOwners(servers, database),
    false,
    false,
  );
  const isConfined = await isSuperuser(source, database);
  const onSource = (await source.has(database, IS_PRIVILEGED))
    ? await source.list(database, exposedFunctions(), [], !isConfined, true)
    : [];
  const problem = (names: readonly string[], where: string, remedy: string): readonly ImportProblem[] =>
    names.length === 0
      ? []
      : [
          {
            text: `ordinary roles could get a superuser's privileges ${where} through these functions: ${some(names, MAX_FUNCTIONS)}. ${remedy}`,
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
      isConfined
        ? `An event trigger or a superuser's materialized view calls them. Give the functions to a superuser, or take that right from ${user}`
        : `The import's role ${user} can become a superuser. Take that membership from it, or make it a superuser`,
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
