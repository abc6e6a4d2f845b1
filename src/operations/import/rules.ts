import { TABLES, NO_IDENTITY, RELATIONS, ofExtensions, FUNCTIONS } from './schema/catalog.js';
import { EXTENSION_TABLES } from './tables/extension-rows.js';
import { DATABASE_RIGHTS } from './rights/connect-rights.js';
import { OWN_PUBLICATIONS } from './tables/publications.js';

/** What `pgcm import check` looks for in each database of the source. */

export interface SourceRule {
  /** A query for `name`, and for the `statement` that cures it, if one does so without harm. */
  readonly sql: string;
  readonly text: string;
  readonly remedy: string;
}

const tables = (condition: string, change = 'NULL'): string =>
  `SELECT oid::regclass::text AS name, 'ALTER TABLE ' || oid::regclass || ' ' || ${change} AS statement FROM ${TABLES} c WHERE ${condition} ORDER BY 1`;

/** The narrowest index of the table `c` that can be its replica identity. */
const USABLE_KEY = `(SELECT 'USING INDEX ' || quote_ident(i.relname) FROM pg_index JOIN pg_class i ON i.oid = indexrelid
  WHERE indrelid = c.oid AND indisunique AND indimmediate AND indisvalid AND indpred IS NULL AND indexprs IS NULL
    AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attnum = ANY (indkey) AND (NOT attnotnull OR attgenerated <> ''))
  ORDER BY indnatts, i.relname LIMIT 1)`;

const FULL_WITHOUT_KEY = `relreplident = 'f' AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary AND indimmediate)`;

/** The tables whose rows replication would have to find by all their columns. */
export const KEYLESS_TABLES = tables(`(${FULL_WITHOUT_KEY}) OR (${NO_IDENTITY} AND ${USABLE_KEY} IS NULL)`);

const READ_TABLES = `(SELECT oid FROM ${TABLES} c UNION SELECT oid FROM ${EXTENSION_TABLES} e)`;

/** Without these privileges, pgcm cannot read the database. */
export const privilegeRules = (user: string): readonly SourceRule[] => [
  {
    sql: `SELECT owner::regrole::text AS name, format('GRANT %s TO %I', owner::regrole, current_user) AS statement
      FROM (SELECT relowner FROM ${RELATIONS} c WHERE relkind IN ('r', 'p', 'm', 'S')
            UNION SELECT datdba FROM pg_database WHERE datname = current_database()) o (owner) WHERE NOT pg_has_role(owner, 'USAGE')`,
    text: `${user} lacks the privileges of these owners`,
    remedy: `For each, run: GRANT OWNER TO ${user}`,
  },
  {
    sql: `SELECT oid::regclass::text AS name, format('GRANT pg_read_all_data TO %I', current_user) AS statement FROM pg_class
      WHERE (oid IN (SELECT unnest(extconfig) FROM pg_extension) OR oid IN ${READ_TABLES} AND pg_has_role(relowner, 'USAGE'))
        AND NOT (has_schema_privilege(relnamespace, 'USAGE') AND has_table_privilege(oid, 'SELECT')) ORDER BY 1`,
    text: `${user} may not read these tables`,
    remedy: `Run: GRANT pg_read_all_data TO ${user}`,
  },
  {
    // The owner is exempt, unless the policies are forced.
    sql: `SELECT oid::regclass::text AS name, format('ALTER ROLE %I BYPASSRLS', current_user) AS statement FROM pg_class
      WHERE oid IN ${READ_TABLES} AND row_security_active(oid) AND (relforcerowsecurity OR oid IN ${ofExtensions('pg_class')}) ORDER BY 1`,
    text: 'row-level security hides rows of these tables',
    remedy: `Run: ALTER ROLE ${user} BYPASSRLS`,
  },
];

/**
 * The source's own publications that have the table `c`, or would have it if it were logged. They can name it, a table
 * that it is a partition of, or the schema of either. PostgreSQL 14 has no catalog for the schemas, but it has pg_depend.
 */
const THEIR_PUBLICATIONS = `pg_publication p WHERE pubname !~ '${OWN_PUBLICATIONS}' AND (puballtables OR EXISTS (
  SELECT FROM pg_depend entry JOIN pg_depend named USING (classid, objid), pg_class t
  WHERE entry.refclassid = 'pg_publication'::regclass AND entry.refobjid = p.oid
    AND t.oid = ANY (c.oid || ARRAY(SELECT relid::oid FROM pg_partition_ancestors(c.oid)))
    AND (named.refclassid, named.refobjid) IN (('pg_class'::regclass, t.oid), ('pg_namespace'::regclass, t.relnamespace))))`;

