import type { Platform } from './platform.js';

const SUGGESTED_VERSION = '18';

/** pg_stat_statements, pg_prewarm and amcheck are in the second package. */
const postgres = (version = SUGGESTED_VERSION): string =>
  `postgresql${version}-server postgresql${version}-contrib`;

const IF_NOT_FOUND =
  "If dnf does not find that version, add the PostgreSQL project's repository: see docs/rhel.md";

/** RHEL 9 and 10 and their rebuilds, with the packages of the PostgreSQL project (PGDG). */
export const rhel: Platform = {
  name: 'rhel',
  postgresRoot: (version) => `/usr/pgsql-${version}`,
  hasShareBesideBin: true,
  postgresHome: '/var/lib/pgsql',
  postgresService: "its package's service",
  isPostgresUnit: (unit) => /^postgresql-\d+(-.*)?\.service$/.test(unit),
  pgbouncer: '/usr/bin/pgbouncer',
  pgbouncerUnitSettings: `
# The package's own user can neither read pgcm's files, nor create a socket in /run/postgresql.
User=postgres
Group=postgres
KillSignal=SIGTERM
`,
  caBundle: '/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem',
  unpacking: /;[0-9a-f]{8}$/,
  listPackages: ['rpm', '--query', '--all', 'pgcm', 'postgresql*', 'pgbouncer', 'etcd', 'keepalived'],
  packages: { postgres, etcd: 'etcd' },
  commands: {
    install: (...packages) => `dnf install ${packages.join(' ')}`,
    removePgcm: 'dnf remove --noautoremove pgcm',
    updatePostgres: (version) => `dnf upgrade 'postgresql${version}*'`,
    replacePgbouncer: 'dnf upgrade pgbouncer',
    startPostgres: (version) => `systemctl start postgresql-${version}`,
    upgradeOldServer: () => `/usr/pgsql-${SUGGESTED_VERSION}/bin/pg_upgrade`,
    listServers: "systemctl show --property=Environment 'postgresql*'",
    showFirewall: 'firewall-cmd --list-all',
    addLocale: 'dnf install glibc-all-langpacks',
  },
  advice: {
    installPgcm: 'Build the package in a checkout with `npm run package`, and install it with dnf',
    trustCa:
      'On each database host, save its CA as /etc/pki/ca-trust/source/anchors/NAME.crt, and run: update-ca-trust',
    ifPostgresIsMissing: IF_NOT_FOUND,
    update: {
      postgres: `Run: dnf install ${postgres()}. ${IF_NOT_FOUND}`,
      pgbouncer: `Run: dnf upgrade pgbouncer. ${IF_NOT_FOUND}`,
      etcd: "Build pgcm's package with access to a Debian mirror, so that it contains etcd, and run: dnf install ./pgcm.rpm",
      pgbackrest: `Run: dnf upgrade pgbackrest. ${IF_NOT_FOUND}`,
    },
  },
};
