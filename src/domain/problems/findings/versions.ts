import { findings } from '../catalogue.js';
import type { Words } from '../word.js';
import type { Platform, PlatformName } from '../../platform/platform.js';
import { platforms } from '../../platform/platforms.js';

/**
 * How the setup treats a bad version. `refused in a new cluster` is only a warning for a cluster that exists, because
 * that must be able to replace a host. A `note` is for a bug that only some configurations meet, or that needs an
 * intruder on a host, so it raises no alert.
 */
export type VersionSeverity = 'refused' | 'refused in a new cluster' | 'warning' | 'note';

/** The versions from `from` up to, but without, `fixed`. */
export interface BadVersions {
  readonly from?: string;
  readonly fixed: string;
  /** Continues "This version ...". */
  readonly why: string;
  /** If set, they are bad only with this major version of PostgreSQL, or a later one. */
  readonly postgres?: string;
  readonly severity: VersionSeverity;
  /**
   * Set for a published security hole, which the package's build avoids. It lists the CVEs, if there are any. A
   * distribution can patch these without changing the version.
   */
  readonly hole?: readonly string[];
  /** Replaces the sentence in `howToUpdate`. */
  readonly update?: (platform: Platform) => string;
}

export interface ProgramRow {
  readonly name: string;
  /** `3.5` stands for each 3.5.x. */
  readonly tested: readonly string[];
  /** The exact releases that have run, if those of one series differ in ways that matter. The manual names these. */
  readonly releases?: readonly string[];
  /** The first match counts, so the most severe come first. */
  readonly bad: readonly BadVersions[];
}

export const programKeys = ['postgres', 'pgbouncer', 'etcd', 'pgbackrest'] as const;

export type ProgramKey = (typeof programKeys)[number];

const SWITCH_ETCD =
  'In a running cluster, then run on each such host: pgcm update-setup. Finally, run once: pgcm restart --pending';

const backsUp = (postgres: string, fixed: string, severity: VersionSeverity): BadVersions => ({
  fixed,
  postgres,
  severity,
  why: `cannot back up PostgreSQL ${postgres} or later`,
});

/** Until the checkpointer has first read synchronous_standby_names, a commit waits for no standby and at no barrier. */
const skipsStandby = (major: number, minor: number): BadVersions => ({
  from: `${major}.0`,
  fixed: `${major}.${minor}`,
  severity: 'refused',
  why: 'has a bug that can lose commits just after a start',
  update: ({ commands }) => `Run: ${commands.updatePostgres(String(major))}`,
});

/** GHSA-q8m4-xhhv-38mg, GHSA-rfx7-8w68-q57q and GHSA-x35m-3gp4-4fh5. Debian 12 and 13 have patched none of them. */
const bypassed = (range: Pick<BadVersions, 'from' | 'fixed'>): BadVersions => ({
  ...range,
  severity: 'refused in a new cluster',
  why: 'has known bypasses of its access control',
  hole: [],
});

/**
 * A privilege on one key covers all later keys: in a watch (GHSA-xg4h-6gfc-h4m8), and with an empty end of a range.
 * Before 3.5.36, a full etcd checks no privileges at all. Each needs a login.
 */
const exceedsPrivileges = (from: string, fixed: string): BadVersions => ({
  from,
  fixed,
  severity: 'note',
  why: 'lets an intruder on an application host read or change any key',
  hole: [],
  update: () =>
    `If pgcm's newest package lacks it, install etcd's own release as /usr/local/bin/etcd. ${SWITCH_ETCD}`,
});

/** The first number is that of the hole which `why` describes. */
const bouncerHole = (fixed: string, why: string, numbers: readonly number[]): BadVersions => ({
  fixed,
  why,
  severity: 'note',
  hole: numbers.map((number) => `CVE-2026-${number}`),
  update: ({ name, advice, commands }) =>
    name === 'debian'
      ? `Build pgcm's packages again, copy PgBouncer's to the host, and run: ${commands.replacePgbouncer}`
      : advice.update.pgbouncer,
});

