import { PgcmError } from '../../domain/errors.js';
import { onBoth, OWN, some, type Flow, type ImportServer } from './servers.js';

/** Logical replication carries no change of the schema, so pgcm compares the two schemas. */

const SCHEMAS = `(SELECT oid FROM pg_namespace WHERE nspname !~ '^pg_' AND nspname NOT IN ('information_schema', '${OWN}'))`;

/** The rows of a catalog that belong neither to PostgreSQL, nor to an extension, nor to pgcm. */
const ofUsers = (catalog: string, schema: string): string =>
  `(SELECT * FROM ${catalog} WHERE ${schema} IN ${SCHEMAS}
    AND oid NOT IN (SELECT objid FROM pg_depend WHERE classid = '${catalog}'::regclass AND deptype = 'e'))`;

export const RELATIONS = ofUsers('pg_class', 'relnamespace');
export const FUNCTIONS = ofUsers('pg_proc', 'pronamespace');
export const TABLES = `(SELECT * FROM ${RELATIONS} c WHERE relkind = 'r')`;

/** A condition on TABLES. Publishing such a table breaks its updates and deletes. */
export const NO_IDENTITY = `relreplident <> 'f' AND pg_get_replica_identity_index(oid) IS NULL`;

/** Without the owner's privileges and MAINTAIN, which depend on the version. */
const rights = (acl: string, owner: string): string =>
  `ARRAY(SELECT (grantee::regrole || privilege_type) COLLATE "C" FROM aclexplode(${acl})
         WHERE grantee <> ${owner} AND privilege_type <> 'MAINTAIN' ORDER BY 1), ${owner}::regrole`;

/** pg_dump copies the rows that users have added to the tables of an extension. Only its owner could publish them. */
const EXTENSION_ROWS = `
  SELECT 'the rows of ' || t.id::regclass AS name, query_to_xml(format(
    'SELECT sum(hashtextextended(ROW(t.*)::text, 0)) FROM (SELECT * FROM %s %s) t', t.id::regclass, t.condition), false, true, '')::text AS rows
  FROM pg_extension, unnest(extconfig, extcondition) t (id, condition) JOIN pg_class c ON c.oid = t.id AND relkind = 'r'`;

const OBJECTS = `
  WITH r AS ${RELATIONS}
  SELECT left(md5(definition), 16) || name FROM (
    SELECT oid::regclass::text, ROW(relkind, relpersistence, relrowsecurity, relforcerowsecurity, relreplident, reloptions,
      ${rights('relacl', 'relowner')}, pg_get_expr(relpartbound, oid),
      CASE WHEN relkind IN ('i', 'I') THEN pg_get_indexdef(oid) END,
      ARRAY(SELECT inhparent::regclass FROM pg_inherits WHERE inhrelid = r.oid ORDER BY inhseqno),
      (SELECT ROW(seqtypid, seqincrement, seqmin, seqmax, seqcycle) FROM pg_sequence WHERE seqrelid = r.oid),
      ARRAY(SELECT ROW(attname, format_type(atttypid, atttypmod), attnotnull, attidentity, attgenerated, attacl,
                       attcollation::regcollation, pg_get_expr(adbin, adrelid))::text
            FROM pg_attribute LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
            WHERE attrelid = r.oid AND attnum > 0 AND NOT attisdropped AND relkind NOT IN ('i', 'I', 'S') ORDER BY attname))::text FROM r
    UNION ALL SELECT ev_class::regclass::text, ROW(ev_enabled, pg_get_ruledef(oid))::text FROM pg_rewrite WHERE ev_class IN (SELECT oid FROM r)
    UNION ALL SELECT 'the constraint ' || conname, ROW(conrelid::regclass, contypid::regtype, pg_get_constraintdef(oid))::text
      FROM pg_constraint WHERE connamespace IN ${SCHEMAS} AND contype <> 'n' AND conparentid = 0
    UNION ALL SELECT 'the trigger ' || tgname, ROW(tgenabled, pg_get_triggerdef(oid))::text
      FROM pg_trigger WHERE NOT tgisinternal AND tgrelid IN (SELECT oid FROM r)
    UNION ALL SELECT 'the policy ' || policyname, p::text FROM pg_policies p WHERE schemaname !~ '^pg_'
    UNION ALL SELECT oid::regprocedure::text,
      ROW(CASE WHEN prokind <> 'a' THEN pg_get_functiondef(oid) END, ${rights('proacl', 'proowner')})::text FROM ${FUNCTIONS} p
    UNION ALL SELECT 'the type ' || oid::regtype, ROW(typtype, typbasetype::regtype, typnotnull, typdefault,
      ARRAY(SELECT enumlabel FROM pg_enum WHERE enumtypid = t.oid ORDER BY enumsortorder))::text
      FROM ${ofUsers('pg_type', 'typnamespace')} t WHERE typtype IN ('d', 'e', 'r')
    UNION ALL SELECT 'the schema ' || nspname, ROW(${rights('nspacl', 'nspowner')})::text FROM pg_namespace WHERE oid IN ${SCHEMAS}
    UNION ALL SELECT 'the default privileges of ' || defaclrole::regrole,
      ROW(defaclnamespace::regnamespace, defaclobjtype, ${rights('defaclacl', 'defaclrole')})::text FROM pg_default_acl
    UNION ALL SELECT 'the extension ' || extname, extversion FROM pg_extension
    UNION ALL ${EXTENSION_ROWS}
  ) AS objects (name, definition)`;

