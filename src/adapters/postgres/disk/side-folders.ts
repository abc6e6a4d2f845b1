import { readdir } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import type { ServerOptions } from '../options.js';
import { canBuildBeside, exists, INSIDE, outerFoldersOf, resolved, type OuterFolders } from './layout.js';

/**
 * The folders in which pgcm builds new data, and keeps old data. They must be on the file system of the data directory:
 * beside it if possible, and otherwise in it.
 */

type Place = Pick<ServerOptions, 'dataDirectory'>;

/** `kept-` is followed by the id of a restore, `part-` by that of a process, and `v` by a major version and a system identifier. */
export type SideName =
  | 'new'
  | 'old'
  | 'logs'
  | 'files'
  | 'restore'
  | 'follow'
  | 'verify'
  | 'upgrade'
  | 'rehearsal'
  | 'bundle'
  | `part-${number}`
  | `kept-${string}`
  | `v${number}-${string}`;

export const KEPT = /^kept-\w+$/;
export const FORMER_VERSION = /^v\d+-\d+(-\d+)?$/;

const prefixesOf = (data: string): readonly [string, string] => [`${data}.pgcm-`, join(data, INSIDE)];

export async function sideFolder({ dataDirectory }: Place, name: SideName): Promise<string> {
  const data = await resolved(dataDirectory);
  const [beside, inside] = prefixesOf(data);
  for (const prefix of [inside, beside]) if (await exists(prefix + name)) return prefix + name;
  return ((await canBuildBeside(data)) ? beside : inside) + name;
}

/** A new folder for the data of another version. If an earlier upgrade has kept one of that name, it gets a number. */
export async function unusedVersionFolder(place: Place, version: number, system: string): Promise<string> {
  for (let number = 1; ; number += 1) {
    const folder = await sideFolder(place, `v${version}-${system}${number === 1 ? '' : `-${number}`}`);
    if (!(await exists(folder))) return folder;
  }
}

/** The existing side folders with such a name. */
export async function sideFolders({ dataDirectory }: Place, pattern: RegExp): Promise<readonly string[]> {
  const found: string[] = [];
  for (const prefix of prefixesOf(await resolved(dataDirectory))) {
    const [above, start] = [dirname(prefix), basename(prefix)];
    for (const entry of await readdir(above, { withFileTypes: true }).catch(() => []))
      if (entry.isDirectory() && entry.name.startsWith(start) && pattern.test(entry.name.slice(start.length)))
        found.push(join(above, entry.name));
  }
  return found;
}

/** Every folder with data that this member uses, or may return to. */
export async function preciousFolders(place: Place, except = ''): Promise<readonly string[]> {
  const aside = [...(await sideFolders(place, KEPT)), ...(await sideFolders(place, FORMER_VERSION))];
  const all = [await resolved(place.dataDirectory), ...aside.filter((data) => data !== except)];
  // Any user may restore from a kit. Data that is closed to that user is safe from it.
  const outerOf = (data: string): Promise<OuterFolders> =>
    outerFoldersOf(data).catch((error: unknown) => {
      if (error instanceof Error && 'code' in error && error.code === 'EACCES') return new Map();
      throw error;
    });
  return [...all, ...(await Promise.all(all.map(outerOf))).flatMap((outer) => [...outer.values()])];
}