/** For the setup, `pgcm status` and docs/install.md. test/acceptance/newest.test.ts tries the newest of each. */
export const versionTable: Readonly<Record<ProgramKey, ProgramRow>> = {
  postgres: {
    name: 'PostgreSQL',
    tested: ['14', '15', '16', '17', '18', '19'],
    bad: [skipsStandby(14, 18), skipsStandby(15, 13), skipsStandby(16, 9), skipsStandby(17, 5)],
  },
  pgbouncer: {
    name: 'PgBouncer',
    tested: ['1.18', '1.24', '1.26'],
    bad: [
      { fixed: '1.17', why: 'cannot spread readers over several standbys', severity: 'refused' },
      {
        from: '1.25.1',
        fixed: '1.26',
        why: 'can lock a role out after one wrong password',
        severity: 'refused in a new cluster',
      },
      // CVE-2026-145679 is left out: it needs LDAP, and Debian 13 has nothing to patch for it.
      bouncerHole(
        '1.26.2',
        'lets the client of a pooled database run SQL as another role',
        [145683, 145678, 145680, 145681, 145682, 145684, 145685, 145686, 145687],
      ),
      bouncerHole(
        '1.26.1',
        'lets one role log in as another',
        [107350, 107349, 107348, 19888, 6664, 6665, 6666, 6667, 6668, 6669],
      ),
    ],
  },
  etcd: {
    name: 'etcd',
    tested: ['3.4', '3.5'],
    releases: ['3.4.23', '3.5.16', '3.5.30'],
    bad: [
      { fixed: '3.4', why: 'cannot add a member without risking its majority', severity: 'refused' },
      { from: '3.5.0', fixed: '3.5.3', why: 'can lose writes in a crash', severity: 'refused' },
      bypassed({ fixed: '3.5.30' }),
      bypassed({ from: '3.6.0', fixed: '3.6.11' }),
      exceedsPrivileges('3.5.30', '3.5.37'),
      exceedsPrivileges('3.6.11', '3.6.18'),
      exceedsPrivileges('3.7.0', '3.7.5'),
    ],
  },
  pgbackrest: {
    name: 'pgBackRest',
    tested: ['2.45', '2.55', '2.60'],
    bad: [
      backsUp('18', '2.55', 'refused'),
      backsUp('17', '2.52', 'refused'),
      backsUp('16', '2.46', 'refused'),
      { fixed: '2.41', why: 'cannot back up PostgreSQL as pgcm needs it', severity: 'refused' },
      backsUp('19', '2.59', 'warning'),
      { from: '2.58', fixed: '2.59.1', why: 'can hang in an upload to S3, GCS or Azure', severity: 'note' },
      {
        from: '2.50',
        fixed: '2.51',
        why: 'can fail in a delta restore of a backup with repo1-block',
        severity: 'note',
      },
    ],
  },
};

/** A sentence with the command that gets a later version than the host's distribution has. */
export const howToUpdate = (program: ProgramKey, { advice }: Platform): string =>
  program === 'etcd' ? `${advice.update.etcd}. ${SWITCH_ETCD}` : advice.update[program];

type Installed = { program: ProgramKey; version: string };

function knownBug({
  program,
  version,
  fixed,
  platform,
}: Installed & { fixed: string; platform: PlatformName }): Words {
  const { name, bad } = versionTable[program];
  const { why, severity, update, hole: [cve] = [] } = bad.find((one) => one.fixed === fixed) ?? {};
  const how = update?.(platforms[platform]) ?? howToUpdate(program, platforms[platform]);
  const mayRemove = program === 'pgbackrest' && severity !== 'note';
  const orElse = mayRemove ? '. Or remove it if pgcm is to make no backups' : '';
  const unless = cve === undefined ? '' : `, unless its distribution has patched ${cve}`;
  return [`${name} ${version} ${why}${unless}`, `install ${name} ${fixed} or later. ${how}${orElse}`];
}

// prettier-ignore
export const ofVersions = findings({
  'bad-version': { 'version-has-bug': knownBug },
  'untested-version': {
    'version-has-rare-bug': knownBug,
    'version-not-tested': ({ program, version }: Installed) => [`pgcm is not tested with ${versionTable[program].name} ${version}, only with ${versionTable[program].tested.join(', ')}`],
  },
});
