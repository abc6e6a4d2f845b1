import { CLOSED_SETTING } from '../rights/connect-rights.js';
import { type Flow, onBoth, OWN } from '../servers.js';
import { ofExtensions, SCHEMA_RENAMES, SCHEMAS, subscriptionVersion } from './catalog.js';

/** Tells whether the catalogs have changed on either side. That is much quicker than comparing them, so it fits into the pause. */

const made = (column: string): string => `${column} >= 16384`;
const inSchemas = (column: string): string => `${made('oid')} AND ${column} IN (TABLE schemas)`;
const ofRelations = (column: string): string => `${made(column)} AND ${column} IN (TABLE relations)`;

/**
 * The catalogs of the objects that applications replace, or drop and create again, in their daily work. Each has the
 * columns that define an object, without any OID, and a condition that leaves out temporary objects and pgcm's.
 */
const DEFINITIONS: Readonly<Record<string, readonly [columns: string, condition: string]>> = {
  namespace: ['nspname', 'oid IN (TABLE schemas)'],
  class: [
    `oid::regclass, relkind, reloftype::regtype, relam, relpersistence, relrowsecurity, relforcerowsecurity, relreplident, reloptions,
     pg_get_expr(relpartbound, oid), pg_get_partkeydef(oid), (SELECT reloptions FROM pg_class WHERE oid = t.reltoastrelid)`,
    ofRelations('oid'),
  ],
  type: [
    `oid::regtype, typtype, format_type(typbasetype, typtypmod), typnotnull, typcollation, typdefault, typstorage,
     typreceive, typsend, typmodin, typmodout, typanalyze, typsubscript`,
    `${inSchemas('typnamespace')} AND typrelid = 0 AND typarray <> 0`,
  ],
  enum: [
    'enumtypid::regtype, enumsortorder, enumlabel',
    `pg_identify_object('pg_type'::regclass, enumtypid, 0)::text !~ 'pg_temp'`,
  ],
  proc: [
    `oid::regprocedure, proparallel, CASE prokind WHEN 'a' THEN pg_get_function_arguments(oid) ELSE pg_get_functiondef(oid) END`,
    `${made('oid')} AND oid NOT IN ${ofExtensions('pg_proc')} AND pronamespace IN (TABLE schemas)`,
  ],
  aggregate: ['aggfnoid::regprocedure, t', `${made('aggfnoid::oid')} AND aggfnoid::text !~ '^pg_temp'`],
  constraint: [
    'conrelid::regclass, contypid::regtype, conname, conislocal, pg_get_constraintdef(oid)',
    inSchemas('connamespace'),
  ],
  // Recent minor releases of PostgreSQL give a new column the option pg_attver, with another value each time.
  attribute: [
    `attrelid::regclass, attnum, attname, atttypid::regtype, atttypmod, attcollation, attnotnull, attidentity, attgenerated,
     attislocal, attstattarget, attstorage, attcompression, attfdwoptions, ARRAY(SELECT o FROM unnest(attoptions) o WHERE o !~ '^pg_attver=')`,
    `${ofRelations('attrelid')} AND attnum > 0 AND NOT attisdropped`,
  ],
  attrdef: ['adrelid::regclass, adnum, pg_get_expr(adbin, adrelid)', ofRelations('adrelid')],
  index: ['pg_get_indexdef(indexrelid), indisclustered, indisreplident', ofRelations('indexrelid')],
  inherits: ['inhrelid::regclass, inhparent::regclass, inhseqno', ofRelations('inhrelid')],
  sequence: [
    'seqrelid::regclass, seqtypid, seqstart, seqincrement, seqmin, seqmax, seqcache, seqcycle',
    ofRelations('seqrelid'),
  ],
  foreign_table: ['ftrelid::regclass, ftserver, ftoptions', 'true'],
  rewrite: ['ev_enabled, pg_get_ruledef(oid)', ofRelations('ev_class')],
  policy: [
    'polrelid::regclass, polname, polcmd, polpermissive, polroles, pg_get_expr(polqual, polrelid), pg_get_expr(polwithcheck, polrelid)',
    ofRelations('polrelid'),
  ],
  statistic_ext: ['pg_get_statisticsobjdef(oid), stxstattarget', ofRelations('stxrelid')],
  trigger: [
    'tgenabled, pg_get_triggerdef(oid)',
    `${ofRelations('tgrelid')} AND tgname <> '${OWN}' AND (NOT tgisinternal OR tgconstraint = 0)`,
  ],
};

