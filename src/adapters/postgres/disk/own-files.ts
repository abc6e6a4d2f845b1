import { lstat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { isWithin, moveTree, removeIfEmpty } from '../../../util/files/folders.js';
import { ifExists } from '../../../util/files/if-exists.js';
import { makeFolder, syncFolder } from '../files.js';
import type { ServerOptions } from '../options.js';
import { exists, namesIn, resolved, stays } from './layout.js';
import { logsIn } from './own-logs.js';
import { sideFolder } from './side-folders.js';
import { isCopied, isOfSite, isReadable, LOG_FOLDER, SOCKET_FILE } from './site-files.js';

/**
 * A repair deletes the site's files in the data directory, and `copySiteFiles` saves only the small ones. The others,
 * such as dumps, are renamed into a side folder meanwhile. Each function here can be repeated after a power loss.
 */

type Place = Pick<ServerOptions, 'dataDirectory'>;

/** The site's files that are neither copied nor logs, relative to `data`. */
export async function uncopiedIn(data: string): Promise<readonly string[]> {
  const logs = await logsIn(data);
  const isWanted = (path: string): boolean =>
    isOfSite(path) && !SOCKET_FILE.test(path) && !logs.some((log) => isWithin(path, log));
  const found: string[] = [];
  for (const path of await filesIn(data, isWanted)) {
    const [top = ''] = path.split('/');
    if (LOG_FOLDER.test(top) || !(await isCopied(data, path))) found.push(path);
  }
  return found;
}

/** PostgreSQL must be stopped. */
export async function shelterFiles(place: Place): Promise<void> {
  const [data, shelter] = [await resolved(place.dataDirectory), await sideFolder(place, 'files')];
  await moveAll(data, shelter, await uncopiedIn(data), 'keep-both');
}

/** What happens to a file of the same name. Right after a repair, that is a copy of the source's, and can go. */
type OnClash = 'replace' | 'keep-both';

export async function returnFiles(place: Place, onClash: OnClash): Promise<void> {
  const [data, shelter] = [await resolved(place.dataDirectory), await sideFolder(place, 'files')];
  if (!(await exists(shelter))) return;
  await moveAll(shelter, data, await filesIn(shelter, () => true), onClash);
  await removeEmptyFolders(shelter);
}

/** A directory that cannot be read counts as one file. Links are left out, because `copySiteFiles` saves them. */
async function filesIn(top: string, isWanted: (path: string) => boolean, folder = ''): Promise<string[]> {
  const found: string[] = [];
  for (const name of await namesIn(join(top, folder))) {
    const path = join(folder, name);
    const entry = !stays(name) && isWanted(path) ? await ifExists(lstat(join(top, path))) : undefined;
    if (entry?.isDirectory() === true && (await isReadable(join(top, path))))
      for (const inner of await filesIn(top, isWanted, path)) found.push(inner);
    else if (entry?.isDirectory() === true || entry?.isFile() === true) found.push(path);
  }
  return found;
}

async function moveAll(from: string, to: string, paths: readonly string[], onClash: OnClash): Promise<void> {
  const [targets, sources] = [new Set<string>(), new Set<string>()];
  for (const path of paths) {
    let target = join(to, path);
    while (await isTaken(target, onClash)) target += '.1';
    await makeFolder(dirname(target));
    await moveTree(join(from, path), target).catch(unlessForbidden);
    for (let above = target; isWithin(above, to); above = dirname(above)) targets.add(dirname(above));
    sources.add(dirname(join(from, path)));
  }
  // The parent of a data directory may be closed to PostgreSQL's user.
  for (const folder of [...targets, ...sources]) await syncFolder(folder).catch(unlessForbidden);
}

async function isTaken(target: string, onClash: OnClash): Promise<boolean> {
  const found = await ifExists(lstat(target));
  return found !== undefined && (onClash === 'keep-both' || found.isDirectory());
}

/** A file that PostgreSQL's user cannot rename is safe, because that user cannot delete it either. */
function unlessForbidden(error: unknown): void {
  const code = error instanceof Error && 'code' in error ? error.code : undefined;
  if (code !== 'EACCES' && code !== 'EPERM') throw error;
}

async function removeEmptyFolders(folder: string): Promise<void> {
  for (const name of await namesIn(folder).catch(() => [])) await removeEmptyFolders(join(folder, name));
  await removeIfEmpty(folder);
}
