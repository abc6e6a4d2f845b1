// What belongs to the manual. The site and the packages have all these files, so no link is dead in any of them.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { linksIn } from './links.js';

/** README.md, and each file that a reader can reach from it. The paths are relative to `root`. */
export function manualFiles(root: string): readonly string[] {
  const found = new Set(['README.md']);
  for (const name of found) {
    if (!name.endsWith('.md')) continue;
    for (const { file } of linksIn(readFileSync(join(root, name), 'utf8'), name)) found.add(file);
  }
  return [...found].sort();
}
