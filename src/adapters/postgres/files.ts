import {
  access,
  constants,
  mkdir,
  open,
  readFile,
  realpath,
  stat,
  truncate,
  writeFile,
} from 'node:fs/promises';
import { dirname } from 'node:path';
import { geteuid } from 'node:process';
import { removeFile } from '../../util/files/folders.js';
import { ifExists } from '../../util/files/if-exists.js';
import { syncFolder, writeDurably } from '../../util/files/durable-write.js';

export { syncFolder };

/** A disk writes this much either completely or not at all. */
export const SECTOR_BYTES = 512;

/** The last unfinished change of each file. */
const changes = new Map<string, Promise<void>>();

/** Runs this process's changes of a file one after the other, because they share the temporary file. */
function inOrder(path: string, change: () => Promise<void>): Promise<void> {
  const done = changes.get(path)?.then(change, change) ?? change();
  changes.set(path, done);
  return done.finally(() => {
    if (changes.get(path) === done) changes.delete(path);
  });
}

/**
 * Replaces the content of a file, or creates the file. By default, only the owner can read it. After a crash or a power
 * failure, the file has either the old or the new content.
 */
export function replaceDurably(path: string, content: string | Buffer, mode?: number): Promise<void> {
  return inOrder(path, () => replaceNow(path, content, mode));
}

async function replaceNow(path: string, content: string | Buffer, mode: number | undefined): Promise<void> {
  if ((await ifExists(readFile(path)))?.equals(Buffer.from(content)) === true) {
    // The content is right, but may not be durable yet: an earlier process may have been killed between rename and
    // syncFolder. So sync the folder anyway. The sync is cheap if the folder has not changed.
    return syncFolder(dirname(path));
  }
  await writeDurably(path, content, mode === undefined ? {} : { setAccess: (file) => file.chmod(mode) });
}

/**
 * Like `replaceDurably`, but with one flush instead of four if the file keeps its length and fits into a sector.
 * PostgreSQL writes its control file in the same way.
 */
export async function overwriteDurably(path: string, content: string): Promise<void> {
  const bytes = Buffer.from(content);
  const file = await open(path, constants.O_RDWR | constants.O_NOFOLLOW).catch(() => undefined);
  try {
    if (file === undefined || bytes.length > SECTOR_BYTES || (await file.stat()).size !== bytes.length) {
      await replaceDurably(path, bytes);
      return;
    }
    await file.writeFile(bytes);
    await file.datasync();
  } finally {
    await file?.close();
  }
}

/** Changes a file of the site. It keeps its owner and mode, and a link stays a link. */
export async function rewrite(file: string, content: Buffer): Promise<void> {
  const path = await realpath(file);
  const { uid, mode } = await stat(path);
  const isReplaceable = await access(dirname(path), constants.W_OK).then(() => true, () => false); // oxfmt-ignore
  if (isReplaceable && uid === geteuid?.()) return replaceDurably(path, content, mode & 0o777);
  // The file is cut to its new length last, so it is never empty in between.
  await writeFile(path, content, { flag: 'r+', flush: true });
  await truncate(path, content.length);
}

/** Removes a file if it exists. The file does not come back after a power failure. */
export function removeDurably(path: string): Promise<void> {
  return inOrder(path, async () => {
    await removeFile(path);
    await syncFolder(dirname(path));
  });
}

/** Creates a folder if it is missing. Only the owner can read the new folder. */
export async function makeFolder(path: string): Promise<void> {
  await mkdir(path, { recursive: true, mode: 0o700 });
}
