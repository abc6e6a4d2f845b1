// The identity of a build. It is a hash of the program's files, so it needs no git, and covers uncommitted changes too.
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { filesBelow } from './checkout.mjs';

/** The files that belong to the program, but are not part of its bundled code. */
export function filesBesideCode(checkout) {
  return [
    join(checkout, 'package.json'),
    ...['agent', 'proto', 'systemd', 'templates'].flatMap((folder) => filesBelow(join(checkout, folder))),
  ];
}

/** Two checkouts with the same program get the same id, wherever they are. */
export function buildId(checkout) {
  const code = filesBelow(join(checkout, 'dist', 'pgcm')).filter((file) => /\.(js|css|html|svg)$/.test(file));
  const sum = createHash('sha256');
  for (const file of [...code, ...filesBesideCode(checkout)]) {
    const content = readFileSync(file);
    sum.update(`${relative(checkout, file)}:${content.length}:`).update(content);
  }
  return sum.digest('hex').slice(0, 12);
}
