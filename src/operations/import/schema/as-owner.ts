import { OWN, literal } from '../servers.js';
import { RELATIONS, SERVER_VERSION, FUNCTIONS, TABLES } from './catalog.js';

/**
 * A table's checks, indexes and generated columns call functions that its owner has chosen. PostgreSQL switches to that
 * owner for CREATE INDEX, REINDEX, ANALYZE and REFRESH, and since version 16 in the workers of a subscription.
 */

/** The tables into which a worker could not write as their owner. One of them makes all workers keep pgcm's role. */
export const RESTRICTED_TABLES = `${TABLES} c, unnest('{SELECT,INSERT,UPDATE,DELETE,TRUNCATE}'::text[]) privilege
  WHERE relforcerowsecurity OR NOT has_table_privilege(relowner, oid, privilege)`;

/** Whether the workers of pgcm's subscription on this server act as the owners of the tables. */
export const APPLIES_AS_OWNER = `(${SERVER_VERSION} >= 160000 AND NOT EXISTS (SELECT FROM ${RESTRICTED_TABLES}))`;

/**
 * Runs `sql` in the cluster as the owner of `table`. A function could undo SET ROLE with RESET ROLE. REFRESH is a
 * security-restricted operation: it forbids that, and takes back each change of a setting.
 */
export function asOwnerOf(table: string, sql: string): string {
  const name = `${OWN}.as_owner`;
  const body = literal(`BEGIN EXECUTE ${literal(sql)}; RETURN true; END`);
  return `CREATE FUNCTION ${name}() RETURNS bool LANGUAGE plpgsql AS ${body}; GRANT EXECUTE ON FUNCTION ${name} TO PUBLIC;
    CREATE MATERIALIZED VIEW ${name} AS SELECT ${name}() WITH NO DATA;
    ${withOwnerOf(table, `ALTER MATERIALIZED VIEW ${name} OWNER TO %1$s`)};
    REFRESH MATERIALIZED VIEW ${name}; DROP FUNCTION ${name} CASCADE`;
}

/** @param template statements, in which %1$s is the owner, %2$s the table, and %3$s its schema */
export const withOwnerOf = (table: string, template: string): string =>
  `DO ${literal(`BEGIN EXECUTE (SELECT pg_catalog.format(${literal(template)}, relowner::pg_catalog.regrole, oid::pg_catalog.regclass,
    relnamespace::pg_catalog.regnamespace) FROM pg_catalog.pg_class WHERE oid OPERATOR(pg_catalog.=) ${literal(table)}::pg_catalog.regclass); END`)}`;

/**
 * On the source: the functions of ordinary roles that an import can run as a superuser. The source has the lower version,
 * and receives the changes on the way back.
 *
 * Even if the workers act as the owners, only the checks of tables are safe. The checks of domains and casts run in
 * pgcm's own statements, and the planner evaluates an IMMUTABLE call with constant arguments as the session's role.
 */
export const EXPOSED_FUNCTIONS = `
  WITH RECURSIVE called (catalog, id, "isByOwner") AS (
      SELECT refclassid, refobjid, ${APPLIES_AS_OWNER} AND coalesce(NOT rolsuper AND rolname <> 'postgres', false)
      FROM pg_depend LEFT JOIN pg_constraint k ON (k.tableoid, k.oid) = (classid, objid)
        LEFT JOIN ${RELATIONS} c ON c.oid = conrelid LEFT JOIN pg_roles r ON r.oid = relowner
      WHERE refclassid IN ('pg_proc'::regclass, 'pg_operator'::regclass) AND (
        classid = ANY ('{pg_class,pg_constraint,pg_statistic_ext,pg_cast,pg_amproc,pg_amop}'::regclass[])
        OR classid = 'pg_type'::regclass AND objid IN (SELECT rngtypid FROM pg_range)
        OR classid = 'pg_attrdef'::regclass AND objid IN (SELECT d.oid FROM pg_attrdef d
          JOIN pg_attribute ON (attrelid, attnum, attgenerated) = (adrelid, adnum, 's')))
    UNION SELECT refclassid, refobjid, "isByOwner" AND provolatile IS DISTINCT FROM 'i'
      FROM called JOIN pg_depend ON (classid, objid) = (catalog, id) LEFT JOIN pg_proc p ON (p.tableoid, p.oid) = (catalog, id)
      WHERE refclassid IN ('pg_proc'::regclass, 'pg_operator'::regclass) AND prosecdef IS NOT TRUE)
  SELECT DISTINCT p.oid::regprocedure::text AS name FROM called JOIN ${FUNCTIONS} p ON (catalog, id) = ('pg_proc'::regclass, p.oid)
  WHERE NOT prosecdef AND (provolatile = 'i' OR NOT "isByOwner") AND proowner IN (SELECT oid FROM pg_roles WHERE NOT rolsuper)
  ORDER BY 1`;
