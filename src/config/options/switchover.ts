import { DEFAULT_HANDOVER_TIMEOUT } from '../../domain/cluster/mandate.js';
import { duration, list } from '../kinds.js';
import { hostPort } from '../network-kinds.js';
import { requesting, moving, looking } from './commands.js';
import { byCommand, option, toggle, optionalText } from './declare.js';

const TO = {
  failover:
    'The member to promote. Use the name that it has in the cluster manager. In a native cluster, it can be any healthy ' +
    'standby. Otherwise, it must have every acknowledged commit. Defaults to the synchronous standby.',
  restore:
    'Where the restore ends. Give a time with its zone, a LSN, point:NAME for a restore point, or latest.',
  upgrade: 'The major version of PostgreSQL.',
} as const;

const FORCE = byCommand({
  failover:
    'Proceeds even if the checks find problems that could make clients wait or get errors. It never overrides a ' +
    'finding that could cause split brain, or lose a synchronous commit, and it does not replace accept-loss. But if ' +
    'the primary admits no logins, it accepts the loss of any unlogged tables and slots. If the shutdown then outlasts ' +
    'handover-timeout, commits with synchronous_commit = off can be lost too.',
  restart: 'Proceeds although a member is down or fails a check, or no standby can be promoted.',
  recover: 'Proceeds although most hosts of etcd are up. Use it if their etcd has lost its data.',
  cancel: "Ends a host's turn to reboot, so that a second host can go down.",
  certificates: 'Replaces the CA although the lost hosts of a recovery have not rejoined.',
  'move-back': 'Gives up the settings, rules and backups that you have set with pgcm.',
  renew: 'Replaces the certificate now, but only if force is given as a flag.',
  config:
    'Stores the change although a member is down, cannot check it or has newer settings than etcd, or although all ' +
    'commits would then wait for a standby.',
  database: 'Proceeds although a member is down. With retire, it disconnects the clients of the old login.',
  member: 'Stores the change although a member is down, or all commits would then wait for a standby.',
  reload: 'Leaves out the members whose supervise is down.',
  rebuild: 'Proceeds although all commits will wait for this standby, because sync-mode is strict.',
  maintenance: 'Proceeds although all commits will wait for this member, because sync-mode is strict.',
  backup: 'Proceeds although a member is down, or an existing WAL archive will get no more files.',
  restore:
    'Proceeds although a member is down, a restored database accepts no login, old passwords return, or the rows of --table would be published.',
  salvage: 'With --load, proceeds although the rows would be published.',
  upgrade:
    'Overrides the checks of the pause. With --finish or --back, it leaves out members that are down. With --back, ' +
    'it also accepts a member without disk space for a second copy.',
  import:
    'Proceeds although a member is down. pgcm import finish then ends the import even if the source is gone.',
  init: 'With --from-backup, skips the check that the old cluster has stopped writing to the repository, and has not left it.',
  create: 'Skips the check that no other cluster writes to the repository from which the data is restored.',
  follow: 'Promotes a follower without the check that the source has stopped writing to the repository.',
});

