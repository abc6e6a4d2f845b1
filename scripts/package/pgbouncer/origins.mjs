// The signed apt archives that have a package of PgBouncer.
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { holeIn } from '../holes.mjs';
import { run } from '../run.mjs';
import { Archive } from './archive.mjs';

/**
 * @typedef {object} Origin
 * @property {string} name for messages
 * @property {(work: string, architecture: string) => Archive} open `work` is an empty folder
 */

/** @returns {Origin} */
const debian = (name, release) => ({
  name,
  open: (work, architecture) => new Archive(join(work, 'origin'), release, architecture),
});

export const debianUnstable = debian('Debian unstable', 'sid');
export const debian13 = debian('Debian 13', 'trixie');

/**
 * The PostgreSQL project's packages for Debian 13.
 * @param {string | undefined} url
 * @param {typeof keyFromDebian} [keyringIn]
 * @returns {Origin[]} none without a URL
 */
export function postgresqlProject(url, keyringIn = keyFromDebian) {
  const open = (work, architecture) =>
    new Archive(join(work, 'origin'), 'trixie-pgdg', architecture, {
      url,
      keyring: keyringIn(work, architecture),
    });
  return url === undefined ? [] : [{ name: 'the PostgreSQL project', open }];
}

/** Debian ships that project's key, so Debian's signature vouches for it, and the project's server does not. */
function keyFromDebian(work, architecture) {
  const archive = new Archive(join(work, 'key'), 'trixie', architecture);
  archive.update(['deb']);
  const files = join(archive.folder, 'files');
  run('dpkg-deb', ['--extract', archive.download('postgresql-common'), files]);
  return join(files, 'usr/share/postgresql-common/pgdg/apt.postgresql.org.gpg');
}

/** @returns {string | undefined} a sentence about a known hole that this package of PgBouncer has not patched */
export function holeInPackage(deb) {
  const files = mkdtempSync(join(tmpdir(), 'pgcm-changelog-'));
  try {
    run('dpkg-deb', ['--extract', deb, files]);
    const file = join(files, 'usr/share/doc/pgbouncer/changelog.Debian.gz');
    const changelog = existsSync(file) ? gunzipSync(readFileSync(file)).toString() : '';
    return holeIn('pgbouncer', run('dpkg-deb', ['--field', deb, 'Version']), changelog);
  } finally {
    rmSync(files, { recursive: true, force: true });
  }
}
