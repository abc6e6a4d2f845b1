import { PgBackRest } from '../../adapters/pgbackrest/pgbackrest.js';
import { readControl } from '../../adapters/postgres/data/control-file.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import {
  REMOVAL_MANAGERS,
  WalRemovals,
  type WalRemoval,
} from '../../adapters/postgres/output/wal-removals.js';
import { commitIn, type WalRecord } from '../../adapters/postgres/output/waldump.js';
import { programOf } from '../../adapters/postgres/process/programs.js';
import { describeError } from '../../domain/errors.js';
import { lastSegment } from '../backup/archive-end.js';
import { pickBackwards } from '../restore/archived-records.js';
import { findRoute, segmentAt } from '../restore/route.js';
import type { PartWish } from './get-back.js';
import { openCluster } from './job.js';
import { inWorkplace } from './workplace.js';

/** Finds the recent DROPs and TRUNCATEs in the archived WAL. */

export interface RecentDrop {
  /** Of the commit, in microseconds. */
  readonly time: number;
  /** Its OID, if neither the cluster nor the newest backup has it. */
  readonly database: string;
  readonly kind: WalRemoval['kind'];
  /** Those that it has touched, and that still exist. The WAL lacks the names of the others. */
  readonly tables: readonly string[];
}

export interface RecentDrops {
  /** The newest comes first. */
  readonly drops: readonly RecentDrop[];
  /** How far back the search went, in milliseconds. */
  readonly since: number;
  /** Why it has not gone further, if that is not the beginning of the backups. */
  readonly failure: string | undefined;
}

type DropSearch = Pick<PartWish, 'options' | 'repository' | 'own' | 'scratch' | 'onProgress'>;

export function findDrops(search: DropSearch, since: number, signal: AbortSignal): Promise<RecentDrops> {
  const { options, onProgress } = search;
  return inWorkplace(options, search.scratch, async (folder) => {
    using cluster = await openCluster({ options, signal });
    const tool = new PgBackRest(options, folder);
    await tool.configure(search.repository, { keep: '1' });
    const route = await findRoute(
      tool,
      { kind: 'end' },
      signal,
      search.own && { ...search.own, takesFormer: false },
    );
    const first = (await tool.inventory(signal)).backups[0]?.end ?? 0n;
    const size = BigInt((await readControl(options, signal)).segmentSize);
    const server = {
      folder,
      data: options.dataDirectory,
      program: (name: string) => programOf(options, name),
    };
    const nameAt = (begin: bigint): string | undefined =>
      begin + size > first ? segmentAt(route, begin, size) : undefined;
    const end = (await lastSegment(tool, route, size, 0n, signal)) + size;
    const removals = new WalRemovals();
    const pick = (record: WalRecord): number | undefined => {
      removals.see(record);
      return commitIn(record)?.time;
    };
    // An earlier pg_waldump takes only one filter.
    const takesFilters = Number((await cluster.list('SHOW server_version_num'))[0]) >= 150_000;
    const filters = takesFilters ? REMOVAL_MANAGERS.map((name) => `--rmgr=${name}`) : [];
    let [reached, done, failure]: [number, number, string | undefined] = [Date.now(), 0, undefined];
    try {
      for await (const [oldest] of pickBackwards(
        { tool, server, size, segmentAt: nameAt },
        end,
        { pick, filters },
        signal,
      )) {
        onProgress('reading the archived WAL', { done: (done += Number(size)) });
        if (oldest !== undefined) reached = oldest / 1_000;
        if (reached < since) break;
      }
    } catch (error) {
      if (signal.aborted || done === 0) throw error;
      failure = describeError(error);
    }
    const known = await tool.databases(route.backups[0].label, signal);
    const present = await cluster.rows<NumberedDatabase>(
      'SELECT oid, datname AS name, datallowconn AND datconnlimit <> -2 AS "isOpen" FROM pg_database',
    );
    const recent = removals.all.filter(({ time }) => time >= since * 1_000);
    const drops: RecentDrop[] = [];
    for (const [oid, some] of Map.groupBy(recent, ({ database }) => database)) {
      const database: NumberedDatabase = [...present, ...known].find((one) => one.oid === oid) ?? {
        oid,
        name: String(oid),
      };
      for (const drop of await withNames(options, database, some, signal)) drops.push(drop);
    }
    return { drops: drops.sort((a, b) => b.time - a.time), since: Math.max(since, reached), failure };
  });
}

interface NumberedDatabase {
  readonly oid: number;
  readonly name: string;
  readonly isOpen?: boolean;
}

/** Leaves out what has concerned only indexes, sequences, materialized views or catalogs. */
async function withNames(
  options: ServerOptions,
  { name: database, isOpen = false }: NumberedDatabase,
  removals: readonly WalRemoval[],
  signal: AbortSignal,
): Promise<readonly RecentDrop[]> {
  using session = isOpen ? await openCluster({ options, signal }, database) : undefined;
  const rows = await session?.rows<{ oid: number; name: string; kind: string; root: number }>(
    `SELECT oid, oid::regclass::text AS name, CASE WHEN oid >= 16384 THEN relkind::text END AS kind, pg_partition_root(oid)::oid AS root
     FROM pg_class WHERE oid = ANY ($1)`,
    removals.flatMap(({ locked }) => locked),
  );
  const existing = new Map(rows?.map((row) => [row.oid, row]));
  return removals.flatMap(({ time, kind, locked }) => {
    const found = locked.flatMap((oid) => existing.get(oid) ?? []);
    const tables = found
      .filter(
        (one) =>
          (one.kind === 'r' || one.kind === 'p') && (one.root === one.oid || !locked.includes(one.root)),
      )
      .map(({ name }) => name);
    const isOfOthers = kind !== 'drop' && kind !== 'drop-database' && found.length > 0 && tables.length === 0;
    return isOfOthers ? [] : [{ time, database, kind, tables: tables.sort() }];
  });
}
