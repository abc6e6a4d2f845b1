import { constants, copyFile, open, readdir, readFile, stat, statfs } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { PgcmError } from '../../../domain/errors.js';
import type { UnspoolPermit } from '../../../domain/permits/unarchived-wal.js';
import { moveTree, removeFile } from '../../../util/files/folders.js';
import { ifExists } from '../../../util/files/if-exists.js';
import { makeFolder, removeDurably, replaceDurably, syncFolder } from '../files.js';
import type { ServerOptions } from '../options.js';
import { statePath } from '../../../util/files/state-paths.js';
import { fileCache } from '../../../util/files/file-cache.js';

type Place = Pick<ServerOptions, 'stateDirectory'>;

/** The names of all files that PostgreSQL archives: segments, .partial, .backup and .history files. */
export const ARCHIVED_NAME = /^([0-9A-F]{8}\.history|[0-9A-F]{24}(\.partial|\.[0-9A-F]{8}\.backup)?)$/;

/** The spool leaves this many bytes free, or a tenth of a smaller disk. etcd often uses the same disk. */
const RESERVE = 1024 ** 3;

/**
 * A folder with copies of WAL files that pgcm still has to archive. It is outside of the data directory, so no rewind,
 * base backup or restartpoint removes them. Each cluster has its own folder, because all clusters use the same names
 * for their WAL files.
 */
export class WalSpool {
  readonly systemIdentifier: string;
  readonly folder: string;

  constructor(options: Place, systemIdentifier: string) {
    this.systemIdentifier = systemIdentifier;
    this.folder = join(spoolRoot(options), systemIdentifier);
  }

  /** The spool for the cluster whose data is in the data directory. Undefined if there is no data. */
  static async of(options: Place & Pick<ServerOptions, 'dataDirectory'>): Promise<WalSpool | undefined> {
    // The control file begins with the system identifier.
    const control = await ifExists(fileCache.read(join(options.dataDirectory, 'global', 'pg_control')));
    if (control === undefined || control.length < 8) return undefined;
    return new WalSpool(options, control.readBigUInt64LE().toString());
  }

  static async all(options: Place): Promise<readonly WalSpool[]> {
    const names = (await ifExists(readdir(spoolRoot(options)))) ?? [];
    return names.filter((name) => /^\d+$/.test(name)).map((name) => new WalSpool(options, name));
  }

  /** The names of the files, sorted. */
  async names(): Promise<readonly string[]> {
    const names = (await ifExists(readdir(this.folder))) ?? [];
    return names.filter((name) => ARCHIVED_NAME.test(name)).sort();
  }

  path(name: string): string {
    return join(this.folder, name);
  }

  /**
   * Copies a file into the spool. A hard link would not do: PostgreSQL and pg_rewind overwrite WAL files in place.
   * @throws PgcmError `unavailable` if the disk has too little room
   */
  async add(name: string, source: string): Promise<void> {
    await this.#create();
    const { size } = await stat(source);
    const { bavail, blocks, bsize } = await statfs(this.folder);
    const isTight = bavail * bsize - size < Math.min(RESERVE, (blocks * bsize) / 10);
    // An empty spool may use the reserve. So the files still reach the archive, one at a time.
    if (isTight && (await this.names()).length > 0) {
      throw new PgcmError('unavailable', `the disk of ${this.folder} is almost full`);
    }
    const temporary = this.path('incoming');
    try {
      await copyFile(source, temporary, constants.COPYFILE_FICLONE);
      const file = await open(temporary, 'r+');
      await file.sync().finally(() => file.close());
      await moveTree(temporary, this.path(name));
    } finally {
      await removeFile(temporary);
    }
    await syncFolder(this.folder);
  }

  /** Adds a history file, unless the spool already has one of that name. */
  async addText(name: string, content: string): Promise<void> {
    await this.#create();
    if ((await ifExists(stat(this.path(name)))) === undefined) await replaceDurably(this.path(name), content);
  }

  async remove({ scope }: UnspoolPermit): Promise<void> {
    for (const name of scope) await removeDurably(this.path(name));
  }

  /** Why the last attempt to archive a file failed. */
  async error(): Promise<string | undefined> {
    return ifExists(readFile(this.path('error'), 'utf8'));
  }

  async setError(text: string | undefined): Promise<void> {
    if (text === undefined) await removeFile(this.path('error'));
    else await replaceDurably(this.path('error'), text);
  }

  async #create(): Promise<void> {
    if ((await ifExists(stat(this.folder))) !== undefined) return;
    await makeFolder(this.folder);
    await syncFolder(dirname(this.folder));
    await syncFolder(dirname(dirname(this.folder)));
  }
}

export function spoolRoot({ stateDirectory }: Place): string {
  return statePath(stateDirectory, 'wal-spool');
}
