import { CLOSED_SETTING } from '../rights/connect-rights.js';
import { type Flow, onBoth, OWN } from '../servers.js';
import { SCHEMAS } from './catalog.js';

/** Tells whether the catalogs have changed on either side. That is much quicker than comparing them, so it fits into the pause. */

const made = (column: string): string => `${column} >= 16384`;
const inSchemas = (column: string): string => `${made('oid')} AND ${column} IN (TABLE schemas)`;
const ofRelations = (column: string): string => `${made(column)} AND ${column} IN (TABLE relations)`;

/** The catalogs from which pg_dump reads a schema, each with a condition that leaves out temporary objects and pgcm's. */
const DEFINITIONS: Readonly<Record<string, string>> = {
  namespace: 'oid IN (TABLE schemas)',
  class: inSchemas('relnamespace'),
  type: `${inSchemas('typnamespace')} AND typrelid = 0 AND typarray <> 0`,
  proc: inSchemas('pronamespace'),
  constraint: inSchemas('connamespace'),
  attribute: `${ofRelations('attrelid')} AND attnum > 0`,
  attrdef: ofRelations('adrelid'),
  index: ofRelations('indrelid'),
  inherits: ofRelations('inhrelid'),
  sequence: ofRelations('seqrelid'),
  rewrite: ofRelations('ev_class'),
  policy: ofRelations('polrelid'),
  statistic_ext: ofRelations('stxrelid'),
  trigger: `${ofRelations('tgrelid')} AND tgname <> '${OWN}'`,
};

/** The rest of them, in which only a migration changes a row. The schema public has the OID 2200. */
const DETAILS: Readonly<Record<string, string>> = {
  ...Object.fromEntries(
    'am amop amproc cast collation conversion enum event_trigger extension opclass operator opfamily transform ts_config ts_dict ts_parser ts_template foreign_data_wrapper foreign_server language'
      .split(' ')
      .map((name) => [name, made('oid')]),
  ),
  aggregate: made('aggfnoid::oid'),
  foreign_table: 'true',
  ts_config_map: made('mapcfg'),
  seclabel: 'true',
  description: `${made('objoid')} AND classoid <> 'pg_subscription'::regclass OR objoid = 2200`,
};

/** OWNED BY, and what belongs to an extension or depends on one. Other dependencies change with the objects themselves. */
const LINKS = `pg_depend t WHERE refclassid = 'pg_extension'::regclass AND deptype <> 'n'
  OR classid = 'pg_class'::regclass AND objid = ANY (ARRAY(SELECT seqrelid FROM pg_sequence JOIN pg_class c ON c.oid = seqrelid AND relpersistence <> 't'))`;

/** The rights, and what VACUUM, TRUNCATE, a refresh or pgcm's trigger changes. */
const NO_DEFINITION =
  `relacl nspacl proacl relowner nspowner proowner relfilenode reltoastrelid relpages reltuples relallvisible
  relallfrozen relfrozenxid relminmxid relhasindex relhastriggers relhassubclass relispopulated`.split(/\s+/);

const versions = (from: string): string => `(SELECT ROW(count(*), sum(xmin::text::int8)) FROM ${from})`;
const contents = (from: string): string =>
  `(SELECT sum(jsonb_hash_extended(to_jsonb(t) - '{${NO_DEFINITION.join()}}'::text[], 0)) FROM ${from})`;

/** Applications rewrite the rows of these catalogs without changing a definition. */
const REWRITTEN = ['namespace', 'class', 'proc', 'sequence', 'trigger'];

const COMMON = [
  ...Object.entries(DETAILS).map(([name, condition]) => versions(`pg_${name} WHERE ${condition}`)),
  versions(LINKS),
  contents('pg_user_mappings t'),
];

const TOAST_OPTIONS = `(SELECT c.oid, toast.reloptions FROM pg_class c JOIN pg_class toast ON toast.oid = c.reltoastrelid
  WHERE toast.reloptions IS NOT NULL AND c.relpersistence <> 't') t`;

const SCHEMA_STAMP = `WITH schemas AS ${SCHEMAS}, relations AS (SELECT oid FROM pg_class WHERE ${inSchemas('relnamespace')})
  SELECT ROW(${COMMON.join()}, ${contents(TOAST_OPTIONS)}, ${Object.entries(DEFINITIONS)
    .map(([name, condition]) =>
      (REWRITTEN.includes(name) ? contents : versions)(`pg_${name} t WHERE ${condition}`),
    )
    .join()})::text`;

const OTHERS = ['default_acl', 'publication_rel', 'subscription_rel', 'largeobject_metadata', 'auth_members'];

const CATALOG_STAMP = `SELECT ROW(${COMMON.join()}, ${[...Object.keys(DEFINITIONS), ...OTHERS].map((name) => versions(`pg_${name}`)).join()},
  (SELECT sum(hashtext(r::text)) FROM pg_roles r),
  (SELECT sum(hashtext(ROW(setdatabase, setrole, setting)::text)) FROM pg_db_role_setting, unnest(setconfig) setting
   WHERE setting <> '${CLOSED_SETTING}'))::text`;

const stampOf = async (flow: Flow, sql: string): Promise<string> =>
  (await onBoth(flow, (server) => server.value(flow.database, sql))).join();

/** Changes with the schema, the files of the tables, the rights, and each temporary table. */
export const catalogStamp = (flow: Flow): Promise<string> => stampOf(flow, CATALOG_STAMP);

/** Changes with the schema, but not with the daily work of an application. It takes longer. */
export const schemaStamp = (flow: Flow): Promise<string> => stampOf(flow, SCHEMA_STAMP);
