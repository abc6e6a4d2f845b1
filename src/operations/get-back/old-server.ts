import { escapeIdentifier as ident, escapeLiteral as literal } from 'pg';
import { PgBackRest, type BackedUpDatabase, type OnAmount } from '../../adapters/pgbackrest/pgbackrest.js';
import { quote } from '../../domain/address.js';
import { PgcmError } from '../../domain/errors.js';
import { didYouMean, suggest } from '../../domain/suggest.js';
import { folderGround } from '../restore/ground.js';
import { recover } from '../restore/recover.js';
import type { RestoreRoute } from '../restore/route.js';
import { SeparateServer } from '../restore/separate-server.js';
import { sumOf } from './build.js';
import { databasesOf, openOld, type CopyDestination } from './job.js';

/** Restores one database into a private server. */

/** pgBackRest insists on PostgreSQL's own databases. */
const isOptional = ({ oid, name }: BackedUpDatabase): boolean => oid >= 16_384 && name !== 'postgres';

/** Gives the other databases sparse files of zeros, on which the replay works. */
export class PartialTool extends PgBackRest {
  isWanted: (database: BackedUpDatabase) => boolean = () => true;
  readonly #listed = new Map<string, readonly BackedUpDatabase[]>();

  override async databases(label: string, signal: AbortSignal): Promise<readonly BackedUpDatabase[]> {
    const found = this.#listed.get(label) ?? (await super.databases(label, signal));
    this.#listed.set(label, found);
    return found;
  }

  async leftOut(label: string, signal: AbortSignal): Promise<readonly BackedUpDatabase[]> {
    return (await this.databases(label, signal)).filter((one) => isOptional(one) && !this.isWanted(one));
  }

  /** The route, with the sizes that its backups have without those databases. */
  async trimmed(route: RestoreRoute, signal: AbortSignal): Promise<RestoreRoute> {
    const [best = route.backups[0], ...older] = await Array.fromAsync(route.backups, async (backup) => ({
      ...backup,
      size: backup.size - sumOf((await this.leftOut(backup.label, signal)).map(({ size }) => size)),
    }));
    return { ...route, backups: [best, ...older] };
  }

  override async restore(
    label: string,
    where: Parameters<PgBackRest['restore']>[1],
    onAmount: OnAmount,
    signal: AbortSignal,
  ): Promise<void> {
    const excluded = (await this.leftOut(label, signal)).map(({ oid }) => `--db-exclude=${oid}`);
    await super.restore(label, { ...where, places: [...where.places, ...excluded] }, onAmount, signal);
  }
}

export interface OldServerWish extends CopyDestination {
  readonly tool: PartialTool;
  readonly route: RestoreRoute;
  readonly folder: string;
  readonly database: string;
  /** The cluster's max_connections. The size of the lock table follows it, and pg_dump locks every table. */
  readonly connections: string;
}

export interface OldServer {
  readonly server: SeparateServer;
  readonly backup: string;
  readonly warnings: readonly string[];
}

/**
 * Only the replay shows which database had the name at the target: it may have been renamed since the backup, or be a
 * file copy of another one. In these cases, the restore is repeated with more.
 */
export async function startOldServer(wish: OldServerWish): Promise<OldServer> {
  const { options, tool, folder, database, signal } = wish;
  const ground = folderGround(folder);
  const server = new SeparateServer(options, ground.data, folder);
  const settings = { fsync: 'off', full_page_writes: 'off', max_connections: wish.connections };
  const route = await tool.trimmed(wish.route, signal);
  const { backup, warnings } = await recover(
    { ...wish, route, server, ground, settings, as: 'copy' },
    signal,
  );
  const oid = await admit(server, database, signal);
  const leftOut = await tool.leftOut(backup.label, signal);
  if (leftOut.some((one) => one.oid === oid)) {
    tool.isWanted = (one) => one.oid === oid;
    return startOldServer(wish);
  }
  try {
    await endPrepared(server, database, signal);
  } catch (error) {
    if (signal.aborted || leftOut.length === 0) throw error;
    tool.isWanted = () => true;
    return startOldServer(wish);
  }
  return { server, backup: backup.label, warnings };
}

/** Lets pgcm log in to the database. @returns its OID */
async function admit(
  old: SeparateServer,
  database: string,
  signal: AbortSignal,
): Promise<number | undefined> {
  using session = await openOld({ old, signal }, old.local.database);
  const names = await databasesOf(session);
  if (!names.includes(database))
    throw new PgcmError(
      'refused',
      `the old data has no database ${quote(database)}${didYouMean(suggest(database, names)) || '.'} If it was dropped before that time, choose an earlier one`,
    );
  await session.run(`ALTER DATABASE ${ident(database)} ALLOW_CONNECTIONS true`);
  return (await session.list<number>('SELECT oid FROM pg_database WHERE datname = $1', database))[0];
}

/** They were not committed at the target, and their locks would stop pg_dump. */
async function endPrepared(old: SeparateServer, database: string, signal: AbortSignal): Promise<void> {
  using session = await openOld({ old, signal }, database);
  for (const id of await session.list(
    'SELECT gid FROM pg_prepared_xacts WHERE database = current_database()',
  ))
    await session.run(`ROLLBACK PREPARED ${literal(id)}`);
}
