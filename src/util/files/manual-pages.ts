import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { packageFile } from './package-root.js';
import { anchorOf } from '../text/anchors.js';

/** The Debian package has the manual here. A checkout and the npm package have it beside the program. Both are as trusted as pgcm's own code. */
const PACKAGED_MANUAL = '/usr/share/doc/pgcm/docs';

export function pageFile(page: string): string {
  const beside = packageFile('docs', page);
  return existsSync(beside) ? beside : join(PACKAGED_MANUAL, page);
}

/** The file of a page on this host, and the heading to search for in it. @param link such as `disks.md#disk-space` */
export function placeInManual(link: string): { file: string; heading: string } {
  const [page = '', anchor = ''] = link.split('#');
  const file = pageFile(page);
  // Minimal images tell dpkg to leave out /usr/share/doc.
  const text = existsSync(file) ? readFileSync(file, 'utf8') : '';
  const heading = text.match(/(?<=^#+ ).*/gm)?.find((one) => anchor === '' || anchorOf(one) === anchor);
  return { file, heading: heading ?? anchor.replaceAll('-', ' ') };
}
