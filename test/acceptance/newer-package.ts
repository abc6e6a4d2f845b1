import { execFile } from 'node:child_process';
import { basename, join } from 'node:path';
import { promisify } from 'node:util';
import { debianPackage } from '../../playground/hosts/installed.js';
import { repository } from '../../playground/paths.js';

/**
 * Repacks a Debian package with a higher version.
 * @param original the default is pgcm's package
 * @param change a shell command that runs in the folder with its files
 * @returns the path of the new package
 */
export async function newerPackage(original?: string, change = ':', version = '99.0'): Promise<string> {
  const source = original ?? (await debianPackage());
  const file = join(repository, 'dist/package', `newer-${basename(source)}`);
  const commands = `set -e
    folder=$(mktemp -d)
    trap 'rm -r "$folder"' EXIT
    dpkg-deb --raw-extract "$0" "$folder/files"
    (cd "$folder/files" && ${change})
    sed -i 's/^Version: .*/Version: ${version}/' "$folder/files/DEBIAN/control"
    dpkg-deb --root-owner-group -Znone --build "$folder/files" "$folder/deb"
    mv "$folder/deb" "$1"`;
  await promisify(execFile)('sh', ['-c', commands, source, file], { timeout: 120_000 });
  return file;
}
