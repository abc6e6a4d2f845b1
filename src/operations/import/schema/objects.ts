import { SCHEMAS, SUPERUSERS, ofExtensions, FUNCTIONS, RELATIONS, ofUsers } from './catalog.js';
import type { ImportServer } from '../servers.js';
import { OWN, some } from '../servers.js';

/**
 * Describes the main objects of a schema by queries alone. That finds most migrations at once, and shows what a restore
 * loses, such as the version of an extension. The full comparison is that of the dumps. For privileges, see rights/.
 */

/** The definitions that every version of PostgreSQL must show alike. */
const EXACT = `
  SELECT oid::regclass::text, ROW(relkind, relpersistence, relrowsecurity, relforcerowsecurity, relreplident,
    ARRAY(SELECT option COLLATE "C" FROM unnest(reloptions) option ORDER BY 1),
    ARRAY(SELECT inhparent::regclass FROM pg_inherits WHERE inhrelid = r.oid ORDER BY inhseqno),
    (SELECT ROW(seqtypid, seqincrement, seqmin, seqmax, seqcycle) FROM pg_sequence WHERE seqrelid = r.oid),
    ARRAY(SELECT ROW(attname, format_type(atttypid, atttypmod), attnotnull, attgenerated, attcollation::regcollation,
                     CASE WHEN NOT relispartition THEN attidentity END)::text FROM pg_attribute
          WHERE attrelid = r.oid AND attnum > 0 AND NOT attisdropped AND relkind NOT IN ('i', 'I', 'S') ORDER BY attname))::text FROM r
  UNION ALL SELECT 'the type ' || oid::regtype, ROW(typtype, typbasetype::regtype, typnotnull,
    ARRAY(SELECT enumlabel FROM pg_enum WHERE enumtypid = t.oid ORDER BY enumsortorder))::text FROM t
  UNION ALL SELECT 'the schema ' || nspname, '' FROM pg_namespace WHERE oid IN ${SCHEMAS}
  UNION ALL SELECT 'the version of the extension ' || extname, extversion FROM pg_extension
  UNION ALL SELECT 'the owner of the extension ' || extname, extowner::regrole::text FROM pg_extension
    WHERE extowner NOT IN ${SUPERUSERS} AND extname <> 'plpgsql'
  UNION ALL SELECT 'the event trigger ' || evtname, ROW(evtevent, evtfoid::regproc, evtenabled, evttags)::text FROM pg_event_trigger
    WHERE evtname <> '${OWN}'
  UNION ALL SELECT 'the server ' || srvname, ARRAY(SELECT option COLLATE "C" FROM unnest(srvoptions) option ORDER BY 1)::text
    FROM pg_foreign_server`;

/** The objects in these catalogs are compared only by name. */
const NAMED = ['cast', 'collation', 'operator', 'opclass', 'statistic_ext', 'ts_config', 'ts_dict'];

const named = (catalog: string): string =>
  `SELECT 'the ' || type || ' ' || identity, '' FROM ${catalog} o, pg_identify_object(o.tableoid, o.oid, 0)
   WHERE o.oid >= 16384 AND o.oid NOT IN ${ofExtensions(catalog)} AND coalesce(schema, '') !~ '^pg_'`;

