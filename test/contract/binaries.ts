import { existsSync, mkdirSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { repository } from '../../playground/paths.js';
import { chooseRelease, postgresPlaces } from '../../playground/release.js';

/** Only a major upgrade uses a second version. */
export const addedVersions = (process.env['PGCM_POSTGRESQL'] ?? '').split(',');

const [chosen = ''] = addedVersions;

/**
 * The folder of PostgreSQL's programs in the test environment. On Debian, this folder is not in PATH. The environment
 * variable PGCM_POSTGRESQL selects the major version. The default is the version that this Debian release ships.
 */
export const BINARIES =
  chosen === '' ? postgresPlaces(chooseRelease(undefined, {})).programs : `/usr/lib/postgresql/${chosen}/bin`;

/** Creates a folder with links to the programs in `binaries`, in which `postgres` is this shell script. */
export function wrapPostgres(folder: string, binaries: string, script: string): void {
  mkdirSync(folder);
  for (const name of readdirSync(binaries)) {
    if (name !== 'postgres') symlinkSync(join(binaries, name), join(folder, name));
  }
  writeFileSync(join(folder, 'postgres'), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
}

/**
 * `new` is the backport that the README installs on Debian 12. `old` is Debian 12's own version, 1.18. The other two are
 * Debian's own programs, for a file that exports `needsPgbouncerReleases`.
 */
export type PgBouncerVersion = 'new' | 'old' | 'debian13' | 'unstable';

/**
 * The path of PgBouncer. All versions run on every Debian release. The default is the release's own PgBouncer.
 * PGCM_PGBOUNCER=unstable replaces `new`.
 */
export function pgbouncerProgram(version?: PgBouncerVersion): string {
  if (version === undefined) return existsSync('/usr/sbin/pgbouncer') ? '/usr/sbin/pgbouncer' : 'pgbouncer';
  const name = version === 'new' ? process.env['PGCM_PGBOUNCER'] || version : version;
  const program = join(repository, 'dist/pgbouncer', name);
  if (existsSync(program)) return program;
  throw new Error(`${program} has not been built. To build it, or to see what is missing: npm run package`);
}
