import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { resolved } from '../../adapters/postgres/disk/layout.js';
import { sideFolder } from '../../adapters/postgres/disk/side-folders.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { ifExists } from '../../util/files/if-exists.js';
import { statePath } from '../../util/files/state-paths.js';

/** Hard links need all of these on the file system of the data, except `work`, which has sockets and so a short path. */
export interface Folders {
  readonly data: string;
  /** The data of the new version, until the commit. */
  readonly staged: string;
  readonly rehearsal: string;
  /** What the standbys need besides their own files. */
  readonly bundle: string;
  readonly work: string;
}

export async function foldersOf({ dataDirectory, stateDirectory }: ServerOptions): Promise<Folders> {
  const data = await resolved(dataDirectory);
  return {
    data,
    staged: await sideFolder({ dataDirectory }, 'upgrade'),
    rehearsal: await sideFolder({ dataDirectory }, 'rehearsal'),
    bundle: await sideFolder({ dataDirectory }, 'bundle'),
    work: statePath(stateDirectory, 'upgrade-work'),
  };
}

/** pg_upgrade renames the old control file when it begins to link. */
export const CONTROL = 'global/pg_control';
export const DISABLED_CONTROL = `${CONTROL}.old`;

const controlIn = async (data: string): Promise<Buffer> =>
  (await ifExists(readFile(join(data, CONTROL)))) ?? readFile(join(data, DISABLED_CONTROL));

/** @returns undefined if there is no data */
export async function systemIn(data: string): Promise<string | undefined> {
  return (await ifExists(controlIn(data)))?.readBigUInt64LE().toString();
}

const CATALOG_VERSION_OFFSET = 12;

/** The name of the subfolder that this data has in each tablespace. */
export async function versionFolderOf(data: string): Promise<string> {
  return `PG_${await versionIn(data)}_${(await controlIn(data)).readUInt32LE(CATALOG_VERSION_OFFSET)}`;
}

export async function versionIn(data: string): Promise<number> {
  return Number.parseInt(await readFile(join(data, 'PG_VERSION'), 'utf8'), 10);
}
