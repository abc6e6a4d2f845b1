import { editable } from '../../util/files/editable-text.js';
import type { System } from '../system.js';
import type { ClusterSecrets } from '../certificates/cluster-secrets.js';

/**
 * Reads and changes files in folders that root does not own. The owner of such a folder could replace a file with a
 * symbolic link, and root would then read or overwrite any file. So this happens with the rights of another user.
 */

export async function readAs(system: System, user: string, path: string): Promise<Buffer> {
  const options = { as: user, what: `reading ${path} as the user ${user}` };
  return Buffer.from(await system.run('base64', ['--wrap=0', '--', path], options), 'base64');
}

/**
 * Replaces the file atomically, unless it would lose its owner, its group or a hard link. Follows symbolic links. If pgcm
 * is killed, this script goes on, and its input ends early. So it first checks the length.
 */
const WRITE = `set -e
content=$(cat)
[ "\${#content}" = "$2" ]
write() { printf %s "$content" | base64 --decode | dd of="$1" conv=fsync status=none; }
file=$(realpath -- "$1")
new=$file.pgcm-new
if [ -O "$file" ] && [ -G "$file" ] && [ -w "\${file%/*}" ] && [ "$(stat -c %h -- "$file")" = 1 ]; then
  rm -f -- "$new"
  cp --preserve=mode --attributes-only -- "$file" "$new"
  write "$new"
  mv -- "$new" "$file"
  sync -- "\${file%/*}"
else
  write "$file"
fi`;

/**
 * Changes a file of PostgreSQL. Its owner, its mode, and every byte that `change` leaves alone stay the same.
 * @param change gets the text and its line end
 * @param before runs only if there is something to change
 */
export async function editAsPostgres(
  system: System,
  path: string,
  change: (text: string, newline: string) => string,
  before?: () => Promise<unknown>,
): Promise<void> {
  const file = editable(await readAs(system, 'postgres', path));
  const changed = change(file.text, file.newline);
  if (changed === file.text) return;
  await before?.();
  const input = file.toBytes(changed).toString('base64');
  const options = { as: 'postgres', input, what: `writing ${path} as the user postgres` };
  await system.run('sh', ['-c', WRITE, 'sh', path, String(input.length)], options);
}

export const configFileOf = ({ place }: Pick<ClusterSecrets, 'place'>): string =>
  place.configFile || `${place.dataDirectory}/postgresql.conf`;