/** The other catalogs from which pg_dump reads a schema. Their whole rows count, except for the rights. */
const DETAILS: Readonly<Record<string, string>> = {
  ...Object.fromEntries(
    'am amop amproc cast collation conversion extension opclass operator opfamily transform ts_config ts_dict ts_parser ts_template foreign_data_wrapper foreign_server language'
      .split(' ')
      .map((name) => [name, made('oid')]),
  ),
  event_trigger: `evtname <> '${OWN}'`,
  range: made('rngtypid'),
  ts_config_map: made('mapcfg'),
  seclabel: 'true',
};

const RIGHTS = `'{fdwacl,srvacl,lanacl,collowner,conowner,evtowner,opcowner,oprowner,opfowner,cfgowner,dictowner,fdwowner,srvowner,lanowner}'::text[]`;

/** The schema public has the OID 2200. */
const COMMENTS = `pg_description WHERE (${made('objoid')} AND classoid <> 'pg_subscription'::regclass OR objoid = 2200)`;

/** OWNED BY, and what belongs to an extension or depends on one. Other dependencies change with the objects themselves. */
const LINKS = `pg_depend t WHERE refclassid = 'pg_extension'::regclass AND deptype <> 'n'
  OR classid = 'pg_class'::regclass AND objid = ANY (ARRAY(SELECT seqrelid FROM pg_sequence JOIN pg_class c ON c.oid = seqrelid AND relpersistence <> 't'))`;

const versions = (from: string): string => `(SELECT ROW(count(*), sum(xmin::text::int8)) FROM ${from})`;
const contents = (columns: string, from: string): string =>
  `(SELECT sum(hashtextextended(ROW(${columns})::text COLLATE "C", 0)) FROM ${from})`;

const MAPPINGS = contents('srvname, usename, umoptions', 'pg_user_mappings');

/** pg_dump leaves out an index that is still being built. */
const SCHEMA_STAMP = `WITH schemas AS ${SCHEMAS}, relations AS (SELECT oid FROM pg_class WHERE ${inSchemas('relnamespace')}
    AND (relkind <> 'i' OR oid NOT IN (SELECT indexrelid FROM pg_index WHERE NOT indisvalid)))
  SELECT ROW(${[
    ...Object.entries(DEFINITIONS).map(([name, [columns, condition]]) =>
      contents(columns, `pg_${name} t WHERE ${condition}`),
    ),
    ...Object.entries(DETAILS).map(([name, condition]) =>
      contents(`to_jsonb(t) - ${RIGHTS}`, `pg_${name} t WHERE ${condition}`),
    ),
    contents(
      'pg_identify_object(classid, objid, 0), pg_identify_object(refclassid, refobjid, refobjsubid), deptype',
      LINKS,
    ),
    MAPPINGS,
  ].join()})::text`;

const COMMENTED = 'pg_identify_object(classoid, objoid, objsubid)::text';
const COMMENT_STAMP = contents(`${COMMENTED}, description`, `${COMMENTS} AND ${COMMENTED} !~ 'pg_temp'`);

const OTHERS = ['default_acl', 'publication_rel', 'subscription_rel', 'largeobject_metadata', 'auth_members'];

const CATALOG_STAMP = `SELECT ROW(${[
  ...[...Object.keys(DEFINITIONS), ...OTHERS].map((name) => `pg_${name}`),
  ...Object.entries(DETAILS).map(([name, condition]) => `pg_${name} WHERE ${condition}`),
  COMMENTS,
  LINKS,
]
  .map(versions)
  .join()}, ${MAPPINGS},
  (SELECT sum(hashtext(r::text)) FROM pg_roles r),
  (SELECT sum(hashtext(ROW(setdatabase, setrole, setting)::text)) FROM pg_db_role_setting, unnest(setconfig) setting
   WHERE setting <> '${CLOSED_SETTING}'))::text`;

const stampOf = async (flow: Flow, sql: string, onSender = sql): Promise<string> =>
  (await onBoth(flow, (server) => server.value(flow.database, server === flow.from ? onSender : sql))).join();

/**
 * Changes with the schema, the files of the tables, the rights, the cluster's subscription, and each temporary table. It
 * counts renames too, because a session may report them only when the pause ends it.
 */
export const catalogStamp = (flow: Flow): Promise<string> =>
  stampOf(
    flow,
    `${CATALOG_STAMP} || concat(${subscriptionVersion(flow)})`,
    `${CATALOG_STAMP} || concat(${SCHEMA_RENAMES})`,
  );

/** Changes only if a definition ends up different. It takes longer. On the way back, comments may differ. */
export const schemaStamp = (flow: Flow): Promise<string> =>
  stampOf(flow, flow.to.side === 'source' ? SCHEMA_STAMP : `${SCHEMA_STAMP} || concat(${COMMENT_STAMP})`);
