import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

/**
 * Returns the absolute path of a file that ships with pgcm, such as the .proto file. `path` is relative to the folder
 * that contains pgcm's package.json.
 */
export function packageFile(...path: readonly string[]): string {
  let folder = dirname(fileURLToPath(import.meta.url));
  while (!existsSync(join(folder, 'package.json'))) {
    const parent = dirname(folder);
    if (parent === folder)
      throw new Error(`pgcm's package.json was not found in any parent directory of ${import.meta.url}`);
    folder = parent;
  }
  return join(folder, ...path);
}

/** The file that starts pgcm. */
export function programFile(): string {
  return packageFile('dist', 'pgcm', 'main.js');
}
