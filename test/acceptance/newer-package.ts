import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { debianPackage } from '../../playground/hosts/installed.js';
import { repository } from '../../playground/paths.js';

/** Repacks the Debian package with a higher version. @returns the path of the new package */
export async function newerPackage(): Promise<string> {
  const file = join(repository, 'dist/package/newer.deb');
  const commands = `set -e
    folder=$(mktemp -d)
    trap 'rm -r "$folder"' EXIT
    dpkg-deb --raw-extract "$0" "$folder/files"
    sed -i 's/^Version: .*/Version: 99.0/' "$folder/files/DEBIAN/control"
    dpkg-deb --root-owner-group -Znone --build "$folder/files" "$folder/deb"
    mv "$folder/deb" "$1"`;
  await promisify(execFile)('sh', ['-c', commands, await debianPackage(), file], { timeout: 120_000 });
  return file;
}
