import { readdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describeError, PgcmError } from '../../domain/errors.js';
import { exists, resolved } from '../../adapters/postgres/disk/layout.js';
import { FOR_RUNNING_MEMBER, Room } from '../../adapters/postgres/disk/room.js';
import { requireSandbox } from '../../adapters/postgres/disk/sandbox.js';
import { preciousFolders } from '../../adapters/postgres/disk/side-folders.js';
import { requireMounted } from '../../adapters/postgres/disk/volume.js';
import { makeFolder } from '../../adapters/postgres/files.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { findPostmaster } from '../../adapters/postgres/process/processes.js';
import { isWithin, removeFile } from '../../util/files/folders.js';
import { ifExists } from '../../util/files/if-exists.js';
import { closedDatabases } from './databases.js';
import { folderGround } from './ground.js';
import type { Stored } from '../../adapters/pgbackrest/contents.js';
import type { PgBackRest } from '../../adapters/pgbackrest/pgbackrest.js';
import { recover } from './recover.js';
import type { RestoreRoute } from './route.js';
import { SeparateServer } from './separate-server.js';
import type { OnProgress } from '../../util/tasks/progress.js';

/** Restores into a folder of their own, which leave the cluster and the archive alone. */

export interface Copy {
  readonly options: ServerOptions;
  readonly tool: PgBackRest;
  readonly folder: string;
  readonly route: RestoreRoute;
  readonly onProgress: OnProgress;
}

/** While this file exists, nobody has used the data in the folder. So another attempt may delete it. */
const UNFINISHED = 'pgcm-restore-unfinished';

/** @throws PgcmError `refused` unless a copy can be restored into this folder */
export async function requireUsable(folder: string, member: string): Promise<void> {
  const refusal = (why: string): PgcmError => new PgcmError('refused', `${folder} on ${member} ${why}`);
  const entries = await ifExists(readdir(folder)).catch((error: unknown) => {
    throw refusal(
      `cannot be used: ${describeError(error)}. Choose a directory that PostgreSQL's user can reach, such as one in /var/tmp`,
    );
  });
  if ((entries ?? []).every((name) => name === 'lost+found') || entries?.includes(UNFINISHED) === true)
    return;
  const postmaster = await findPostmaster(join(folder, 'data')).catch(() => undefined);
  const again =
    postmaster === undefined && (await isCopy(folder))
      ? ', or start its server again by leaving out --to'
      : '';
  throw refusal(
    `${postmaster === undefined ? 'is not empty' : 'has a running server'}. Choose a new or empty directory${again}`,
  );
}

async function isCopy(folder: string): Promise<boolean> {
  const has = (...path: readonly string[]): Promise<boolean> => exists(join(folder, ...path));
  return (await has('postgresql.conf')) && (await has('data', 'PG_VERSION')) && !(await has(UNFINISHED));
}

/** Starts the server of a finished copy, unless it runs. @throws PgcmError `refused` */
export async function restartCopy(
  options: ServerOptions,
  folder: string,
  signal: AbortSignal,
): Promise<SeparateServer> {
  if (!(await isCopy(folder)))
    throw new PgcmError(
      'usage',
      `${folder} on ${options.member} has no finished restore that could be started. To restore into it, add --to TIME`,
    );
  const server = new SeparateServer(options, folderGround(await resolved(folder)).data, folder);
  if ((await findPostmaster(server.data)) !== undefined) return server;
  await requireSandbox(options, signal);
  await server.launch(['-D', folder], {}, { writable: [] });
  if (await server.untilReady(signal)) return server;
  throw new PgcmError(
    'unavailable',
    `the server in ${folder} on ${options.member} has not started: ${await server.failure()}. See ${join(folder, 'postgresql.log')}`,
  );
}

/** @throws PgcmError `refused` if a backup, a rewind or a rebuild of this member would take the copy for its own files */
export async function requireApart(options: ServerOptions, folder: string): Promise<void> {
  const real = await resolved(folder);
  const isSideFolder = real.startsWith(`${await resolved(options.dataDirectory)}.pgcm-`);
  const taken = isSideFolder
    ? real
    : (await preciousFolders(options)).find((one) => isWithin(real, one) || isWithin(one, real));
  if (taken !== undefined)
    throw new PgcmError(
      'refused',
      `cannot restore into ${folder}, because ${options.member} uses ${taken} for its data. Choose a directory elsewhere`,
    );
}

/** Checks the room and the sandbox, and changes nothing. @throws PgcmError `refused` */
export async function examineCopy({ options, folder, route }: Copy, signal: AbortSignal): Promise<Room> {
  const room = new Room('the restore', options.member, FOR_RUNNING_MEMBER);
  await requireMounted(options.member, folder);
  await requireSandbox(options, signal);
  // The rest of an earlier attempt is deleted first.
  if (!(await exists(join(folder, UNFINISHED)))) await room.require([[folder, route.backups[0].size]]);
  return room;
}

export interface Started {
  readonly server: SeparateServer;
  readonly backup: Stored;
  readonly warnings: readonly string[];
}

export async function startCopy(copy: Copy, signal: AbortSignal): Promise<Started> {
  const { options, folder } = copy;
  const ground = folderGround(await resolved(folder));
  const server = new SeparateServer(options, ground.data, folder);
  const room = await examineCopy(copy, signal);
  try {
    await makeFolder(folder);
    await writeFile(join(folder, UNFINISHED), '');
  } catch (error) {
    const why = `${describeError(error)}. Choose a directory in which PostgreSQL's user may write`;
    throw new PgcmError('refused', `cannot restore into ${folder} on ${options.member}: ${why}`);
  }
  const recovered = await room.watching(signal, (on) =>
    recover({ ...copy, server, ground, room, as: 'copy' }, on),
  );
  await server.isolateForGood();
  const warnings = [...recovered.warnings, ...(await closedDatabases(server, signal))];
  await removeFile(join(folder, UNFINISHED));
  return { server, backup: recovered.backup, warnings };
}
