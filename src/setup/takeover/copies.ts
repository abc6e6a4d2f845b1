import { lstat } from 'node:fs/promises';
import { readGuarded } from '../../util/files/guarded-paths.js';
import { ifExists } from '../../util/files/if-exists.js';
import type { System } from '../system.js';

export const COPY_ENDING = '.before-pgcm';

const copyOf = (path: string, number: number): string =>
  `${path}${COPY_ENDING}${number > 1 ? `.${number}` : ''}`;

/** The copies of a file, the oldest first. */
export async function copiesOf(path: string): Promise<readonly string[]> {
  const found: string[] = [];
  while ((await ifExists(lstat(copyOf(path, found.length + 1)))) !== undefined) {
    found.push(copyOf(path, found.length + 1));
  }
  return found;
}

/**
 * Puts a copy beside a file, unless the newest copy is the same. Never overwrites a copy.
 * @param user who copies. Root copies a symbolic link as a link, because it must not read a file on behalf of others.
 */
export async function keepCopy(system: System, path: string, user: string): Promise<void> {
  const copies = await copiesOf(path);
  const [newest, next] = [copies.at(-1), copyOf(path, copies.length + 1)];
  const options = { as: user, what: `copying ${path} to ${next} as the user ${user}` };
  const isSame = (copy: string): Promise<boolean> =>
    user === 'root'
      ? Promise.all([readGuarded(path), readGuarded(copy)]).then(
          ([one, other]) => one.equals(other),
          () => false,
        )
      : system.succeeds('cmp', ['-s', '--', path, copy], options);
  if (newest !== undefined && (await isSame(newest))) return;
  const keep = user === 'root' ? '--archive' : '--preserve=mode,timestamps';
  await system.run('cp', [keep, '--no-target-directory', '--remove-destination', '--', path, next], options);
  if (user !== 'root') await system.run('sync', ['--', next], options);
}
