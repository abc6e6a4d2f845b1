// Which test files run on which versions of which programs.
import { chooseRelease, defaultRelease, releases } from '../../../playground/release.js';

export type Kind = 'unit' | 'linux' | 'model' | 'simulation' | 'contract' | 'acceptance';

/** Whether the files of this kind usually take about a second. */
export function isShort(kind: Kind): boolean {
  return kind === 'unit' || kind === 'linux';
}

/** The files of one folder, on one set of versions. The summary has a line for each stage. */
export interface Stage {
  readonly name: string;
  /** The word that selects it on the command line. */
  readonly part: string;
  readonly kind: Kind;
  /** The level of all its files. By default, each file has its own. */
  readonly level?: 'gate' | 'integrations';
  /** Selects files by name. The default is all. */
  readonly files?: RegExp;
  /** For these files, selects tests by name. */
  readonly tests?: Readonly<Record<string, RegExp>>;
  readonly environment?: Readonly<Record<string, string>>;
}

const newestPostgresql = '18';

/**
 * The contract tests that pin down what etcd, PostgreSQL, PgBouncer, pgBackRest, HAProxy, Pacemaker or systemd do. The
 * others test pgcm's own logic, which is the same on every release.
 */
const dependsOnVersion = oneOf(
  'etcd-(alarms|client|coordination|facts|formats|move-leader|replaced|restore|rights|shared-watch|tls)',
  '(join|leave)-etcd',
  'pgbouncer-(?!backport).*',
  'client-rules|login-probes|password-change|read-only|reuseport|session-reset|session-uses|template-defaults',
  'pool-renewal',
  'postgres(-.*)?',
  'server-(archive-timelines|copy|create|encodings|promote|rewind|rights|run|settings|slots)',
  'failover-slots|recovery-wal|replication-manager|restore-(prepared|safety)|setup-existing|synchronous-names',
  'agent-promotion|haproxy|pacemaker-(acl|layouts)|patroni(-pause)?|units',
);

export function stagesFor(environment: NodeJS.ProcessEnv): readonly Stage[] {
  // A system that cannot run the hosts still needs stages, for the other parts and for --list.
  const own = environment['PGCM_RELEASE']
    ? chooseRelease(undefined, environment)
    : (defaultRelease() ?? releases()[0]);
  const others = releases().filter(({ name }) => name !== own?.name);
  const plain = (kind: Kind): Stage => ({ name: kind, part: kind, kind });
  const repeated = (name: string, kind: Kind, files: RegExp, variables: Record<string, string>): Stage => ({
    name,
    part: 'releases',
    level: 'integrations',
    kind,
    files,
    environment: variables,
  });
  // The old version comes from conda-forge: Debian's minor releases are newer, and store column options that an earlier
  // release of the next version rejects. With one version, the new one is Debian 13's.
  const upgrade = (versions: string): Record<string, string> => ({
    PGCM_RELEASE: 'trixie',
    PGCM_POSTGRESQL: versions,
  });
  return [
    plain('unit'),
    plain('linux'),
    plain('model'),
    plain('simulation'),
    // A major upgrade needs a second version, and pgvector needs Debian 13.
    environment['PGCM_POSTGRESQL']
      ? { ...plain('contract'), files: /^(?!import-extensions|clone-jobs)/ }
      : { ...plain('contract'), files: /^(?!native-upgrade|import-extensions|clone-jobs)/ },
    plain('acceptance'),
    ...others.flatMap(({ name }) => [
      repeated(`contract on ${name}`, 'contract', dependsOnVersion, { PGCM_RELEASE: name }),
      {
        ...repeated(
          `acceptance on ${name}`,
          'acceptance',
          oneOf('drivers|move-in|pacemaker-switchover|package|recover'),
          { PGCM_RELEASE: name },
        ),
        // One recovery shows that the other etcd works.
        tests: { recover: /^on the synchronous standby/ },
      },
    ]),
    repeated('etcd of Debian unstable', 'contract', oneOf('etcd-.*', '(join|leave)-etcd'), {
      // Its package cannot be installed on Debian 12.
      PGCM_RELEASE: 'trixie',
      PGCM_PACKAGES: 'test/contract/etcd-unstable.txt',
    }),
    // This is no repetition: `pgcm upgrade` cannot be tested with one version.
    { ...repeated('upgrade from 15', 'contract', /^native-upgrade/, upgrade('15')), level: 'gate' },
    repeated('import from 14', 'contract', oneOf('native-import'), {
      PGCM_POSTGRESQL: `${newestPostgresql},14`,
    }),
    ...['14', '16', '17', newestPostgresql].map((version) =>
      repeated(`settings of ${version}`, 'contract', oneOf('server-setting-names', 'session-defaults'), {
        PGCM_POSTGRESQL: version,
      }),
    ),
    repeated('import with extensions', 'contract', oneOf('import-extensions', 'clone-jobs'), {
      PGCM_RELEASE: 'trixie',
    }),
    ...['14', '16', '17', newestPostgresql].map((version) =>
      repeated(`rewinds on ${version}`, 'contract', oneOf('rewind-crashes', 'server-rewind-ends'), {
        PGCM_POSTGRESQL: version,
        PGCM_CRASHES: '20',
      }),
    ),
    repeated('upgrade to 18', 'contract', oneOf('native-upgrade-data'), upgrade('17,18')),
    repeated(
      `PostgreSQL ${newestPostgresql}`,
      'contract',
      oneOf(
        'server-(create|promote|rewind|run)|failover-slots|recovery-wal|native-import(-traps)?|import-(answers|daily-work|migrations|rights|stream|sweep)',
        'session-relay(-state|-random|-logins)?|endpoint-parity',
      ),
      { PGCM_POSTGRESQL: newestPostgresql },
    ),
  ];
}

export function oneOf(...names: readonly string[]): RegExp {
  return new RegExp(`^(${names.join('|')})$`);
}
