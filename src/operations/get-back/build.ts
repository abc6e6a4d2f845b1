import { join } from 'node:path';
import { escapeIdentifier as ident } from 'pg';
import { causeOf, INSUFFICIENT_PRIVILEGE } from '../../adapters/postgres/client/connection.js';
import type { LinkedEntry } from '../../adapters/postgres/import/dump-output.js';
import { asOwners, type Loan, type OwnedStatement } from '../../adapters/postgres/transfer/as-owner.js';
import { readRows, writeRows } from '../../adapters/postgres/transfer/rows.js';
import type { TransferSession } from '../../adapters/postgres/transfer/session.js';
import { describeError, PgcmError } from '../../domain/errors.js';
import { ACCEPT_FUNCTIONS } from '../import/confinement/exposure.js';
import { runsNoCode } from '../import/confinement/restore.js';
import { encodingOf, type CopyDestination, type GetBackJob, type Omission } from './job.js';
import { keyOfObject, type ObjectName } from './objects.js';
import type { StoredRelation } from './relations.js';
import { mixedFamilies, requireNoExposure, resetPrivileges } from './rights.js';

/** Makes the objects of a dump in the cluster, and fills them. Whatever can evaluate an expression runs as its owner. */

export interface Blueprint {
  readonly entries: readonly LinkedEntry[];
  readonly relations: readonly StoredRelation[];
  /** The objects to which today's default privileges may apply. */
  readonly made: readonly ObjectName[];
  /** The OIDs of all objects, or null for the whole database. */
  readonly oids: readonly number[] | null;
}

export interface Built {
  /** By the OID of each table. */
  readonly rows: ReadonlyMap<number, number>;
  readonly omissions: readonly Omission[];
}

/** No owner may run these, and they evaluate nothing. */
const FOR_SUPERUSER = /^(ACL|DEFAULT ACL|EXTENSION|PUBLICATION.*)$/;
/** These open a table, which evaluates the constant calls in its partition key. */
const OPENS_TABLE = /^(SEQUENCE.*|ROW SECURITY)$/;

const SPANS_FAMILY = /^(TABLE ATTACH|INDEX ATTACH|TRIGGER)$/;

/** A superuser may have made these for an owner who lacks the privilege. */
const LOANS = `
  SELECT tableoid AS catalog, oid, 'REFERENCES' AS privilege, 'TABLE' AS kind, confrelid::regclass::text AS name FROM pg_constraint WHERE contype = 'f'
  UNION ALL SELECT tableoid, oid, 'EXECUTE', 'FUNCTION', tgfoid::regprocedure::text FROM pg_trigger WHERE NOT tgisinternal`;

/** The folders of the cluster's tablespaces, below the data directory. '' is that of the session's database. */
const FOLDERS = `
  SELECT name, CASE spcname WHEN 'pg_default' THEN 'base' ELSE 'pg_tblspc/' || t.oid END AS folder
  FROM pg_tablespace t, pg_database d, unnest(ARRAY[spcname::text, CASE WHEN t.oid = dattablespace THEN '' END]) name
  WHERE datname = current_database() AND name IS NOT NULL AND spcname <> 'pg_global'`;

/** Checks the primary's disks, and has them watched. @returns the names of the tablespaces */
export async function requireRoom(
  { options: { dataDirectory }, room }: CopyDestination,
  cluster: TransferSession,
  relations: readonly Pick<StoredRelation, 'tablespace' | 'bytes'>[],
): Promise<ReadonlySet<string>> {
  const rows = await cluster.rows<{ name: string; folder: string }>(FOLDERS);
  const folders = new Map(rows.map(({ name, folder }) => [name, join(dataDirectory, folder)]));
  const byFolder = Map.groupBy(
    relations,
    (one) => folders.get(one.tablespace) ?? folders.get('') ?? dataDirectory,
  );
  await room.require([
    ...[...byFolder].map(([folder, all]) => [folder, sumOf(all.map(({ bytes }) => bytes))] as const),
    // Indexes and temporary files can lie in any tablespace.
    ...[...folders.values(), join(dataDirectory, 'pg_wal')].map((folder) => [folder, 0] as const),
  ]);
  return new Set(folders.keys());
}

export const sumOf = (numbers: Iterable<number>): number => [...numbers].reduce((sum, one) => sum + one, 0);

