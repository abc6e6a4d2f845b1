import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { PlaygroundError } from './errors.js';
import { repository } from './paths.js';

/** A Debian release that the playground's hosts can run. docker/releases.txt lists all such releases. */
export interface Release {
  /** Debian's code name, for example trixie. */
  readonly name: string;
  /** The major version of PostgreSQL in this release, for example 17. */
  readonly postgres: string;
}

/** Where Debian installs a PostgreSQL version. */
export interface PostgresPlaces {
  /** The major version. */
  readonly version: string;
  readonly programs: string;
  readonly data: string;
}

/**
 * Returns the Debian release for the hosts. Its name comes from `asked`, PGCM_RELEASE or /etc/os-release, in this order
 * of priority. Throws a PlaygroundError (exit status 2) if docker/releases.txt does not list the name.
 */
export function chooseRelease(asked: string | undefined, environment: NodeJS.ProcessEnv): Release {
  const named = asked ?? environment['PGCM_RELEASE'];
  const found = named ? releaseNamed(named) : defaultRelease();
  if (found !== undefined) return found;
  const known = releases()
    .map((release) => release.name)
    .join(' or ');
  const problem = named
    ? `the hosts cannot run the Debian release '${named}'`
    : 'this machine runs no Debian release that the hosts can run';
  throw new PlaygroundError(
    `${problem}. Choose ${known} with ${asked === undefined ? 'PGCM_RELEASE' : '--release or PGCM_RELEASE'}`,
    2,
  );
}

/**
 * The release of this machine, if the hosts can run it. On Ubuntu, they run the oldest Debian release, because Ubuntu's
 * keyring for Debian may not know the newest one. scripts/lib/machine.mjs applies the same rule before the build.
 */
export function defaultRelease(): Release | undefined {
  return /^ID="?ubuntu/m.test(osRelease()) ? releases()[0] : releaseNamed(releaseOfThisRoot());
}

function releaseNamed(name: string): Release | undefined {
  return releases().find((release) => release.name === name);
}

/** The code name in /etc/os-release, or an empty string if there is none. */
export function releaseOfThisRoot(): string {
  return /^VERSION_CODENAME="?([a-z]+)/m.exec(osRelease())?.[1] ?? '';
}

function osRelease(): string {
  return existsSync('/etc/os-release') ? readFileSync('/etc/os-release', 'utf8') : '';
}

export function postgresPlaces({ postgres }: Release): PostgresPlaces {
  return {
    version: postgres,
    programs: `/usr/lib/postgresql/${postgres}/bin`,
    data: `/var/lib/postgresql/${postgres}/main`,
  };
}

/** Every release that the hosts can run. */
export function releases(): readonly Release[] {
  return readFileSync(join(repository, 'docker', 'releases.txt'), 'utf8')
    .split('\n')
    .map((line) => line.replace(/#.*/, '').trim().split(/\s+/))
    .flatMap(([name, postgres]) => (name && postgres !== undefined ? [{ name, postgres }] : []));
}
