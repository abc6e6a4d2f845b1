import { constants, open, type FileHandle } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import { geteuid } from 'node:process';
import { inFolder } from './guarded-paths.js';

/** Without O_NONBLOCK, opening a FIFO would wait for a reader. */
const WRITE = constants.O_WRONLY | constants.O_CREAT | constants.O_NOFOLLOW | constants.O_NONBLOCK;

/** Creates a file that only this user can read, or opens such a file if it is empty. It overwrites nothing. */
export async function openPrivateOutput(path: string): Promise<FileHandle> {
  const file = await inFolder(dirname(resolve(path)), (folder) =>
    open(join(folder, basename(path)), WRITE, 0o600),
  );
  const found = await file.stat();
  if (found.isFile() && found.size === 0 && found.uid === geteuid?.() && (found.mode & 0o077) === 0)
    return file;
  await file.close();
  throw new Error('it exists already. Choose a new file');
}
