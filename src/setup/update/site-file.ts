import { lstat } from 'node:fs/promises';
import { hostname } from 'node:os';
import { describeError, PgcmError } from '../../domain/errors.js';
import { editable, type EditableText } from '../../util/files/editable-text.js';
import { openGuarded } from '../../util/files/guarded-paths.js';
import { formatSize } from '../../util/text/sizes.js';
import { LARGE_FILE } from '../../util/files/user-file.js';
import type { Access, System } from '../system.js';

/** A configuration file that the site may have edited, with any editor. */
export interface SiteFile extends EditableText {
  readonly path: string;
  readonly access: Access;
}

/**
 * Never reads through a symbolic link: another user may own the folder, and could point a link at one of root's files.
 * @throws PgcmError `refused`
 */
export async function readSiteFile(path: string): Promise<SiteFile> {
  const refusal = (why: string): PgcmError =>
    new PgcmError('refused', `cannot update ${path} on ${hostname()}: ${why}, and run this command again`);
  if ((await lstat(path).catch(() => undefined))?.isSymbolicLink() === true)
    throw refusal('it is a symbolic link. Replace the link with a copy of its target');
  try {
    const file = await openGuarded(path);
    try {
      const found = await file.stat();
      if (!found.isFile()) throw new Error('it is not a regular file');
      if (found.size > LARGE_FILE) throw new Error(`it is larger than ${formatSize(LARGE_FILE)}`);
      const access = { owner: `${found.uid}:${found.gid}`, mode: found.mode & 0o777 };
      return { ...editable(await file.readFile()), path, access };
    } finally {
      await file.close();
    }
  } catch (error) {
    throw refusal(`${describeError(error)}. Restore the file`);
  }
}

/** Keeps a copy of the file, and replaces it. Earlier copies stay. @returns the path of the copy */
export async function replaceSiteFile(system: System, file: SiteFile, text: string): Promise<string> {
  const { path, access } = file;
  let copy = `${path}.before-update`;
  for (let number = 2; await system.exists(copy); number += 1) copy = `${path}.before-update.${number}`;
  await system.write(copy, file.toBytes(file.text), access);
  await system.write(path, file.toBytes(text), access);
  return copy;
}
