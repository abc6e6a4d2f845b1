import { realpath } from 'node:fs/promises';
import { places } from '../places.js';
import type { System } from '../system.js';
import { readSiteFile } from '../update/site-file.js';

/**
 * Changes the text of pgcm's configuration file. The file keeps its encoding, its owner and its mode, and stays a
 * symbolic link if it is one.
 * @returns whether the content has changed
 */
export async function editConfig(
  system: Pick<System, 'write'>,
  edit: (text: string) => string,
  path: string = places.config,
): Promise<boolean> {
  // Only root can put a link into this folder, so it is safe to follow.
  const file = await readSiteFile(await realpath(path).catch(() => path));
  const text = edit(file.text);
  return text !== file.text && system.write(file.path, file.toBytes(text), file.access);
}
