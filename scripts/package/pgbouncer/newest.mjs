// The newest package of PgBouncer with its own program, which apt prefers to each version that is known to be bad, such as
// Ubuntu 26.04's 1.25.1. The backport may be older, because it needs a source that compiles for Debian 12.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { run } from '../run.mjs';
import { Archive } from './archive.mjs';
import { debianUnstable } from './origins.mjs';

/** @type {import('./provide.mjs').Variant} */
export const newest = {
  title: 'PgBouncer for Ubuntu 26.04',
  origins: (makers) => [debianUnstable, ...makers],
  suffix: '~newest+1',
  file: 'pgbouncer-newest',
  programs: [],
  withoutIt: [
    "Only hosts with PgBouncer 1.25 need that file. They can use the PostgreSQL project's apt repository instead",
  ],
  build,
};

/** @param {string} path of a package in the pool of a repository */
export function isNewestPgbouncer(path) {
  return /~newest\+\d+_\w+\.deb$/.test(path);
}

/** Only the version changes, so that a distribution's own package of the same PgBouncer replaces this one. */
function build({ origin, deb: original }, ownVersion, work) {
  // Unstable may move on to libraries that the hosts lack. Ubuntu 26.04 is younger than Debian 13.
  const debian13 = new Archive(join(work, 'trixie'), 'trixie', origin.architecture);
  debian13.update(['deb']);
  debian13.requireInstallable(original);

  const root = join(work, 'root');
  run('dpkg-deb', ['--raw-extract', original, root]);
  const control = join(root, 'DEBIAN/control');
  writeFileSync(control, readFileSync(control, 'utf8').replace(/^Version: .*$/m, `Version: ${ownVersion}`));
  const result = join(work, 'result');
  mkdirSync(result);
  run('dpkg-deb', ['--root-owner-group', '-Zxz', '--build', root, join(result, 'pgbouncer.deb')]);
  return result;
}