const HASH_LENGTH = 16;

/** One line for each object: the hash of its definition, and its name. */
export const objectsOf = (server: ImportServer, database: string): Promise<readonly string[]> =>
  server.list(database, OBJECTS);

function without(all: readonly string[], others: readonly string[]): readonly string[] {
  const known = new Set(others);
  return all.filter((one) => !known.has(one));
}

/** Each line gets a first letter for the side that has it. */
const differences = (source: readonly string[], cluster: readonly string[]): readonly string[] => [
  ...without(source, cluster).map((line) => `s${line}`),
  ...without(cluster, source).map((line) => `c${line}`),
];

/** Two versions print some definitions differently. What differs right after the copy is not a change. */
export async function acceptDifferences({ database, to }: Flow, copied: readonly string[]): Promise<void> {
  const found = differences(copied, await objectsOf(to, database));
  await to.rows(database, `CREATE TABLE ${OWN}.differences AS SELECT unnest($1::text[]) AS line`, found);
}

/** @throws PgcmError `refused` if the schemas differ, or if some data is not replicated */
export async function requireSameSchema(flow: Flow): Promise<void> {
  const { database, from, to } = flow;
  const [source, cluster] = from.side === 'source' ? [from, to] : [to, from];
  const refuse = (text: string): never => {
    throw new PgcmError('refused', `database ${database}: ${text}`);
  };
  const unpublished = await from.list(
    database,
    `SELECT oid::regclass::text FROM ${TABLES} c WHERE oid NOT IN
       (SELECT prrelid FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid WHERE pubname = '${OWN}')
     UNION ALL SELECT 'large objects' WHERE EXISTS (SELECT FROM pg_largeobject_metadata)`,
  );
  const anew = from === source ? ', or run pgcm cancel import, and copy again' : '';
  const remedy = `Drop them. Or create each table, with a key, on ${to.title} too, and then run on ${from.title}: ALTER PUBLICATION ${OWN} ADD TABLE NAME`;
  if (unpublished.length > 0)
    refuse(`these are new on ${from.title}, and not replicated: ${some(unpublished)}. ${remedy}`);
  const [ofSource, ofCluster] = await Promise.all([
    objectsOf(source, database),
    objectsOf(cluster, database),
  ]);
  const found = differences(ofSource, ofCluster);
  const accepted = await cluster.list(database, `SELECT line FROM ${OWN}.differences`);
  const names = (lines: readonly string[]): readonly string[] =>
    lines.map((line) => line.slice(1 + HASH_LENGTH));
  // If only one half of an accepted difference is left, the object was dropped on the other side.
  const left = new Set(names(found));
  const halved = names(without(accepted, found)).filter((name) => left.has(name));
  const changed = [...new Set([...names(without(found, accepted)), ...halved])];
  if (changed.length > 0)
    refuse(`the two schemas differ in ${some(changed)}. Make the same change on both sides${anew}`);
  // A subscription silently discards the changes of a table that it does not know.
  const ignored = await to.list(
    database,
    `SELECT oid::regclass::text FROM ${TABLES} c WHERE oid NOT IN (SELECT srrelid FROM pg_subscription_rel WHERE srsubstate = 'r')`,
  );
  if (ignored.length > 0)
    refuse(
      `${to.title} does not receive ${some(ignored)}. Run there: ALTER SUBSCRIPTION ${OWN} REFRESH PUBLICATION`,
    );
}

const CATALOGS =
  `class attribute attrdef inherits sequence rewrite constraint trigger policy proc type enum namespace
  default_acl extension publication_rel subscription_rel largeobject_metadata`.split(/\s+/);

const STAMP = `SELECT ROW(${CATALOGS.map((name) => `(SELECT ROW(count(*), sum(xmin::text::int8)) FROM pg_${name})`).join()},
  ARRAY(SELECT rows FROM (${EXTENSION_ROWS}) e))::text`;

/** Changes whenever the result of `requireSameSchema` could, and is much quicker. */
export const schemaStamp = async (flow: Flow): Promise<string> =>
  (await onBoth(flow, (server) => server.value(flow.database, STAMP))).join();

/** The types of columns that have another OID on each side. A domain is sent as its base type. */
export function renumberedTypes(server: ImportServer, database: string): Promise<readonly string[]> {
  return server.list(
    database,
    `SELECT oid::regtype::text FROM pg_type WHERE oid >= 16384 AND typtype <> 'd' AND oid IN (
       SELECT atttypid FROM pg_attribute JOIN ${RELATIONS} c ON c.oid = attrelid AND relkind NOT IN ('i', 'I')
       UNION SELECT typbasetype FROM pg_type) ORDER BY 1`,
  );
}

export const typesWarning = (database: string, types: readonly string[]): string =>
  `database ${database}: these types have other OIDs on the other side: ${some(types)}. Drivers that remember OIDs then fail, or return plain strings. Restart the applications right after each switch, and confirm that with --accept-new-types`;