/** In an open transaction, all of it becomes a part of that. Otherwise it commits step by step. */
export async function build(
  job: GetBackJob,
  old: TransferSession,
  cluster: TransferSession,
  { entries, relations, made, oids }: Blueprint,
): Promise<Built> {
  const { onProgress, acceptsFunctions } = job;
  const tablespaces = await requireRoom(job, cluster, relations);
  const mixed = await mixedFamilies(
    old,
    relations.map(({ oid }) => oid),
  );
  const isMixed = (one: { readonly oid: number }): boolean => mixed.some(({ oid }) => oid === one.oid);
  const superusers = await cluster.list('SELECT rolname FROM pg_roles WHERE rolsuper');
  const requireConfined = async (
    session: TransferSession,
    all: Blueprint['oids'],
    families: readonly number[],
  ): Promise<void> => {
    if (acceptsFunctions) return;
    await requireNoExposure(session, superusers, all);
    if (families.length > 0)
      await requireNoExposure(
        session,
        mixed.map(({ owner }) => owner),
        families,
      );
  };
  await requireConfined(
    old,
    oids,
    mixed.map(({ oid }) => oid),
  );
  const loans = await old.rows<Loan & { catalog: number; oid: number }>(LOANS);
  const mixedTables = new Set(
    entries.filter((entry) => entry.type === 'TABLE' && isMixed(entry)).map(({ id }) => id),
  );
  const rules = { tablespaces, mixedTables, acceptsFunctions, loans: Map.groupBy(loans, keyOfObject) };
  const apply = (test: (entry: LinkedEntry) => boolean): Promise<void> =>
    applyEntries(cluster, entries.filter(test), rules);
  const isLast = ({ type }: LinkedEntry): boolean => type === 'DEFAULT ACL' || type === 'EVENT TRIGGER';
  const last = new Set(entries.filter(isLast).map(({ id }) => id));
  const comesLast = (entry: LinkedEntry): boolean =>
    isLast(entry) || entry.dependencies.some((id) => last.has(id));
  const defines = (entry: LinkedEntry): boolean => entry.type !== 'ACL' && !comesLast(entry);

  onProgress('creating the tables');
  await apply((entry) => defines(entry) && !entry.isPostData);
  // The functions of checks and indexes may look into other schemas.
  await apply(({ type, name }) => type === 'ACL' && name.startsWith('SCHEMA '));
  // The cluster's types and functions may have changed since.
  if (oids !== null)
    await requireConfined(
      cluster,
      await oidsIn(cluster, relations),
      await oidsIn(cluster, relations.filter(isMixed)),
    );
  const rows = await copyRows(job, old, cluster, relations);
  onProgress('building the indexes and constraints');
  await apply((entry) => defines(entry) && entry.isPostData);
  await resetPrivileges(cluster, made);
  await apply(({ type }) => type === 'ACL');
  onProgress('collecting statistics');
  await analyse(cluster, relations);
  const unrefreshed = await refreshViews(job, cluster, { entries, relations });
  await apply(comesLast);
  const gone = new Set(entries.map(({ tablespace }) => tablespace).filter((name) => !tablespaces.has(name)));
  const unlogged = relations.filter(({ isUnlogged, kind }) => isUnlogged && kind === 'r');
  return {
    rows,
    omissions: [
      ...unrefreshed,
      ...[...gone].map((object) => ({ code: 'tablespace', object }) as const),
      ...unlogged.map(({ name }) => ({ code: 'unlogged', object: name }) as const),
    ],
  };
}

const oidsIn = (cluster: TransferSession, relations: readonly StoredRelation[]): Promise<readonly number[]> =>
  cluster.list(
    'SELECT to_regclass(name)::oid FROM unnest($1::text[]) name',
    relations.map(({ name }) => name),
  );

interface Rules {
  readonly tablespaces: ReadonlySet<string>;
  /** The ids of their entries. */
  readonly mixedTables: ReadonlySet<number>;
  readonly acceptsFunctions: boolean;
  readonly loans: ReadonlyMap<string, readonly Loan[]>;
}

function needsSuperuser(
  { id, type, sql, owner, dependencies }: LinkedEntry,
  { mixedTables, acceptsFunctions }: Rules,
): boolean {
  if (acceptsFunctions || owner === '' || FOR_SUPERUSER.test(type)) return true;
  if (type === 'TABLE') return mixedTables.has(id);
  if (SPANS_FAMILY.test(type)) return dependencies.some((one) => mixedTables.has(one));
  return !OPENS_TABLE.test(type) && runsNoCode(type, sql);
}

/** A commit frees the locks of these objects. */
const ENTRIES_IN_STEP = 100;

