import { FOR_RUNNING_MEMBER, Room } from '../../adapters/postgres/disk/room.js';
import { requireSandbox } from '../../adapters/postgres/disk/sandbox.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { quote } from '../../domain/address.js';
import type { Repository } from '../../domain/backup/backup.js';
import type { Target } from '../../domain/backup/restore-target.js';
import { PgcmError } from '../../domain/errors.js';
import { NoRoom } from '../../domain/server.js';
import type { OnProgress } from '../../util/tasks/progress.js';
import { findRoute, type Own } from '../restore/route.js';
import { requireUnpublished } from './bystanders.js';
import { dropUnfinished, getDatabaseBack } from './database.js';
import { databasesOf, openCluster, requirePrimary, type Returned } from './job.js';
import { PartialTool, startOldServer, type OldServerWish } from './old-server.js';
import { getTablesBack } from './tables.js';
import { inWorkplace } from './workplace.js';

/** Restores tables or a database from the backups into the running cluster. It runs on the primary's host. */

export interface PartWish {
  readonly options: ServerOptions;
  readonly repository: Repository;
  readonly own: Own | undefined;
  readonly target: Target;
  readonly database: string;
  /** Empty for the whole database. */
  readonly tables: readonly string[];
  /** See `inWorkplace`. */
  readonly scratch: string;
  readonly acceptsFunctions: boolean;
  readonly isForced: boolean;
  readonly onProgress: OnProgress;
}

export interface PartPlan {
  readonly backup: string;
  /** What the old server needs before the replay, and where. */
  readonly bytes: number;
  readonly folder: string;
  /** Whether the cluster has a database of that name. */
  readonly hasDatabase: boolean;
}

export interface GottenBack extends Returned {
  readonly backup: string;
  readonly warnings: readonly string[];
}

/** Makes the checks that need no restore. @throws PgcmError `refused` */
export const planPart = (wish: PartWish, signal: AbortSignal): Promise<PartPlan> =>
  inWorkplace(wish.options, wish.scratch, async (folder) => (await prepare(wish, folder, true, signal)).plan);

export function getBack(wish: PartWish, signal: AbortSignal): Promise<GottenBack> {
  return inWorkplace(wish.options, wish.scratch, async (folder) => {
    const { old } = await prepare(wish, folder, false, signal);
    const done = await old.room.watching(signal, async (on) => {
      const { server, backup, warnings } = await startOldServer({ ...old, signal: on });
      const job = { ...wish, room: old.room, old: server, signal: on };
      const returned = await (wish.tables.length === 0
        ? getDatabaseBack(job)
        : getTablesBack(job, wish.tables));
      return { ...returned, backup, warnings };
    });
    wish.onProgress('removing the private server');
    return done;
  });
}

async function prepare(
  wish: PartWish,
  folder: string,
  isDryRun: boolean,
  signal: AbortSignal,
): Promise<{ readonly plan: PartPlan; readonly old: OldServerWish }> {
  const { options, database, tables } = wish;
  using cluster = await openCluster({ options, signal });
  await requirePrimary(cluster, options.member);
  const hasDatabase = (await databasesOf(cluster)).includes(database);
  if (!hasDatabase && tables.length > 0)
    throw new PgcmError(
      'refused',
      `the cluster has no database ${quote(database)} for the tables. Check the name, or leave out --table to get all of it back`,
    );
  if (tables.length > 0 && !wish.isForced) {
    using inside = await openCluster({ options, signal }, database);
    await requireUnpublished(inside, []);
  }
  await requireSandbox(options, signal);
  if (!isDryRun) await dropUnfinished(cluster);
  const tool = new PartialTool(options, folder);
  tool.isWanted = ({ name }) => name === database;
  await tool.configure(wish.repository, { keep: '1' });
  const route = await findRoute(tool, wish.target, signal, wish.own);
  const [{ label, size }] = (await tool.trimmed(route, signal)).backups;
  const whole = (await tool.databases(label, signal)).find(tool.isWanted);
  const room = new Room('the restore', options.member, FOR_RUNNING_MEMBER);
  // The size of single tables shows only after the replay, and so do the tablespaces of a database.
  const isInOnePlace =
    tables.length === 0 && (await cluster.rows('SELECT FROM pg_tablespace WHERE oid >= 16384')).length === 0;
  const lack = await room.lack([
    [folder, size],
    [options.dataDirectory, isInOnePlace ? (whole?.size ?? 0) : 0],
  ]);
  if (lack !== undefined) throw new NoRoom(`${lack}, or put the old data on another disk with --scratch-dir`);
  const connections = (await cluster.list('SHOW max_connections')).join();
  return {
    plan: { backup: label, bytes: size, folder, hasDatabase },
    old: { ...wish, tool, route, folder, room, connections, signal },
  };
}
