import {
  ofVersions,
  programKeys,
  versionTable,
  type BadVersions,
  type ProgramKey,
  type VersionSeverity,
} from '../problems/findings/versions.js';
import { describeFinding, type Finding } from './finding.js';
import type { Platform } from '../platform/platform.js';

export * from '../problems/findings/versions.js';

/** The programs that a host has and uses. For PostgreSQL, this is the installed release of the cluster's major version, or that alone. */
export type ProgramVersions = { readonly [key in ProgramKey]?: string | undefined };

/** Makes versions comparable: 3.5 becomes 3005, and 3.5.30 becomes 3005.03. */
export function numberOf(version: string): number {
  const [major = 0, minor = 0, patch = 0] = version.split('.').map(Number);
  return major * 1_000 + minor + patch / 1_000;
}

export interface RunningEtcd {
  /** The host. */
  readonly name: string;
  readonly version: string;
}

/**
 * etcd's rules for upgrades. They hold for a member that joins, and for one that restarts with another version.
 * @returns why this version of etcd must not start beside these members, or undefined if it may
 */
export function etcdConflict(version: string, members: readonly RunningEtcd[]): string | undefined {
  const [oldest] = [...members].sort((one, other) => numberOf(one.version) - numberOf(other.version));
  if (oldest === undefined) return undefined;
  const ahead = Math.floor(numberOf(version)) - Math.floor(numberOf(oldest.version));
  const other = `etcd ${oldest.version} on ${oldest.name}`;
  if (ahead < 0) return `etcd ${version} is older than ${other}`;
  if (ahead > 1) return `etcd ${version} is more than one minor version ahead of ${other}`;
  if (numberOf(version) >= numberOf('3.6') && numberOf(oldest.version) < numberOf('3.5.26'))
    return `etcd ${version} needs 3.5.26 or later on all members, and finds ${other}`;
  return undefined;
}

export interface VersionProblem {
  readonly severity: VersionSeverity;
  readonly finding: Finding;
}

/** One problem for each program of this host that is known to be bad, or is not tested. */
export function versionProblems(
  host: string,
  versions: ProgramVersions,
  platform: Platform,
): readonly VersionProblem[] {
  return programKeys.flatMap((key) => problemOf(host, key, versions, platform) ?? []);
}

export function versionFindings(
  host: string,
  versions: ProgramVersions,
  platform: Platform,
): readonly Finding[] {
  return versionProblems(host, versions, platform).map((problem) => problem.finding);
}

/** What to say of a release of PostgreSQL, such as 17.4, if it is known to be bad. */
export function postgresFault(release: string, platform: Platform): string | undefined {
  const problem = problemOf('', 'postgres', { postgres: release }, platform);
  return problem === undefined || problem.severity === 'note' ? undefined : describeFinding(problem.finding);
}

/**
 * The published security holes of a release, the worst first.
 * @param changelog that of a distribution's package, which has patched the CVEs that it names
 */
export function knownHoles(program: ProgramKey, release: string, changelog = ''): readonly BadVersions[] {
  const patched = new Set(changelog.match(/CVE-\d+-\d+/g));
  const isOpen = ({ hole }: BadVersions): boolean =>
    hole !== undefined && (hole.length === 0 || hole.some((cve) => !patched.has(cve)));
  return versionTable[program].bad.filter((one) => covers(one, release) && isOpen(one));
}

const covers = ({ from = '0', fixed }: BadVersions, version: string): boolean =>
  numberOf(from) <= numberOf(version) && numberOf(version) < numberOf(fixed);

function problemOf(
  host: string,
  key: ProgramKey,
  versions: ProgramVersions,
  platform: Platform,
): VersionProblem | undefined {
  const { tested, bad } = versionTable[key];
  const version = versions[key];
  if (version === undefined) return undefined;
  const fault = bad.find(
    (one) => covers(one, version) && numberOf(one.postgres ?? '0') <= numberOf(versions.postgres ?? '0'),
  );
  // A major version alone does not say which bugs are fixed.
  if (fault !== undefined && version.includes('.')) {
    const { severity, fixed } = fault;
    const code = severity === 'note' ? 'version-has-rare-bug' : 'version-has-bug';
    return {
      severity,
      finding: ofVersions(code, host, { program: key, version, fixed, platform: platform.name }),
    };
  }
  if (tested.some((series) => `${version}.`.startsWith(`${series}.`))) return undefined;
  return { severity: 'note', finding: ofVersions('version-not-tested', host, { program: key, version }) };
}
