import { finding, type Finding } from './finding.js';

/** The versions from `from` up to, but without, `fixed`. */
export interface BadVersions {
  readonly from?: string;
  readonly fixed: string;
  /** Continues "This version ...". */
  readonly why: string;
  /** If set, they are bad only with this major version of PostgreSQL, or a later one. */
  readonly postgres?: string;
}

export interface ProgramRow {
  readonly name: string;
  /** `3.5` stands for each 3.5.x. */
  readonly tested: readonly string[];
  /** The first match counts. */
  readonly bad: readonly BadVersions[];
}

export const programKeys = ['postgres', 'pgbouncer', 'etcd', 'pgbackrest'] as const;

export type ProgramKey = (typeof programKeys)[number];

/** The programs that a host has and uses. For PostgreSQL, this is the cluster's major version. */
export type ProgramVersions = { readonly [key in ProgramKey]?: string | undefined };

const backsUp = (postgres: string, fixed: string): BadVersions => ({
  fixed,
  postgres,
  why: `cannot back up PostgreSQL ${postgres} or later`,
});

/** For the setup, `pgcm status` and docs/install.md. test/acceptance/newest.test.ts tries the newest of each. */
export const versionTable: Readonly<Record<ProgramKey, ProgramRow>> = {
  postgres: { name: 'PostgreSQL', tested: ['14', '15', '16', '17', '18'], bad: [] },
  pgbouncer: {
    name: 'PgBouncer',
    tested: ['1.18', '1.24', '1.26'],
    bad: [
      { fixed: '1.17', why: 'cannot spread readers over several standbys' },
      { from: '1.25.1', fixed: '1.26', why: 'can lock a role out after one wrong password' },
    ],
  },
  etcd: {
    name: 'etcd',
    tested: ['3.4', '3.5'],
    bad: [
      { fixed: '3.4', why: 'cannot add a member without risking its majority' },
      { from: '3.5.0', fixed: '3.5.3', why: 'can lose writes in a crash' },
    ],
  },
  pgbackrest: {
    name: 'pgBackRest',
    tested: ['2.45', '2.55', '2.60'],
    bad: [
      backsUp('18', '2.55'),
      backsUp('17', '2.52'),
      backsUp('16', '2.46'),
      { fixed: '2.41', why: 'cannot back up PostgreSQL as pgcm needs it' },
    ],
  },
};

/** Makes versions comparable: 3.5 becomes 3005, and 3.5.30 becomes 3005.03. */
export function numberOf(version: string): number {
  const [major = 0, minor = 0, patch = 0] = version.split('.').map(Number);
  return major * 1_000 + minor + patch / 1_000;
}

/** One finding for each program of this host that is known to be bad, or is not tested. */
export function versionFindings(host: string, versions: ProgramVersions): readonly Finding[] {
  return programKeys.flatMap((key) => {
    const [{ name, tested, bad }, version] = [versionTable[key], versions[key]];
    if (version === undefined) return [];
    const fault = bad.find(
      ({ from = '0', fixed, postgres = '0' }) =>
        numberOf(from) <= numberOf(version) &&
        numberOf(version) < numberOf(fixed) &&
        numberOf(postgres) <= numberOf(versions.postgres ?? '0'),
    );
    if (fault !== undefined) {
      const orElse = key === 'pgbackrest' ? ', or remove it if pgcm is to make no backups' : '';
      const wayOut = `install ${name} ${fault.fixed} or later${orElse}`;
      return finding('bad-version', host, `${name} ${version} ${fault.why}`, wayOut);
    }
    if (tested.some((series) => `${version}.`.startsWith(`${series}.`))) return [];
    const text = `pgcm is not tested with ${name} ${version}, only with ${tested.join(', ')}`;
    return finding('untested-version', host, text);
  });
}
