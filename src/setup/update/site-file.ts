import { isUtf8 } from 'node:buffer';
import { constants, open } from 'node:fs/promises';
import { hostname } from 'node:os';
import { describeError, PgcmError } from '../../domain/errors.js';
import type { Access, System } from '../system.js';

/** A configuration file that the site may have edited, with any editor. */
export interface SiteFile {
  readonly path: string;
  readonly text: string;
  /** Latin-1 stands for every encoding other than UTF-8, because it keeps each byte as it is. */
  readonly encoding: 'utf8' | 'latin1';
  readonly access: Access;
}

/**
 * Never reads through a symbolic link: another user may own the folder, and could point a link at one of root's files.
 * @throws PgcmError `refused`
 */
export async function readSiteFile(path: string): Promise<SiteFile> {
  const { O_RDONLY, O_NOFOLLOW, O_NONBLOCK } = constants;
  try {
    const file = await open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK);
    const [{ uid, gid, mode }, bytes] = await Promise.all([file.stat(), file.readFile()]).finally(() =>
      file.close(),
    );
    const encoding = isUtf8(bytes) ? 'utf8' : 'latin1';
    return {
      path,
      text: bytes.toString(encoding),
      encoding,
      access: { owner: `${uid}:${gid}`, mode: mode & 0o777 },
    };
  } catch (error) {
    const isLink = error instanceof Error && 'code' in error && error.code === 'ELOOP';
    const why = isLink
      ? 'it is a symbolic link. Replace the link with a copy of its target'
      : `${describeError(error)}. Restore the file`;
    throw new PgcmError(
      'refused',
      `cannot update ${path} on ${hostname()}: ${why}, and run this command again`,
    );
  }
}

/** Keeps a copy of the file, and replaces it. Earlier copies stay. @returns the path of the copy */
export async function replaceSiteFile(system: System, file: SiteFile, text: string): Promise<string> {
  const { path, encoding, access } = file;
  let copy = `${path}.before-update`;
  for (let number = 2; (await system.read(copy)) !== undefined; number += 1)
    copy = `${path}.before-update.${number}`;
  await system.write(copy, Buffer.from(file.text, encoding), access);
  await system.write(path, Buffer.from(text, encoding), access);
  return copy;
}
