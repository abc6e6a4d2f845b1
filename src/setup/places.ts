import { statePath } from '../util/files/state-paths.js';

const folder = '/etc/pgcm';

/** The files that `pgcm init` and `pgcm join` write. */
export const places = {
  config: `${folder}/config.toml`,
  /** The secrets that a new database host receives when it joins: see cluster-secrets.ts. */
  secrets: `${folder}/join/secrets.json`,
  caKey: `${folder}/join/ca.key`,
  ca: `${folder}/tls/ca.crt`,
  /** The certificate of this host, for all parts of pgcm and for etcd. */
  cert: `${folder}/tls/host.crt`,
  key: `${folder}/tls/host.key`,
  /**
   * Copies of host.crt and host.key, for PostgreSQL and PgBouncer. The copy of the key belongs to the user postgres,
   * because PostgreSQL checks the owner of its key file.
   */
  postgresCert: `${folder}/tls/postgres.crt`,
  postgresKey: `${folder}/tls/postgres.key`,
  /**
   * The self-signed certificate that PgBouncer shows to the clients on an application host. host.crt cannot do this: the
   * cluster's CA must vouch for no server except the database hosts.
   */
  localCert: `${folder}/tls/localhost.crt`,
  localKey: `${folder}/tls/localhost.key`,
  /** The last good copy of client-tls-key and client-tls-cert, for PgBouncer. As one file, they change together. */
  sitePair: `${folder}/tls/site-copy.pem`,
  /** The same without the key. It is written last, and tells `pgcm proxy` to use the copy. */
  siteCert: `${folder}/tls/site-copy.crt`,
  /** The present CA, signed by the one that it has replaced. PostgreSQL and PgBouncer show it after their certificate. */
  bridge: `${folder}/tls/bridge.crt`,
  /** The further names in the certificate of a database host. A renewal must work without etcd. */
  names: `${folder}/tls/names`,
  /** The name that was given as --member-address. Every certificate of this host has it. */
  dnsName: `${folder}/tls/dns-name`,
  repositoryKeys: `${folder}/repository.keys`,
  /** PostgreSQL settings for this host only. The main postgresql.conf includes this file. */
  postgresSettings: `${folder}/postgresql.conf`,
  /** The password of the role `replicator`. Standbys use this role to connect to the primary. */
  standbyPassfile: `${folder}/standby.pgpass`,
  /** The same password for `pgcm create`, while that runs. */
  standbyPassword: `${folder}/standby-password`,
  proxyPassword: `${folder}/proxy-password`,
  bouncerPassword: `${folder}/pgbouncer-password`,
  /** The password of the role `app`, for libpq. */
  appPassfile: `${folder}/app.pgpass`,
  /** The recovery kit, while a command that runs as postgres needs it. */
  kit: `${folder}/recovery-kit`,
  /** Exists only on a follower. */
  follower: `${folder}/follower`,
  /** The data directory and the port that were chosen for a follower's takeover. */
  followerChoice: `${folder}/follower.json`,
  /** Exists only on a witness. */
  witness: `${folder}/witness`,
  /** A witness has no state directory. */
  witnessHome: statePath(folder, 'home.json'),
  etcdSettings: `${folder}/etcd.env`,
  /** Only while this file exists, pgcm-etcd.service starts without data. */
  etcdIsNew: '/run/pgcm-etcd-is-new',
  /** This file exists while PostgreSQL or PgBouncer still has to load a renewed certificate. */
  reloadPending: '/run/pgcm-reload-pending',
  /** The random ID that `pgcm supervise` gives this host. */
  hostId: statePath('/var/lib/pgcm', 'host'),
  /** This file exists while the last host gives its database back. */
  handingBack: `${folder}/handing-back`,
  /** These files exist while `pgcm recover` or `pgcm rejoin` is unfinished. */
  recovering: `${folder}/recovering.json`,
  rejoining: `${folder}/rejoining`,
  /** This file exists from the first change of `pgcm move-in` until the end of `pgcm move-back`. */
  movingIn: `${folder}/move-in.json`,
  state: '/var/lib/pgcm',
  proxyState: '/var/lib/pgcm-proxy',
  etcdData: '/var/lib/pgcm-etcd',
  tokens: '/var/lib/pgcm-join',
  /** Exists while PgBouncer listens on single addresses. */
  listenSysctl: '/etc/sysctl.d/60-pgcm-listen.conf',
  bouncer: '/etc/pgbouncer',
  bouncerTemplate: '/etc/pgbouncer/pgbouncer.ini.template',
  bouncerUsers: '/etc/pgbouncer/userlist.txt',
  /** The rules of pg_hba.conf, for the PgBouncers of a database host. Only a cluster that was taken over has them. */
  bouncerRules: '/etc/pgbouncer/client-rules.conf',
  /** The site's own auth_hba_file, in a cluster that was restored from a backup. */
  siteBouncerRules: '/etc/pgbouncer/site-rules.conf',
  /** The number makes systemd read this drop-in before those of the administrator, so that theirs win. */
  bouncerDropIn: '/etc/systemd/system/pgbouncer.service.d/10-pgcm.conf',
} as const;

/** The TCP ports of pgcm's services. */
export const ports = {
  bouncer: 6432,
  sessionBouncer: 6433,
  readOnlyBouncer: 6434,
  etcdClients: 2379,
  etcdMembers: 2380,
  api: 8080,
  join: 8631,
  superviseHttp: 8632,
  proxyHttp: 8633,
  endpointChecks: 8634,
} as const;
