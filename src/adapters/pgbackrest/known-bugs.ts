import type { RepositorySettings } from './pgbackrest-config.js';

/** Warns of bugs that only some repositories meet. Versions that nobody can use are in domain/checks/versions.ts. */
export function knownBugs(version: string, { type = 'posix', block }: RepositorySettings): readonly string[] {
  if (type !== 'posix' && ['2.58.0', '2.59.0'].includes(version))
    return [`pgBackRest ${version} can hang in an upload to object storage. Install 2.59.1 or later`];
  if (block === 'y' && version === '2.50')
    return ['with repo1-block, pgBackRest 2.50 can fail to continue a restore. Install 2.51 or later'];
  return [];
}
