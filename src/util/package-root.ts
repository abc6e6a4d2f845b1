import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

/**
 * The path of a file in the package of pgcm, such as the .proto file. Searches upwards for the root of the package,
 * beginning in the folder of this source file.
 */
export function packageFile(...path: readonly string[]): string {
  let folder = dirname(fileURLToPath(import.meta.url));
  while (!existsSync(join(folder, 'package.json'))) {
    const parent = dirname(folder);
    if (parent === folder)
      throw new Error(`pgcm's package.json was not found in any parent folder of ${import.meta.url}`);
    folder = parent;
  }
  return join(folder, ...path);
}

/** The file that starts pgcm. */
export function programFile(): string {
  return packageFile('dist', 'pgcm', 'main.js');
}
