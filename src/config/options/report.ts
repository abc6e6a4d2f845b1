import { choice, duration, port } from '../kinds.js';
import { hostText } from '../network-kinds.js';
import { operating } from './commands.js';
import { byCommand, option, toggle, optionalPath, optionalText } from './declare.js';

/** What the commands print, and `pgcm cleanup`. */
export const reportOptions = {
  json: toggle({
    commands: ['failover', 'status', 'history', 'init', 'join', 'token', 'clients', 'logs', ...operating],
    explain:
      'Prints a JSON document on stdout instead of text. docs/reference/records.md describes this document.',
  }),
  verbose: toggle({
    commands: ['status', 'clients'],
    ...byCommand({
      status: 'Also shows timelines, every proxy, the lock, the certificates and the latest events.',
      clients: 'Gives each client a line, with its port, its TLS and its process in PostgreSQL.',
    }),
  }),
  watch: toggle({
    commands: ['status', 'clients'],
    explain: 'Shows a live view until you press q. Needs a terminal.',
  }),
  'watch-interval': option({
    kind: duration(),
    default: 1_000,
    commands: ['status', 'clients'],
    explain:
      'With --watch: the pause between two looks at the cluster. Each look asks etcd and every node. ' +
      'Clients do not notice this.',
  }),
  all: toggle({
    commands: ['status'],
    explain: 'Lists all clusters that share this etcd, with what etcd knows about each.',
  }),
  'report-file': optionalPath({
    commands: ['report'],
    explain:
      'The archive to write. It must not exist yet. Pass it as a positional argument: pgcm report PATH. If not ' +
      'set, pgcm writes pgcm-report-HOST-TIME.tar.gz into the current directory.',
  }),
  'forget-proxy': optionalText('ID', {
    commands: ['cleanup'],
    explain:
      'The id of a proxy that was removed for good. pgcm forgets this proxy, so pgcm failover stops ' +
      'reporting it. Stop the proxy first, because pgcm cannot forget a proxy that is still registered in ' +
      'etcd.',
  }),
  role: option({
    kind: choice('primary', 'replica'),
    default: 'primary',
    commands: ['show-uri'],
    explain:
      'Whether the URI connects to the primary or to a standby (replica). If no standby answers, ' +
      'connections with a replica URI fail by default. With replica-fallback = "primary", these ' +
      'connections go to the primary instead. The URI lists all members, and its parameter ' +
      'target_session_attrs tells libpq whether to choose the primary or a standby.',
  }),
  endpoint: option({
    kind: choice('direct', 'pooled', 'session', 'read-only'),
    default: 'direct',
    commands: ['show-uri'],
    explain:
      'Where the URI leads. "direct" is PostgreSQL itself, without PgBouncer. The other values are the three ' +
      'ways to connect through PgBouncer: see docs/connect.md.',
  }),
  'uri-host': option({
    kind: hostText('refused'),
    default: 'localhost',
    commands: ['show-uri'],
    explain: 'The host in a URI that leads to PgBouncer, for example the virtual address of the cluster.',
  }),
  'uri-user': optionalText('TEXT', {
    commands: ['show-uri'],
    explain: 'The user in the URI. If not set, the client uses its own default.',
  }),
  'uri-dbname': optionalText('TEXT', {
    commands: ['show-uri'],
    explain: 'The database in the URI. If not set, the client uses its own default.',
  }),
  'uri-port': option({
    kind: port(),
    default: 5432,
    commands: ['show-uri'],
    explain: 'The port of PostgreSQL on all members. The URI contains this port.',
  }),
  'resume-timeout': option({
    kind: duration(),
    default: 5_000,
    commands: ['failover', 'cleanup'],
    explain:
      'How long each PgBouncer may take to switch to the new primary and let its clients continue. If a ' +
      'PgBouncer takes longer, its clients wait until pause-expiry has elapsed.',
  }),
  'pacemaker-timeout': option({
    kind: duration(),
    default: 20_000,
    commands: ['failover', 'cleanup'],
    explain:
      'How long the cluster manager may take to accept a command. The time to carry out the command does ' +
      'not count. Despite its name, this option applies to every cluster manager. During a switchover, ' +
      'clients stay paused while pgcm waits for the answer.',
  }),
} as const;