/** `pgcm failover`. */
export const switchoverOptions = {
  'failover-api-endpoints': option({
    kind: list(hostPort(), { distinct: true }),
    default: ['pg01:8080', 'pg02:8080', 'pg03:8080'],
    commands: ['supervise', 'failover', 'cleanup', ...looking],
    explain:
      'The addresses of the failover API on all hosts that run supervise. With Pacemaker, these hosts are ' +
      'the Postgres nodes. If a node is missing from this list, pgcm does not check that node. A ' +
      "switchover can then pause that node's PgBouncer only if pgcm proxy runs on the node. With " +
      'cluster-manager = "native", you need not set this option, because pgcm uses the list of members in ' +
      'etcd.',
  }),
  'health-check-timeout': option({
    kind: duration(),
    default: 2_000,
    adaptsUnlessSet: true,
    commands: ['supervise', ...moving, 'import', ...looking],
    explain:
      'How long each node may take to answer the checks of a switchover, an upgrade, pgcm status or the web page. Clients are not ' +
      'paused during these checks. Unless you set this option, a command waits up to 14s longer for a node whose host ' +
      'accepts connections.',
  }),
  'lock-timeout': option({
    kind: duration(),
    default: 5_000,
    adaptsUnlessSet: true,
    commands: ['failover', 'cleanup'],
    explain:
      'How long to wait for the lock that prevents concurrent switchovers. This wait does not affect clients. ' +
      'Unless you set this option, a free lock gets twice etcd-timeout more.',
  }),
  'quiet-timeout': option({
    kind: duration('allowed'),
    default: 30_000,
    commands: moving,
    explain:
      'How long to wait for a moment without long transactions before pausing the clients. This wait does not ' +
      'affect clients. pgcm failover gives up if a transaction has been open for longer than this time and ' +
      'pause-timeout. With 0, or with force, pgcm does not wait.',
  }),
  'pause-timeout': option({
    kind: duration(),
    default: 5_000,
    commands: ['failover', 'import'],
    explain:
      'How long PgBouncer may wait for open transactions to end. New statements wait meanwhile, so one ' +
      'long transaction can make all other clients wait this long. pgcm failover first tries shorter times, ' +
      'unless force is set. If an attempt of this length fails too, it gives up, and clients continue on the old primary.',
  }),
  'pause-expiry': option({
    kind: duration('allowed'),
    default: 25_000,
    commands: ['failover'],
    explain:
      'The longest time that a switchover can keep clients paused. After this time, the pause ends, even ' +
      'if the failover command has died. If the pause ends before there is a new primary, statements fail. ' +
      "Keep the value below the timeouts of your clients, and below PgBouncer's query_wait_timeout (120s). " +
      'Otherwise, clients can get errors before the pause ends. The value 0 removes the limit, and is ' +
      'accepted only together with allow-endless-pause. ' +
      'A switchover that pgcm expects to take longer is refused.',
  }),
  'allow-endless-pause': toggle({
    commands: ['failover'],
    explain:
      'Allows pause-expiry = 0. If the failover command dies during such a pause, clients wait until ' +
      'somebody resumes every PgBouncer by hand. Exception: on a node without pgcm proxy, pgcm supervise ' +
      'resumes PgBouncer after an hour.',
  }),
  'promote-timeout': option({
    kind: duration(),
    default: 25_000,
    follows: 'pause-expiry',
    commands: ['failover'],
    explain:
      'How long the standby may take to become primary and accept writes. Clients wait meanwhile. After ' +
      'this time, pgcm cancels the move, and clients continue on whichever node accepts writes.',
  }),
  'checkpoint-timeout': option({
    kind: duration(),
    default: 60_000,
    adaptsUnlessSet: true,
    commands: ['failover'],
    explain:
      'Before the pause, pgcm runs two checkpoints on the old primary to speed up its shutdown. Clients are ' +
      'not paused meanwhile. If you set this option, or pgcm does not run PostgreSQL, it limits their time together. ' +
      'Otherwise they go on while they advance. If they do not finish, the switchover is refused, unless force is set.',
  }),
  'no-checkpoint': toggle({
    commands: ['failover'],
    explain:
      'Skips the two checkpoints before the pause. Then the old primary writes all dirty pages during its ' +
      "shutdown, while clients wait. In a native cluster, the target does not read the primary's cached pages either.",
  }),
  'catch-up-timeout': option({
    kind: duration(),
    default: 30_000,
    adaptsUnlessSet: true,
    commands: ['failover'],
    explain:
      'Only in a native cluster: how long to wait until the target is synchronous and has replayed its WAL. ' +
      'Clients are not paused meanwhile. After this time, pgcm gives up, and the primary stays where it is. ' +
      'Unless you set this option, the time begins again while the backlog shrinks.',
  }),
  'handover-timeout': option({
    kind: duration(),
    default: DEFAULT_HANDOVER_TIMEOUT,
    adaptsUnlessSet: true,
    commands: ['failover'],
    explain:
      'Only in a native cluster: how long the clean shutdown of the old primary may take. Clients wait ' +
      'meanwhile. After this time, pgcm stops the old primary immediately. That loses no commit, but members ' +
      'may then need pg_rewind. ' +
      'Unless you set this option, it grows on slow disks.',
  }),
  'rejoin-timeout': option({
    kind: duration(),
    default: 60_000,
    adaptsUnlessSet: true,
    commands: ['failover'],
    explain:
      'How long the old primary may take to become a streaming standby. This does not delay clients, ' +
      'because they are already on the new primary. In a native cluster, pgcm then waits just as long until a ' +
      'standby may be promoted again. ' +
      'Unless you set this option, the time begins again while the member reports progress.',
  }),
  'no-rejoin': toggle({
    commands: ['failover'],
    explain:
      'Skips restarting the old primary as a standby. If you use the stock Pacemaker agent ' +
      '(ocf:heartbeat:pgsql), the old primary then stays down until an administrator starts it.',
  }),
  to: optionalText('NODE|TIME|VERSION', {
    commands: ['failover', 'restore', 'upgrade', 'init', 'create', 'follow'],
    explain: `failover: ${TO.failover} restore, init and create: ${TO.restore} upgrade: ${TO.upgrade}`,
    explainFor: TO,
    labelFor: { failover: 'NODE', restore: 'TIME', init: 'TIME', create: 'TIME', upgrade: 'VERSION' },
  }),
  'dry-run': toggle({
    commands: [
      'failover',
      'adopt',
      'init',
      'join',
      'move-in',
      'move-back',
      'leave',
      'update-setup',
      'certificates',
      'recover',
      'rejoin',
      'repair-etcd',
      ...requesting,
    ],
    explain: 'Prints what the command would do, but changes nothing.',
  }),
  'accept-loss': toggle({
    commands: [...moving, 'restore'],
    explain:
      'Proceeds although the move of the primary, or an upgrade, loses the rows of unlogged tables, the state of ' +
      'unlogged sequences, or the replication slots of other programs. It also proceeds if pgcm cannot look for them. ' +
      'A restore takes what the archive has, although the members may have newer commits. It counts only as a flag.',
  }),
  force: toggle({
    commands: [
      'failover',
      'renew',
      'init',
      'create',
      'follow',
      'recover',
      'move-back',
      'certificates',
      'cancel',
      'salvage',
      ...requesting,
    ],
    ...FORCE,
  }),
} as const;
