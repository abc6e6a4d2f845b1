import { access } from 'node:fs/promises';
import { isAbsolute } from 'node:path';
import { nextLibraries } from '../process/program-copy.js';

/** Where a running PostgreSQL looks for libraries. */
export interface LibraryPath {
  /** The folder that `$libdir` stands for. */
  readonly folder: string;
  /** The setting dynamic_library_path. */
  readonly path: string;
}

/** Those of these libraries that PostgreSQL would not find. To load one is not harmless, so this only looks. */
export async function missingLibraries(
  names: readonly string[],
  { folder, path }: LibraryPath,
): Promise<readonly string[]> {
  if (names.length === 0) return [];
  const folders = [folder, await nextLibraries(folder)];
  const missing: string[] = [];
  for (const name of names) {
    const files = (name.includes('/') ? [name] : path.split(':').map((one) => `${one}/${name}`))
      .flatMap((file) => folders.map((one) => file.replace(/^\$libdir/, () => one)))
      .flatMap((file) => [`${file}.so`, file]);
    if (files.every((file) => isAbsolute(file)) && !(await anyExists(files))) missing.push(name);
  }
  return missing;
}

async function anyExists(files: readonly string[]): Promise<boolean> {
  for (const file of files) if (await access(file).then(() => true, () => false)) return true; // oxfmt-ignore
  return false;
}