/** A plugin such as wal2json reads all tables, without a publication. */
const IS_DECODED = `EXISTS (SELECT FROM pg_replication_slots WHERE database = current_database() AND plugin <> 'pgoutput')`;

const OTHERS_READ_ROWS = `(${IS_DECODED} OR EXISTS (SELECT FROM ${THEIR_PUBLICATIONS}))`;
const OTHERS_READ_IDENTITY = `(${IS_DECODED} OR EXISTS (SELECT FROM ${THEIR_PUBLICATIONS} AND (pubupdate OR pubdelete)))`;

const GENERATED = `pg_attribute WHERE attrelid = c.oid AND attgenerated <> ''`;
const GENERATED_IDENTITY = `EXISTS (SELECT FROM ${GENERATED} AND (relreplident = 'f'
  OR attnum IN (SELECT unnest(indkey::int2[]) FROM pg_index WHERE indexrelid = pg_get_replica_identity_index(c.oid))))`;

const LACKS_IDENTITY =
  'publishing these tables would break their updates and deletes, because they have no replica identity';
const FULL_IS_SLOW =
  'REPLICA IDENTITY FULL makes changes slow to apply: each updated or deleted row can cost a scan of its table';

export const OBSTACLE_RULES: readonly SourceRule[] = [
  {
    sql: tables(`${NO_IDENTITY} AND ${USABLE_KEY} IS NOT NULL`, `'REPLICA IDENTITY ' || ${USABLE_KEY}`),
    text: LACKS_IDENTITY,
    remedy:
      'Add a primary key that is not deferrable, or run: ALTER TABLE NAME REPLICA IDENTITY USING INDEX INDEX',
  },
  {
    sql: tables(
      `${NO_IDENTITY} AND ${USABLE_KEY} IS NULL`,
      `CASE WHEN NOT EXISTS (SELECT FROM ${GENERATED}) THEN 'REPLICA IDENTITY FULL' END`,
    ),
    text: LACKS_IDENTITY,
    remedy: `Add a primary key that is not deferrable. Without generated columns, you can also run: ALTER TABLE NAME REPLICA IDENTITY FULL. But ${FULL_IS_SLOW}`,
  },
  {
    sql: tables(
      `${GENERATED_IDENTITY} AND NOT ${OTHERS_READ_IDENTITY}`,
      `'REPLICA IDENTITY ' || ${USABLE_KEY}`,
    ),
    text: 'the replica identity of these tables has a generated column',
    remedy: 'Use a key without one',
  },
  {
    sql: tables(`${GENERATED_IDENTITY} AND ${OTHERS_READ_IDENTITY}`),
    text: 'the replica identity of these tables has a generated column',
    remedy:
      "Use a key without one. But the source's own publications or slots rely on the present identity, so first adapt their row filters, column lists and subscribers",
  },
  {
    sql: tables(`relpersistence = 'u' AND NOT ${OTHERS_READ_ROWS}`, `'SET LOGGED'`),
    text: 'unlogged tables are not replicated',
    remedy: 'Run: ALTER TABLE NAME SET LOGGED. That locks the table while it is rewritten',
  },
  {
    sql: tables(`relpersistence = 'u' AND ${OTHERS_READ_ROWS}`),
    text: 'unlogged tables are not replicated',
    remedy:
      "Once they are logged, the source's own publications or slots send them too, and a subscriber that lacks them stops. Prepare the subscribers, and then run: ALTER TABLE NAME SET LOGGED",
  },
  {
    sql: tables(
      `oid IN (SELECT tgrelid FROM pg_trigger WHERE tgenabled IN ('A', 'R'))`,
      `(SELECT string_agg(format('ENABLE TRIGGER %I', tgname), ', ') FROM pg_trigger WHERE tgrelid = c.oid AND tgenabled = 'A')`,
    ),
    text: 'triggers of these tables would fire again for replicated rows',
    remedy: 'Run: ALTER TABLE NAME ENABLE TRIGGER TRIGGER',
  },
  {
    sql: `SELECT count(*) || ' in all' AS name FROM pg_largeobject_metadata HAVING count(*) > 0`,
    text: 'large objects are not replicated',
    remedy: 'Move them into bytea columns',
  },
  {
    sql: `SELECT subname AS name FROM pg_subscription JOIN pg_database d ON d.oid = subdbid WHERE datname = current_database() AND subenabled`,
    text: 'these subscriptions would go on writing after the switch',
    remedy: 'Disable them, and create them in the cluster afterwards',
  },
  {
    sql: `SELECT role AS name, format('REVOKE GRANT OPTION FOR CONNECT ON DATABASE %I FROM %I', current_database(), role) AS statement
      FROM ${DATABASE_RIGHTS} r WHERE privilege_type = 'CONNECT' AND is_grantable`,
    text: 'these roles can admit others',
    remedy: 'Run: REVOKE GRANT OPTION FOR CONNECT ON DATABASE NAME FROM ROLE',
  },
];

