import { constants, mkdir, mkdtemp, open, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { inFolder } from './guarded-paths.js';
import { ifExists } from './if-exists.js';

/**
 * Like mkdir -p, but every user can enter the new folders, whatever the umask is. For folders that root makes on the way
 * to the files of another user. pgcm leaves the umask itself alone, so that it still protects everything else.
 */
export async function makeOpenFolders(path: string): Promise<void> {
  if ((await ifExists(stat(path))) !== undefined) return;
  await makeOpenFolders(dirname(path));
  await inFolder(dirname(path), (parent) => makeOpenFolder(join(parent, basename(path))));
}

async function makeOpenFolder(path: string): Promise<void> {
  if ((await mkdir(path, { recursive: true, mode: 0o755 })) === undefined) return;
  // The owner of the parent could have put a link in its place.
  const folder = await open(path, constants.O_DIRECTORY | constants.O_NOFOLLOW);
  try {
    await folder.chmod((await folder.stat()).mode | 0o755);
  } finally {
    await folder.close();
  }
}

/** A private folder for code that root runs as another user. TMPDIR may then be closed, as with libpam-tmpdir. */
export function makeScratchFolder(prefix: string): Promise<string> {
  return mkdtemp(join(tmpdir(), prefix)).catch((error: unknown) => {
    if ((error as NodeJS.ErrnoException).code !== 'EACCES') throw error;
    return mkdtemp(join('/tmp', prefix));
  });
}
