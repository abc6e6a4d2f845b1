import { debian } from './debian.js';
import type { Platform, PlatformName } from './platform.js';
import { rhel } from './rhel.js';

export const platforms: Readonly<Record<PlatformName, Platform>> = { debian, rhel };

/** Oracle Linux names only Fedora as its model. Any other system is taken for Debian. @param osRelease the text of os-release(5) */
export function platformOf(osRelease: string): Platform {
  return /^ID(_LIKE)?=.*\b(rhel|fedora)\b/m.test(osRelease) ? rhel : debian;
}

/** A host that was set up by hand may have PostgreSQL in the layout of any platform. */
export const usualBinDirs = (version: string): readonly string[] =>
  Object.values(platforms).map(({ postgresRoot }) => `${postgresRoot(version)}/bin`);

/** The command that installs a major version, and what to do if the package manager lacks it. */
export const howToInstallPostgres = ({ commands, packages, advice }: Platform, version: string): string =>
  `${commands.install(packages.postgres(version))}. ${advice.ifPostgresIsMissing}`;

/** Adapts a file in systemd/, which has Debian's paths. */
export const forPlatform = (unit: string, { pgbouncer }: Platform): string =>
  unit.replaceAll(debian.pgbouncer, pgbouncer);
