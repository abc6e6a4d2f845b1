import { mkdir, open, readFile, rename, rm } from 'node:fs/promises';
import { dirname } from 'node:path';
import { ifExists } from '../../util/if-exists.js';

/**
 * Replaces the content of a file, or creates the file. Only the owner can read the file. After a crash or a power
 * failure, the file has either the old or the new content.
 */
export async function replaceDurably(path: string, content: string | Buffer): Promise<void> {
  if ((await ifExists(readFile(path)))?.equals(Buffer.from(content)) === true) {
    // The content is right, but may not be durable yet: an earlier process may have been killed between rename and
    // syncFolder. So sync the folder anyway. The sync is cheap if the folder has not changed.
    return syncFolder(dirname(path));
  }
  const temporary = `${path}.pgcm-new`;
  // An earlier attempt may have left this file.
  await rm(temporary, { force: true });
  const file = await open(temporary, 'wx', 0o600);
  try {
    await file.writeFile(content);
    await file.sync();
  } finally {
    await file.close();
  }
  await rename(temporary, path);
  await syncFolder(dirname(path));
}

/** Removes a file if it exists. The file does not come back after a power failure. */
export async function removeDurably(path: string): Promise<void> {
  await rm(path, { force: true });
  await syncFolder(dirname(path));
}

/** Creates a folder if it is missing. Only the owner can read the new folder. */
export async function makeFolder(path: string): Promise<void> {
  await mkdir(path, { recursive: true, mode: 0o700 });
}

/** Calls fsync on a folder, so that file creations, renames and deletions in it survive a power failure. */
export async function syncFolder(path: string): Promise<void> {
  const folder = await open(path, 'r');
  try {
    await folder.sync();
  } finally {
    await folder.close();
  }
}
