import type { Platform } from './platform.js';

/** The package postgresql-common has this script, which adds the PostgreSQL project's apt repository. */
const ADD_REPOSITORY = '/usr/share/postgresql-common/pgdg/apt.postgresql.org.sh';

const REPLACE_PGBOUNCER =
  'apt install pgbouncer --with-source ./pgbouncer.deb -o Dpkg::Options::=--force-confold';

/** Debian and Ubuntu. */
export const debian: Platform = {
  name: 'debian',
  postgresRoot: (version) => `/usr/lib/postgresql/${version}`,
  hasShareBesideBin: false,
  postgresHome: '/var/lib/postgresql',
  postgresService: "Debian's service",
  isPostgresUnit: (unit) => unit.startsWith('postgresql@'),
  pgbouncer: '/usr/sbin/pgbouncer',
  pgbouncerUnitSettings: '',
  caBundle: '/etc/ssl/certs/ca-certificates.crt',
  placeholderCertificate: '/etc/ssl/certs/ssl-cert-snakeoil.pem',
  unpacking: /\.dpkg-(new|tmp)$/,
  listPackages: [
    'dpkg-query',
    '--show',
    'pgcm',
    'postgresql-[0-9]*',
    'pgbouncer',
    'etcd-server',
    'keepalived',
  ],
  packages: {
    postgres: (version) => (version === undefined ? 'postgresql' : `postgresql-${version}`),
    etcd: 'etcd-server etcd-client',
  },
  commands: {
    install: (...packages) => `apt install ${packages.join(' ')}`,
    removePgcm: 'apt purge pgcm',
    updatePostgres: (version) => `apt update && apt install postgresql-${version}`,
    replacePgbouncer: REPLACE_PGBOUNCER,
    startPostgres: () => 'systemctl start postgresql',
    upgradeOldServer: (version) => `apt install postgresql && pg_upgradecluster ${version} main`,
    listServers: 'pg_lsclusters',
    showFirewall: 'nft list ruleset',
    addLocale: 'dpkg-reconfigure locales',
  },
  advice: {
    installPgcm: 'Build the package in a checkout with `npm run package`, and install it with apt',
    trustCa:
      'On each database host, install the package ca-certificates, save its CA as /usr/local/share/ca-certificates/NAME.crt, and run: update-ca-certificates',
    // Each release of Debian or Ubuntu has only one major version.
    ifPostgresIsMissing: `If apt does not find that version, first run: ${ADD_REPOSITORY}`,
    update: {
      postgres: `Run: ${ADD_REPOSITORY} && apt install postgresql`,
      pgbouncer:
        `Copy dist/pgbouncer-newest_*.deb from \`npm run package\` to the host as pgbouncer.deb, and run: ${REPLACE_PGBOUNCER}. ` +
        `On Debian 12 or Ubuntu 22.04, first run: ${ADD_REPOSITORY}`,
      etcd: "Build pgcm's package with access to a Debian mirror, so that it contains etcd, and run: apt install ./pgcm.deb",
      pgbackrest: `Run: ${ADD_REPOSITORY} && apt install pgbackrest`,
    },
  },
};
