import { basename, join } from 'node:path';
import { wantedLayout } from '../../adapters/postgres/disk/exchange.js';
import { baseOf, outerFoldersOf, WAL } from '../../adapters/postgres/disk/layout.js';
import {
  dropData,
  isFolder,
  missingBase,
  placeFor,
  requireBase,
} from '../../adapters/postgres/disk/places.js';
import type { Need } from '../../adapters/postgres/disk/room.js';
import { totalSize, type Tablespace } from '../../adapters/postgres/disk/tablespaces.js';
import { makeFolder } from '../../adapters/postgres/files.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { removeTree } from '../../util/files/folders.js';
import { killRestored } from './separate-server.js';

/** The folders into which one restore writes. */
export interface Ground {
  readonly data: string;
  /** Where the WAL goes, if not into `data`. */
  readonly wal: string | undefined;
  /** The folder on whose disk a tablespace will be. @throws PgcmError `refused` if it is missing */
  diskFor(part: string, location: string): Promise<string>;
  /** Makes an empty folder for one part of the data. */
  placeFor(part: string, location: string): Promise<string>;
  /** Call this after the replay. @throws PgcmError `refused` if a tablespace has no lasting folder */
  finish?(): Promise<void>;
  /** Ends the processes on the data, and deletes it with all its folders. */
  clear(): Promise<void>;
}

export async function needsOf(
  ground: Ground,
  size: number,
  tablespaces: readonly Tablespace[],
): Promise<readonly Need[]> {
  const needs: Need[] = [
    [ground.data, size - totalSize(tablespaces)],
    [ground.wal ?? ground.data, 0],
  ];
  for (const { part, location, size: bytes } of tablespaces)
    needs.push([await ground.diskFor(part, location), bytes]);
  return needs;
}

/** Everything goes into `folder`. */
export function folderGround(folder: string): Ground {
  const [data, tablespaces] = [join(folder, 'data'), join(folder, 'tablespaces')];
  return {
    data,
    wal: undefined,
    diskFor: () => Promise.resolve(folder),
    async placeFor(part) {
      const place = join(tablespaces, basename(part));
      await makeFolder(place);
      return place;
    },
    async clear() {
      await killRestored(data);
      for (const path of [data, tablespaces]) await removeTree(path);
    },
  };
}

/** Each part goes to the disk that this member uses for it. @param side a side folder, which has or is `data` */
export async function memberGround(options: ServerOptions, side: string, data = side): Promise<Ground> {
  const layout = await wantedLayout(options);
  const diskFor = (part: string, location: string): Promise<string> =>
    requireBase(options, layout.get(part) ?? location);
  const [passing, missing] = [join(side, 'pgcm-tablespaces'), new Map<string, string>()];
  return {
    data,
    wal: layout.get(WAL),
    diskFor,
    async placeFor(part, location) {
      const wanted = layout.get(part) ?? location;
      if (await isFolder(baseOf(wanted))) return placeFor(options, side, part, wanted);
      // The WAL may create a tablespace, and drop it again. Then its folder need not exist any more.
      const place = join(passing, basename(part));
      await makeFolder(place);
      missing.set(place, wanted);
      return place;
    },
    async finish() {
      for (const folder of (await outerFoldersOf(data)).values())
        if (missing.has(folder)) throw missingBase(options, missing.get(folder) ?? '');
      await removeTree(passing);
    },
    async clear() {
      await killRestored(data);
      await dropData(options, side);
    },
  };
}
