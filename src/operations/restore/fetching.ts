import { join } from 'node:path';
import type { PgBackRest } from '../../adapters/pgbackrest/pgbackrest.js';
import { WAL } from '../../adapters/postgres/disk/layout.js';
import { diskOf } from '../../adapters/postgres/disk/room.js';
import { killProgram } from '../../adapters/postgres/process/processes.js';
import { removeTree } from '../../util/files/folders.js';

/** How a replay gets its WAL. Several processes fetch the next files while PostgreSQL works. */

const MOST_AHEAD = 1_024 ** 3;
const SHARE_OF_ROOM = 0.05;

/** From there, a file reaches PostgreSQL by a rename. And whatever deletes the data deletes this too. */
const folderIn = (data: string): string => join(data, WAL, 'pgcm_fetched');

/** @param endsBefore the name of a segment that counts as missing, on every timeline */
export async function fetchCommand(
  tool: Pick<PgBackRest, 'restoreCommand'>,
  data: string,
  endsBefore: string | undefined,
): Promise<string> {
  const folder = folderIn(data);
  const bytes = Math.min(MOST_AHEAD, Math.ceil((await diskOf(folder)).free * SHARE_OF_ROOM));
  const command = tool.restoreCommand(data, { folder, bytes });
  return endsBefore === undefined
    ? command
    : `case %f in *${endsBefore.slice(8)}) exit 1 ;; esac; ${command}`;
}

/** The processes outlive the replay, and may have fetched WAL from beyond its target. */
export async function endFetching(data: string, signal: AbortSignal): Promise<void> {
  await killProgram('pgbackrest', data, signal);
  await removeTree(folderIn(data));
}