/** With all types that are built from them. A type such as regclass is copied by name, so it keeps its meaning. */
const SERVER_TYPES = `(WITH RECURSIVE parts (whole, part) AS (
    SELECT oid, typbasetype FROM pg_type UNION ALL SELECT oid, typelem FROM pg_type
    UNION ALL SELECT unnest(ARRAY[rngtypid, rngmultitypid]), rngsubtype FROM pg_range
    UNION ALL SELECT reltype, atttypid FROM pg_class JOIN pg_attribute ON attrelid = oid AND attnum > 0 WHERE reltype <> 0),
  found (id) AS (SELECT unnest('{xid,xid8,cid,txid_snapshot,pg_snapshot,pg_lsn,oid,tid}'::regtype[])::oid
    UNION SELECT whole FROM parts JOIN found ON part = id)
  SELECT id FROM found)`;

/** A pattern for calls whose results are often stored as plain numbers or text. */
const SERVER_CALLS = `'[[:<:]](txid_current|pg_current_(xact_id|snapshot|wal_))[a-z_]*"?[[:space:]]*[(]'`;

const OTHER_NUMBERS =
  'The cluster counts differently, so new values can be lower than stored ones, or repeat them. If the application compares them, convert or clear them at the switch';

export const NOTE_RULES: readonly SourceRule[] = [
  {
    sql: `SELECT format('%s.%I', c.oid::regclass, attname) AS name
      FROM pg_class c JOIN pg_attribute ON attrelid = c.oid AND attnum > 0 JOIN pg_type t ON t.oid = atttypid
        LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
      WHERE c.oid IN (SELECT coalesce(pg_partition_root(oid)::oid, oid) FROM ${READ_TABLES} r)
        AND (atttypid IN ${SERVER_TYPES} OR coalesce(pg_get_expr(adbin, adrelid), typdefault) ~ ${SERVER_CALLS}) ORDER BY 1`,
    text: 'these columns store transaction ids, LSNs, OIDs or row addresses that belong to the source',
    remedy: OTHER_NUMBERS,
  },
  {
    sql: `SELECT oid::regprocedure::text AS name FROM ${FUNCTIONS} p
      WHERE coalesce(pg_get_function_sqlbody(oid), prosrc) ~* ${SERVER_CALLS} ORDER BY 1`,
    text: 'these functions may store transaction ids or LSNs that belong to the source',
    remedy: OTHER_NUMBERS,
  },
  {
    sql: tables(FULL_WITHOUT_KEY),
    text: 'these tables have no key for replication',
    remedy: `${FULL_IS_SLOW}. If a large one gets updates or deletes, add a primary key`,
  },
  {
    sql: `SELECT oid::regclass::text AS name FROM pg_class WHERE relkind = 'r' AND oid IN ${ofExtensions('pg_class')}
      AND oid NOT IN (SELECT oid FROM ${EXTENSION_TABLES} e) ORDER BY 1`,
    text: 'these tables belong to extensions, so their rows are neither copied nor compared',
    remedy: 'If you need their data, copy it after the switch',
  },
  {
    sql: `SELECT pubname AS name FROM pg_publication WHERE pubname !~ '${OWN_PUBLICATIONS}'`,
    text: 'publications are not copied',
    remedy: 'Create them after the switch',
  },
  {
    sql: `SELECT oid::regprocedure::text AS name FROM ${FUNCTIONS} p WHERE prosecdef
      AND proowner IN (SELECT oid FROM pg_roles WHERE rolname = 'postgres' AND NOT rolsuper)`,
    text: 'these functions run as postgres, which is a superuser in the cluster',
    remedy: 'Give them another owner',
  },
];
