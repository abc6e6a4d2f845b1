// Converts CHANGELOG.md to Debian's format, for /usr/share/doc/pgcm/changelog.gz.
import { readFileSync } from 'node:fs';
import { inRepository } from '../lib/checkout.mjs';

/** Converts only the newest section of CHANGELOG.md, without the section's heading (a version or "Unreleased"). */
export function changelog({ version, maintainer, date, wrap }) {
  const [, newest = ''] = readFileSync(inRepository('CHANGELOG.md'), 'utf8').split(/^## .*\n/m);
  // Join wrapped lines, so that each list item, title or paragraph becomes one line.
  const changes = newest
    .split(/\n(?=- |\d+\. |#)|\n\n+/)
    .map((part) => part.replace(/\s+/g, ' ').trim())
    .filter((part) => part !== '')
    .map((part) =>
      part.startsWith('#')
        ? `\n  [ ${part.replace(/[#*]/g, '').trim()} ]`
        : `  * ${wrap(part.replace(/^- /, ''), 76).join('\n    ')}`,
    );
  return [
    `pgcm (${version}) unstable; urgency=medium\n`,
    ...changes,
    `\n -- ${maintainer}  ${date.toUTCString().replace('GMT', '+0000')}\n`,
  ].join('\n');
}
