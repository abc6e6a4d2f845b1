import { cp, lstat, mkdir, readFile, readlink, stat, symlink } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { describeError, PgcmError } from '../../../domain/errors.js';
import { execOk, WHILE_ADVANCING } from '../../../util/exec.js';
import { isWithin, moveTree, removeFile, removeGently, removeTree } from '../../../util/files/folders.js';
import { ifExists } from '../../../util/files/if-exists.js';
import { makeFolder, syncFolder } from '../files.js';
import type { ServerOptions } from '../options.js';
import { exchangeFile } from '../data/state-files.js';
import { baseOf, exists, namesIn, OF_WAL, outerFoldersOf, PLACE_NAME, resolved, WAL } from './layout.js';
import { preciousFolders } from './side-folders.js';
import { requireMounted } from './volume.js';
import { statePath } from '../../../util/files/state-paths.js';

/**
 * Data in a side folder has each tablespace, and WAL on a disk of its own, in a *place*: a numbered subfolder of the
 * administrator's folder. pgcm notes each place with a link in its state directory, and deletes only what these links
 * name. The links in the data itself cannot be trusted, because a replay points them wherever the WAL says.
 */

type Owner = Pick<ServerOptions, 'member' | 'dataDirectory' | 'stateDirectory'>;

const ledger = ({ stateDirectory }: Owner): string => statePath(stateDirectory, 'places');
const notesOf = (options: Owner, data: string): string => join(ledger(options), basename(data));

async function placesIn(notes: string): Promise<readonly string[]> {
  const places = await Promise.all(
    (await namesIn(notes)).map((name) => ifExists(readlink(join(notes, name)))),
  );
  return places.filter((place) => place !== undefined);
}

async function note(link: string, place: string): Promise<void> {
  await makeFolder(dirname(link));
  if (!(await exists(link))) await symlink(place, link);
  for (const folder of [dirname(link), dirname(dirname(link))]) await syncFolder(folder);
}

export const isFolder = (path: string): Promise<boolean> =>
  stat(path).then((found) => found.isDirectory(), () => false); // oxfmt-ignore

/** @throws PgcmError `refused` unless this host has the folder for a tablespace */
export async function requireBase(options: Owner, location: string): Promise<string> {
  const base = baseOf(location);
  // A folder with content is in use, wherever it lies.
  if ((await namesIn(base).catch(() => [])).length === 0) await requireMounted(options.member, base);
  if (await isFolder(base)) return resolved(base);
  throw missingBase(options, base);
}

export function missingBase({ member }: Owner, base: string): PgcmError {
  return new PgcmError(
    'refused',
    `the cluster has data in ${base}, and ${member} has no such directory: create this directory, and make the PostgreSQL system user its owner. If the data needs a separate disk, mount the disk there`,
  );
}

/** Makes a new place in `location` for one part of `data`. A second call returns the same place. */
export async function placeFor(
  options: Owner,
  data: string,
  part: string,
  location: string,
): Promise<string> {
  const link = join(notesOf(options, data), basename(part));
  const known = await ifExists(readlink(link));
  if (known !== undefined) return known;
  const base = await requireBase(options, location);
  const all = await namesIn(ledger(options));
  const noted = (await Promise.all(all.map((name) => placesIn(join(ledger(options), name))))).flat();
  for (let number = 1; ; number += 1) {
    const place = join(base, `pgcm-${number}`);
    if (noted.includes(place) || (await exists(place))) continue;
    await mkdir(place, { mode: 0o700 }).catch((error: unknown) => {
      const advice = 'That directory needs disk space, and must belong to the PostgreSQL system user';
      throw new PgcmError(
        'refused',
        `${options.member} cannot write to ${base}: ${describeError(error)}. ${advice}`,
      );
    });
    await syncFolder(base);
    await note(link, place);
    return place;
  }
}

/**
 * Notes a folder that another program is about to make for one part of `data`, so that it is deleted with that data.
 * @throws PgcmError `refused` if it exists, and so belongs to somebody else
 */
export async function expectFolder(
  options: Owner,
  data: string,
  part: string,
  folder: string,
): Promise<void> {
  if (await exists(folder))
    throw new PgcmError(
      'refused',
      `${folder} on ${options.member} is in the way. If no server uses it, remove it`,
    );
  await note(join(notesOf(options, data), `${basename(part)}-expected`), folder);
}

/** Points one part of `data` at `folder`, in one step. */
export async function relink(data: string, part: string, folder: string): Promise<void> {
  const temporary = join(data, 'link.pgcm-new');
  await removeFile(temporary);
  await symlink(folder, temporary);
  await moveTree(temporary, join(data, part));
  await syncFolder(dirname(join(data, part)));
}

