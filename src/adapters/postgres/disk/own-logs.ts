import { chmod, copyFile, lstat, open, readFile, utimes } from 'node:fs/promises';
import { dirname, isAbsolute, join, relative, resolve } from 'node:path';
import { moveTree, removeFile, removeTree } from '../../../util/files/folders.js';
import { ifExists } from '../../../util/files/if-exists.js';
import { statePath } from '../../../util/files/state-paths.js';
import { makeFolder, removeDurably, replaceDurably, syncFolder } from '../files.js';
import type { ServerOptions } from '../options.js';
import { canBuildBeside, exists, LOST_AND_FOUND, namesIn, resolved } from './layout.js';
import { diskOf, FOR_RUNNING_MEMBER } from './room.js';
import { sideFolder } from './side-folders.js';
import { isOfSite, LOG_FOLDER } from './site-files.js';

/**
 * A rewind or a copy brings the logs in the source's data directory, and removes those of this member, which explain
 * the fault. So they wait in a shelter meanwhile. Each function here can be repeated after a power loss.
 */

type Place = Pick<ServerOptions, 'dataDirectory' | 'stateDirectory'>;

/** While this file is in the shelter, the logs in the data directory are those of another member. */
const SHELTERED = 'complete';
const FILES = 'files';

const PLAIN_LOG = /\.log(\.\d+)?(\.gz)?$/;
/** Outside the folder of the logs, such a file may be the site's data. */
const ANY_LOG = /\.(log|csv|json)(\.\d+)?(\.gz)?$/;
const CONFIGURATION = /\.(conf|key|crt|pem)$/;

/** @param before pg_rewind would delete a shelter inside the data directory */
export async function shelterLogs(place: Place, before: 'rewind' | 'exchange'): Promise<void> {
  const data = await resolved(place.dataDirectory);
  const isNear = before === 'exchange' || (await canBuildBeside(data));
  const shelter =
    (await findShelter(place)) ?? (isNear ? await sideFolder(place, 'logs') : farShelter(place));
  if (await exists(join(shelter, SHELTERED))) return;
  await makeFolder(join(shelter, FILES));
  await syncFolder(dirname(shelter));
  // If the disk of the shelter is too small, the logs that do not fit are given up rather than the repair.
  for (const path of await logsIn(data)) await move(data, join(shelter, FILES), path);
  await replaceDurably(join(shelter, SHELTERED), '');
}

/** Puts sheltered logs back, in place of the source's. PostgreSQL must be stopped. Without data, they stay in the shelter. */
export async function returnLogs(place: Place): Promise<void> {
  const [shelter, data] = [await findShelter(place), await resolved(place.dataDirectory)];
  if (shelter === undefined || !(await exists(join(data, 'PG_VERSION')))) return;
  if (await exists(join(shelter, SHELTERED))) {
    for (const path of await logsIn(data)) await drop(join(data, path));
    await removeDurably(join(shelter, SHELTERED));
  }
  // What does not fit now gets another chance at the next start.
  if (!(await move(join(shelter, FILES), data, ''))) return;
  await removeTree(shelter);
  await syncFolder(dirname(shelter));
}

const farShelter = ({ stateDirectory }: Place): string => statePath(stateDirectory, 'logs');

async function findShelter(place: Place): Promise<string | undefined> {
  for (const one of [await sideFolder(place, 'logs'), farShelter(place)]) if (await exists(one)) return one;
  return undefined;
}

/** The log files and the folders of logs, relative to `data`. A link leads to logs that no repair touches. */
export async function logsIn(data: string): Promise<readonly string[]> {
  // The logging collector names its files there, and both pg_rewind and pg_basebackup copy the source's.
  const current = (await ifExists(readFile(join(data, 'current_logfiles'), 'utf8'))) ?? '';
  const used = new Set<string>();
  for (const [, file = ''] of current.matchAll(/^\w+ (.+)$/gm))
    used.add(isAbsolute(file) ? await resolved(dirname(file)) : resolve(data, dirname(file)));
  const usual = (await namesIn(data)).filter((name) => LOG_FOLDER.test(name)).map((name) => join(data, name));
  const found: string[] = [];
  for (const folder of new Set([...usual, ...used, data])) {
    const path = relative(data, folder);
    const [top = ''] = path.split('/');
    if (top === '..' || !isOfSite(top) || (await resolved(folder)) !== folder) continue;
    if ((await ifExists(lstat(folder)))?.isDirectory() !== true) continue;
    const names = await namesIn(folder);
    const pattern = folder === data && !used.has(data) ? PLAIN_LOG : ANY_LOG;
    if (folder !== data && !names.some((name) => CONFIGURATION.test(name))) found.push(path);
    else found.push(...names.filter((name) => pattern.test(name)).map((name) => join(path, name)));
  }
  return found;
}

/** A folder stays, because PostgreSQL's output may be sent to a file in it. */
async function drop(path: string): Promise<void> {
  if ((await ifExists(lstat(path)))?.isDirectory() === true) {
    for (const name of await namesIn(path)) if (name !== LOST_AND_FOUND) await removeTree(join(path, name));
    await syncFolder(path);
  } else await removeDurably(path);
}

/**
 * Moves `path` durably from one folder to another. It merges folders, newest files first, and overwrites no file.
 * @returns false if something could not be moved
 */
async function move(from: string, to: string, path: string): Promise<boolean> {
  const source = join(from, path);
  const found = await ifExists(lstat(source));
  if (found === undefined) return true;
  let target = join(to, path);
  while (!found.isDirectory() && (await exists(target))) target += '.1';
  await makeFolder(dirname(target));
  // A rename keeps the owner and the rights. It fails across disks, and onto a folder that is not empty.
  let isMoved = await moveTree(source, target).then(() => true, () => false); // oxfmt-ignore
  if (!isMoved && found.isDirectory()) {
    await makeFolder(target);
    if (path !== '') await chmod(target, found.mode).catch(() => undefined);
    isMoved = true;
    for (const name of await newestFirst(source))
      if (name !== LOST_AND_FOUND && !(await move(from, to, join(path, name)))) isMoved = false;
  } else if (!isMoved && found.isFile()) isMoved = await moveAcross(source, target);
  for (let above = dirname(target); above.length >= to.length; above = dirname(above))
    await syncFolder(above);
  await syncFolder(dirname(source));
  return isMoved;
}

async function newestFirst(folder: string): Promise<readonly string[]> {
  const times = new Map<string, number>();
  for (const name of await namesIn(folder))
    times.set(name, (await ifExists(lstat(join(folder, name))))?.mtimeMs ?? 0);
  return [...times].sort(([, a], [, b]) => b - a).map(([name]) => name);
}

async function moveAcross(source: string, target: string): Promise<boolean> {
  const [{ size, atime, mtime }, disk] = [await lstat(source), await diskOf(dirname(target))];
  const reserve = Math.min(disk.size * FOR_RUNNING_MEMBER.share, FOR_RUNNING_MEMBER.most);
  if (disk.free < size + reserve) return false;
  const temporary = `${target}.pgcm-new`;
  try {
    await copyFile(source, temporary);
    await utimes(temporary, atime, mtime);
    const file = await open(temporary);
    await file.sync().finally(() => file.close());
  } catch {
    await removeFile(temporary);
    return false;
  }
  await moveTree(temporary, target);
  await syncFolder(dirname(target));
  await removeFile(source);
  return true;
}