/** SQL that the server prints. The same expression may look different after a restore, or in another version. */
const PRINTED = `
  SELECT oid::regclass::text, ROW(pg_get_expr(relpartbound, oid), CASE WHEN relkind IN ('i', 'I') THEN pg_get_indexdef(oid) END,
    ARRAY(SELECT ROW(attname, pg_get_expr(adbin, adrelid))::text FROM pg_attribute JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
          WHERE attrelid = r.oid ORDER BY attname))::text FROM r
  UNION ALL SELECT ev_class::regclass::text, ROW(ev_enabled, pg_get_ruledef(oid))::text FROM pg_rewrite WHERE ev_class IN (SELECT oid FROM r)
  UNION ALL SELECT 'the constraint ' || conname, ROW(conrelid::regclass, contypid::regtype, pg_get_constraintdef(oid))::text
    FROM pg_constraint WHERE (conrelid IN (SELECT oid FROM r) OR contypid IN (SELECT oid FROM t)) AND contype <> 'n' AND conparentid = 0
  UNION ALL SELECT 'the trigger ' || tgname, ROW(tgenabled, pg_get_triggerdef(oid))::text
    FROM pg_trigger WHERE NOT tgisinternal AND tgparentid = 0 AND tgname <> '${OWN}' AND tgrelid IN (SELECT oid FROM r)
  UNION ALL SELECT 'the policy ' || policyname, p::text FROM pg_policies p WHERE schemaname !~ '^pg_'
  UNION ALL SELECT 'the type ' || oid::regtype, pg_get_expr(typdefaultbin, 0) FROM t WHERE typdefaultbin IS NOT NULL
  UNION ALL SELECT oid::regprocedure::text, CASE WHEN prokind <> 'a' THEN pg_get_functiondef(oid) END FROM ${FUNCTIONS} p`;

/** An invalid index is one whose CREATE INDEX CONCURRENTLY runs or has failed. pg_dump leaves it out too. */
const OBJECTS = `
  WITH r AS (SELECT * FROM ${RELATIONS} c WHERE relkind <> 'i' OR oid NOT IN (SELECT indexrelid FROM pg_index WHERE NOT indisvalid)),
    t AS (SELECT * FROM ${ofUsers('pg_type', 'typnamespace')} t WHERE typtype IN ('d', 'e', 'r'))
  SELECT name, "isPrinted", left(md5(coalesce(definition, '')), 16) AS hash FROM (
    SELECT *, false FROM (${[EXACT, ...NAMED.map((name) => named(`pg_${name}`))].join(' UNION ALL ')}) exact (name, definition)
    UNION ALL SELECT *, true FROM (${PRINTED}) printed (name, definition)
  ) AS objects (name, definition, "isPrinted") ORDER BY 1, 2, 3`;

export interface SchemaObject {
  readonly name: string;
  readonly hash: string;
  readonly isPrinted: boolean;
}

export const objectsOf = (server: ImportServer, database: string): Promise<readonly SchemaObject[]> =>
  server.rows(database, OBJECTS);

/** An object that the two sides show differently. */
export interface SchemaDifference {
  readonly name: string;
  /** Changes if the object changes on either side. */
  readonly id: string;
  /** Whether both sides have the object, and only its printed SQL differs. */
  readonly isPrinted: boolean;
}

export function differencesOf(
  source: readonly SchemaObject[],
  cluster: readonly SchemaObject[],
): readonly SchemaDifference[] {
  const onlyIn = (side: readonly SchemaObject[], other: readonly SchemaObject[]): readonly SchemaObject[] => {
    const known = new Set(other.map(({ hash, name }) => hash + name));
    return side.filter(({ hash, name }) => !known.has(hash + name));
  };
  const sides = [onlyIn(source, cluster), onlyIn(cluster, source)];
  return [...new Set(sides.flat().map(({ name }) => name))].map((name) => {
    const versions = sides.map((side) => side.filter((one) => one.name === name));
    return {
      name,
      id: JSON.stringify([name, ...versions.map((side) => side.map(({ hash }) => hash))]),
      isPrinted: versions[0]?.length === versions[1]?.length && versions.flat().every((one) => one.isPrinted),
    };
  });
}

/** The types of columns that have another OID on each side. A domain is sent as its base type. */
export function renumberedTypes(server: ImportServer, database: string): Promise<readonly string[]> {
  return server.list(
    database,
    `SELECT oid::regtype::text FROM pg_type WHERE oid >= 16384 AND typtype <> 'd' AND oid IN (
       SELECT atttypid FROM pg_attribute JOIN ${RELATIONS} c ON c.oid = attrelid AND relkind NOT IN ('i', 'I')
       UNION SELECT typbasetype FROM pg_type) ORDER BY 1`,
  );
}

export const typesWarning = (types: readonly string[]): string =>
  `these types have other OIDs on the other side: ${some(types)}. Drivers that remember OIDs then fail, or return plain strings. Restart the applications right after each switch, and confirm that with --accept-new-types`;