/** Moves the WAL of new data to its place on another disk. */
export async function moveWalOut(data: string, place: string, signal: AbortSignal): Promise<void> {
  await cp(join(data, WAL), place, { recursive: true });
  await execOk('sync', ['--file-system', place], { signal, timeout: WHILE_ADVANCING });
  await removeTree(join(data, WAL));
  await relink(data, WAL, place);
}

/**
 * Gives places to data that was the member's own, and so frees the administrator's folders for its successor. Only
 * PostgreSQL's files of this version move. It can be repeated.
 * @param inUse folders of other data, which stay as they are
 */
export async function retire(options: Owner, data: string, inUse: readonly string[]): Promise<void> {
  const version = (await ifExists(readFile(join(data, 'PG_VERSION'), 'utf8')))?.trim() ?? '';
  for (const [part, folder] of await outerFoldersOf(data)) {
    if (inUse.includes(folder) || isWithin(folder, data) || !(await isFolder(folder))) continue;
    if (PLACE_NAME.test(basename(folder))) {
      await note(join(notesOf(options, data), basename(part)), folder);
      continue;
    }
    const place = await placeFor(options, data, part, folder);
    for (const name of await namesIn(folder))
      if (part === WAL ? OF_WAL.test(name) : name.startsWith(`PG_${version}_`))
        await moveTree(join(folder, name), join(place, name));
    for (const changed of [place, folder]) await syncFolder(changed);
    await relink(data, part, place);
  }
}

/**
 * Deletes a side folder, and those of its places that no other data has taken over.
 * @throws PgcmError `refused` if a mount is in the way
 */
export function dropData(options: Owner, data: string): Promise<void> {
  return dropWith(removeTree, options, data);
}

async function dropWith(remove: typeof removeTree, options: Owner, data: string): Promise<void> {
  const notes = notesOf(options, data);
  if (!(await exists(data)) && !(await exists(notes))) return;
  // Half exchanged data may be in any side folder, and does not show which places it uses.
  if (await exists(exchangeFile(options)))
    throw new PgcmError(
      'conflict',
      `${options.member} does not delete ${data} while it is replacing its data`,
    );
  const precious = await preciousFolders(options, data);
  // Without its control file, nothing takes half deleted data for complete.
  if ((await resolved(join(data, 'global'))) === join(data, 'global') && !precious.includes(data))
    await removeFile(join(data, 'global', 'pg_control'));
  for (const folder of [...(await placesIn(notes)), data])
    await dropFolder(options, folder, precious, remove);
  await removeTree(notes);
  await ifExists(syncFolder(ledger(options)));
}

/** Deletes the places of a side folder, except `kept` and those that other data has taken over. */
export async function dropOtherPlaces(options: Owner, data: string, kept: readonly string[]): Promise<void> {
  const [notes, precious] = [notesOf(options, data), await preciousFolders(options)];
  for (const name of await namesIn(notes)) {
    const place = await readlink(join(notes, name));
    if (kept.includes(place)) continue;
    await dropFolder(options, place, precious);
    await removeFile(join(notes, name));
  }
}

async function dropFolder(
  { member }: Owner,
  folder: string,
  precious: readonly string[],
  remove = removeTree,
): Promise<void> {
  if (precious.some((one) => isWithin(one, folder))) return;
  const [mount] = await remove(folder);
  if (mount !== undefined)
    throw new PgcmError(
      'refused',
      `${member} cannot delete ${folder}, because ${mount} is a mount point. Unmount it`,
    );
  // After a power loss, a place must not be back without its note.
  await ifExists(syncFolder(dirname(folder)));
}

/** Like `dropData`, for data that was the member's own. If an earlier release has set it aside, it has no places yet. */
export async function dropRetired(options: Owner, data: string): Promise<void> {
  await untilDropped(options);
  await retireAndDrop(options, data, removeTree);
}

async function retireAndDrop(options: Owner, data: string, remove: typeof removeTree): Promise<void> {
  if ((await ifExists(lstat(data)))?.isDirectory() === true)
    await retire(options, data, await preciousFolders(options, data));
  await dropWith(remove, options, data);
}

/** The running deletion in the background, by data directory. */
const deletions = new Map<string, Promise<void>>();

/** Like `dropRetired`, but returns at once, because a deletion can take minutes. Only one may run. */
export function dropInBackground(options: Owner, data: string): void {
  const key = options.dataDirectory;
  const deletion = retireAndDrop(options, data, removeGently)
    // The next start tries again, and reports the error.
    .catch(() => undefined)
    .finally(() => deletions.delete(key));
  deletions.set(key, deletion);
}

export const isDropping = ({ dataDirectory }: Owner): boolean => deletions.has(dataDirectory);

/** Call this before work that uses the side folder of the old data, or that must not find it. */
export async function untilDropped({ dataDirectory }: Owner): Promise<void> {
  await deletions.get(dataDirectory);
}
