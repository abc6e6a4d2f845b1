import type { Stats } from 'node:fs';
import { readFile, stat } from 'node:fs/promises';
import { dirname } from 'node:path';

/** Tells from the modes of files what another user could open. pgcm itself runs as another user than PgBouncer. */

export interface Account {
  readonly uid: number;
  readonly gids: readonly number[];
}

const [READ, WRITE, ENTER] = [4, 2, 1];

const rowsOf = async (file: string): Promise<readonly string[][]> =>
  (await readFile(file, 'utf8').catch(() => '')).split('\n').map((line) => line.split(':'));

/** The owner of the first of these files that exists. */
export async function ownerOf(paths: readonly string[]): Promise<Account | undefined> {
  const found = await Promise.all(paths.map((path) => stat(path).catch(() => undefined)));
  const file = found.find((one) => one !== undefined);
  if (file === undefined) return undefined;
  const [name = '', , , gid] = (await rowsOf('/etc/passwd')).find((row) => row[2] === String(file.uid)) ?? [];
  const groups = (await rowsOf('/etc/group')).filter(
    (row) => name !== '' && row[3]?.split(',').includes(name),
  );
  return { uid: file.uid, gids: [Number(gid ?? file.gid), ...groups.map((row) => Number(row[2]))] };
}

function allows({ uid, gids }: Account, file: Stats, wanted: number): boolean {
  const shift = file.uid === uid ? 6 : gids.includes(file.gid) ? 3 : 0;
  return uid === 0 || ((file.mode >> shift) & wanted) === wanted;
}

const foldersAbove = (path: string): readonly string[] =>
  dirname(path) === path ? [] : [...foldersAbove(dirname(path)), dirname(path)];

const look = (path: string): Promise<Stats | 'missing' | 'hidden'> =>
  stat(path).catch((error: unknown) =>
    (error as NodeJS.ErrnoException).code === 'EACCES' ? 'hidden' : 'missing',
  );

/**
 * Undefined if it could, or if pgcm cannot look there.
 * @param path absolute
 * @param purpose `write` creates a missing file
 */
export async function whyNotOpened(
  path: string,
  purpose: 'read' | 'write',
  account: Account,
): Promise<string | undefined> {
  let parent: Stats | undefined;
  for (const folder of foldersAbove(path)) {
    const found = await look(folder);
    if (found === 'hidden') return undefined;
    if (found === 'missing' || !found.isDirectory()) return `the folder ${folder} does not exist`;
    if (!allows(account, found, ENTER)) return `its user may not enter ${folder}`;
    parent = found;
  }
  const file = await look(path);
  if (file === 'hidden') return undefined;
  if (file !== 'missing') {
    if (!file.isFile() && !file.isCharacterDevice()) return `${path} is no regular file`;
    const isAllowed = allows(account, file, purpose === 'read' ? READ : WRITE);
    return isAllowed ? undefined : `its user may not ${purpose} ${path}`;
  }
  if (purpose === 'read' || path.endsWith('/')) return `${path} does not exist`;
  return parent && allows(account, parent, WRITE) ? undefined : `its user may not create ${path}`;
}
