import { choice, duration, integer, path, port, text } from '../kinds.js';
import { native } from './commands.js';
import { option, pemFile, passwordOf, passwordFile, optionalPath } from './declare.js';

/** The local PostgreSQL. */
export const postgresOptions = {
  'postgres-socket-dir': option({
    kind: path('refused'),
    default: '/var/run/postgresql',
    commands: [...native, 'adopt', 'cluster-config', 'stop-postgres', 'psql'],
    explain:
      'The socket directory of the local PostgreSQL. To connect over TCP, set this option to a host name.',
  }),
  'postgres-port': option({
    kind: port(),
    default: 5432,
    commands: ['init', ...native, 'adopt', 'cluster-config', 'stop-postgres', 'psql'],
    explain: 'The port of the local PostgreSQL. Hosts that join get the one that pgcm init was given.',
  }),
  'postgres-user': option({
    kind: text({ empty: 'refused' }),
    default: 'pgcm',
    commands: [...native, 'adopt'],
    explain: 'The role with which pgcm checks PostgreSQL, runs checkpoints and terminates transactions.',
  }),
  'postgres-database': option({
    kind: text({ empty: 'refused' }),
    default: 'postgres',
    commands: [...native, 'adopt'],
    explain: 'The database to which postgres-user connects.',
  }),
  'postgres-password': passwordOf('postgres-user', [...native, 'adopt']),
  'postgres-password-file': passwordFile('postgres-password', [...native, 'adopt']),
  'postgres-timeout': option({
    kind: duration(),
    default: 2_000,
    commands: [...native, 'adopt', 'stop-postgres'],
    explain:
      'How long the local PostgreSQL may take to answer a query of pgcm. During a switchover, pgcm ' +
      'queries the new primary to confirm that it accepts writes. Clients stay paused until pgcm has this ' +
      'confirmation.',
  }),
  'postgres-tls': option({
    kind: choice('disable', 'require', 'verify-ca', 'verify-full'),
    default: 'disable',
    commands: ['supervise', 'proxy', 'adopt'],
    explain:
      'Whether TCP connections to PostgreSQL are encrypted, and how the server is verified. The values ' +
      'mean the same as sslmode in libpq. pgcm connects over TCP when a proxy checks the primary, and ' +
      'when a node queries the new primary after a switchover. For verify-full, the certificate must ' +
      'contain the IP address of the server. If a server asks for a clear-text password over TCP without ' +
      'TLS, pgcm refuses to send the password.',
  }),
  'postgres-tls-ca': pemFile(
    'certificate',
    ['supervise', 'proxy', 'adopt'],
    'The CA certificate for the PostgreSQL servers, in PEM format. Needed for verify-ca and verify-full.',
  ),
  'replication-user': option({
    kind: text({ empty: 'refused' }),
    default: 'postgres',
    commands: [...native, 'stop-postgres', 'psql'],
    explain:
      'Only if pgcm runs PostgreSQL: the role that pgcm uses to update synchronous_standby_names on the ' +
      'local PostgreSQL. This role connects to the database postgres. Use a superuser, because pgcm also ' +
      'uses this role to promote PostgreSQL and to change settings.',
  }),
  'replication-password': passwordOf('replication-user', [...native, 'stop-postgres']),
  'replication-password-file': passwordFile('replication-password', [...native, 'stop-postgres']),
  'sync-standbys': option({
    kind: integer(1, 8),
    default: 1,
    commands: ['supervise'],
    explain:
      'Only if pgcm runs PostgreSQL: the number of standbys that must confirm each commit. If fewer ' +
      'standbys are available, commits wait only for the available standbys. The standbys that confirm ' +
      'commits have every acknowledged commit, so pgcm may promote them. If one of them fails, another ' +
      'standby takes its place.',
  }),
  'sync-mode': option({
    kind: choice('async', 'strict'),
    default: 'async',
    commands: ['supervise', 'recover', 'cluster-config'],
    explain:
      'Only if pgcm runs PostgreSQL: what happens when no standby is available to confirm commits. With ' +
      '"async", pgcm records in etcd that no standby may be promoted, and then the primary continues ' +
      'alone. With "strict", clients wait until a standby is back.',
  }),
  'postgres-data-dir': optionalPath({
    commands: ['init', 'leave', ...native, 'adopt', 'cluster-config', 'stop-postgres', 'psql'],
    explain:
      'The data directory of the local PostgreSQL. For pgcm init, the default is /var/lib/postgresql/VERSION/pgcm, ' +
      'and hosts that join get the same path. Otherwise, if pgcm runs PostgreSQL, you must set this option. If ' +
      'pgcm does not run PostgreSQL, the default is the directory that PostgreSQL or the cluster manager ' +
      'reports. In that case, pgcm supervise uses the directory for one purpose only: it reads pg_control ' +
      'to check whether an old primary can rejoin as a standby.',
  }),
  'postgres-bin-dir': optionalPath({
    commands: [...native, 'adopt', 'cluster-config', 'stop-postgres'],
    explain:
      'The directory of the binaries of PostgreSQL. In a native cluster, %v stands for the major version. If not set: /usr/lib/postgresql/VERSION/bin.',
  }),
  'agent-state-dir': option({
    kind: path('refused'),
    default: '/var/lib/pgcm',
    commands: [...native, 'adopt', 'cluster-config'],
    explain:
      'Only if pgcm runs PostgreSQL: the directory for the persistent state of pgcm. For example, the directory ' +
      "holds this member's latest copy of the entitlement record (the list of members that may be " +
      'promoted). The directory must survive a reboot, and must be outside the data directory.',
  }),
} as const;