async function applyEntries(
  cluster: TransferSession,
  entries: readonly LinkedEntry[],
  rules: Rules,
): Promise<void> {
  const step = async (some: readonly LinkedEntry[]): Promise<void> => {
    const waiting: OwnedStatement[] = [];
    for (const entry of some) {
      const statement = statementOf(entry, rules);
      if (needsSuperuser(entry, rules)) {
        await asOwners(cluster, waiting.splice(0)).catch(withAdvice);
        await cluster.run(statement.sql);
      } else waiting.push(statement);
    }
    await asOwners(cluster, waiting).catch(withAdvice);
  };
  for (let at = 0; at < entries.length; at += ENTRIES_IN_STEP)
    await cluster.atomically(() => step(entries.slice(at, at + ENTRIES_IN_STEP)));
}

function withAdvice(error: unknown): never {
  if (causeOf(error) !== INSUFFICIENT_PRIVILEGE) throw error;
  throw new PgcmError(
    'refused',
    `${describeError(error)}. pgcm creates each object as its owner. ${ACCEPT_FUNCTIONS}`,
  );
}

function statementOf(entry: LinkedEntry, rules: Rules): OwnedStatement {
  const { owner, schema, tablespace, sql } = entry;
  const loans: Loan[] = [...(rules.loans.get(keyOfObject(entry)) ?? [])];
  if (schema !== '') loans.push({ privilege: 'CREATE', kind: 'SCHEMA', name: schema });
  if (tablespace === '' || !rules.tablespaces.has(tablespace)) return { owner, sql, loans };
  return {
    owner,
    sql: `SET LOCAL default_tablespace = ${ident(tablespace)}; ${sql}\n; SET LOCAL default_tablespace = ''`,
    loans: [...loans, { privilege: 'CREATE', kind: 'TABLESPACE', name: tablespace }],
  };
}

async function copyRows(
  { onProgress, acceptsFunctions }: GetBackJob,
  old: TransferSession,
  cluster: TransferSession,
  relations: readonly StoredRelation[],
): Promise<ReadonlyMap<number, number>> {
  const [encoding, rows] = [await encodingOf(old), new Map<number, number>()];
  const tables = relations.filter(({ kind }) => kind === 'r');
  const total = sumOf(tables.map(({ heapBytes }) => heapBytes));
  let done = 0;
  for (const table of tables) {
    const onBytes = (sent: number): void =>
      onProgress('copying and comparing the rows', { done: done + Math.min(sent, table.heapBytes), total });
    onBytes(0);
    const trusted = acceptsFunctions ? { ...table, filter: table.filter ?? '' } : table;
    const batches = readRows(old, table, encoding);
    rows.set(
      table.oid,
      (await writeRows(cluster, trusted, { batches, encoding }, onBytes).catch(withAdvice)).rows,
    );
    done += table.heapBytes;
  }
  for (const { name } of relations.filter(({ kind }) => kind === 'S'))
    for (const { value, called } of await old.rows<{ value: string; called: boolean }>(
      `SELECT last_value AS value, is_called AS called FROM ${name}`,
    ))
      await cluster.rows('SELECT setval($1::regclass, $2, $3)', name, value, called);
  return rows;
}

/** A partitioned table includes its partitions. With a foreign one among them, ANALYZE would ask another server. */
function analyse(cluster: TransferSession, relations: readonly StoredRelation[]): Promise<void> {
  const hasForeign = relations.some(({ kind, isPartition }) => kind === 'f' && isPartition);
  const tables = relations.filter(({ kind, isPartition }) =>
    hasForeign ? kind === 'r' : !isPartition && 'rp'.includes(kind),
  );
  return asOwners(
    cluster,
    tables.map(({ owner, name }) => ({ owner, sql: `ANALYZE ${name}` })),
  );
}

/** The dump has the order in which the views need each other. A whole database is not given up for one of them. */
async function refreshViews(
  { signal, onProgress }: GetBackJob,
  cluster: TransferSession,
  { entries, relations }: Pick<Blueprint, 'entries' | 'relations'>,
): Promise<readonly Omission[]> {
  const views = new Map(
    relations.filter((one) => one.kind === 'm' && one.isPopulated).map((one) => [one.oid, one]),
  );
  const omissions: Omission[] = [];
  for (const { owner, name } of entries.flatMap(
    ({ type, oid }) => (type === MATERIALIZED && views.get(oid)) || [],
  )) {
    onProgress('refreshing the materialized views');
    const sql = `REFRESH MATERIALIZED VIEW ${name}`;
    await asOwners(cluster, [{ owner, sql }]).catch((error: unknown) => {
      if (cluster.isInTransaction || signal.aborted) throw error;
      omissions.push({ code: 'unfinished', object: name, why: describeError(error), statements: [sql] });
    });
  }
  return omissions;
}

const MATERIALIZED = 'MATERIALIZED VIEW';
