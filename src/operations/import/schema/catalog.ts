import { type Flow, OWN } from '../servers.js';

/** Subqueries for the objects that an import carries: those that belong neither to PostgreSQL, nor to an extension, nor to pgcm. */

export const SCHEMAS = `(SELECT oid FROM pg_namespace WHERE nspname !~ '^pg_' AND nspname NOT IN ('information_schema', '${OWN}'))`;

/** The OIDs in this catalog that belong to an extension. */
export const ofExtensions = (catalog: string): string =>
  `(SELECT objid FROM pg_depend WHERE classid = '${catalog}'::regclass AND deptype = 'e')`;

export const ofUsers = (catalog: string, schema: string): string =>
  `(SELECT * FROM ${catalog} WHERE ${schema} IN ${SCHEMAS} AND oid NOT IN ${ofExtensions(catalog)})`;

/** An extension does not list its indexes, nor the relations behind its composite types. */
export const RELATIONS = `(SELECT * FROM ${ofUsers('pg_class', 'relnamespace')} c WHERE reltype NOT IN ${ofExtensions('pg_type')}
  AND oid NOT IN (SELECT indexrelid FROM pg_index WHERE indrelid IN ${ofExtensions('pg_class')}))`;

export const FUNCTIONS = ofUsers('pg_proc', 'pronamespace');
export const TABLES = `(SELECT * FROM ${RELATIONS} c WHERE relkind = 'r')`;

/** A condition on TABLES. Publishing such a table breaks its updates and deletes. */
export const NO_IDENTITY = `relreplident <> 'f' AND pg_get_replica_identity_index(oid) IS NULL`;

/**
 * Changes whenever a column of the table `c` is added, dropped or altered, even if that is taken back later. A column with
 * privileges of its own counts only by its name and type, because a deploy may grant them again each time.
 */
export const COLUMNS_VERSION = `ARRAY(SELECT CASE WHEN attacl IS NULL THEN xmin::text ELSE ROW(attname, atttypid, atttypmod)::text END
  FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 ORDER BY attnum)`;

/** The roles that count as the server's own. On a managed service, postgres is no superuser, but in the cluster it is. */
export const SUPERUSERS = `(SELECT oid FROM pg_roles WHERE rolsuper OR rolname = 'postgres')`;

/** The word for ALTER and DROP, from the column `type` of pg_identify_object. */
export const OBJECT_KEYWORD = `CASE type WHEN 'statistics object' THEN 'STATISTICS' WHEN 'aggregate' THEN 'ROUTINE'
  ELSE upper(replace(type, '-', ' ') COLLATE "C") END`;

export const SERVER_VERSION = `current_setting('server_version_num')::int`;

/**
 * An upper bound on how often schemas were renamed, or null if the statistics do not tell. PostgreSQL 14 would wait for its
 * collector. A rename is never a HOT update, because the name has an index. A GRANT is one, unless its page is full.
 */
export const SCHEMA_RENAMES = `CASE WHEN ${SERVER_VERSION} >= 150000 AND current_setting('track_counts')::bool THEN (
  SELECT n_tup_upd - n_tup_hot_upd FROM pg_stat_all_tables WHERE relid = 'pg_namespace'::regclass) END`;

/** For the receiving side. Changes with each ALTER SUBSCRIPTION, such as a SKIP. On the source, pgcm may not read it. */
export const subscriptionVersion = ({ to }: Flow): string =>
  to.side === 'source'
    ? `''`
    : `(SELECT s.xmin::text FROM pg_subscription s JOIN pg_database d ON d.oid = subdbid
        WHERE subname = '${OWN}' AND datname = current_database())`;
