import type { Milliseconds } from '../time.js';

/** `critical` is worth waking somebody. */
export type Severity = 'critical' | 'warning';

/** The most that a kind of finding can weigh. A command that has no weight here does not look for it. */
export interface KindRow {
  /** `needed`: a problem, but only a note on a standby that would not be promoted. `unknown`: a check got no answer. */
  readonly status?: 'problem' | 'needed' | 'unknown' | 'note';
  /**
   * - `target`: overridable on the next primary, and a notice elsewhere, because the move may be the cure.
   * - `loss`: forbids, and is a notice with --accept-loss.
   */
  readonly switchover?: 'forbids' | 'overridable' | 'target' | 'loss' | 'notice';
  /** For Prometheus and for notifications. Each problem needs one, or the reason why it has none. */
  readonly alert?: Severity | { readonly none: string };
  /** What it takes away. `clients`: the writes of some. `spare`: nothing yet. Without this, a failover is in doubt. */
  readonly harms?: 'writes' | 'clients' | 'data' | 'failover' | 'spare';
  /** The kinds that explain this one, if they are about the same host or about the whole cluster. */
  readonly follows?: readonly string[];
  /** Whether a healthy cluster has this for a moment, as after a switchover. `pgcm status` then looks again. */
  readonly transient?: true;
  /** Whether work that stops a host or the cluster on purpose causes this. It then has no alert. */
  readonly planned?: true;
  /** How long a switchover waits for it to end. */
  readonly wait?: Milliseconds;
}

const [HOST, PRIMARY, ETCD] = ['member-down', 'no-primary', 'no-quorum'];
/** The first sign of a lost host, while its leases have not run out. */
const JUST_LOST = 'etcd-member-down';

/** Each kind needs its explanation in src/cli/explain/, or in the folder of its cluster manager. */
// prettier-ignore
export const findingKinds = {
  // The cluster manager
  'no-quorum': { status: 'problem', switchover: 'forbids', alert: 'critical', harms: 'failover' },
  'no-primary': { status: 'problem', switchover: 'forbids', alert: 'critical', harms: 'writes', follows: [ETCD, 'nobody-entitled'], planned: true },
  'two-primaries': { status: 'problem', switchover: 'forbids', alert: 'critical', harms: 'data', follows: ['two-writers'] },
  'two-writers': { status: 'problem', alert: 'critical', harms: 'data' },
  'nobody-entitled': { status: 'problem', alert: 'critical', harms: 'writes', planned: true },
  'unusable-record': { status: 'problem', switchover: 'forbids', alert: 'critical', harms: 'failover' },
  'needs-upgrade': { status: 'problem', switchover: 'forbids', alert: 'warning' },
  maintenance: { status: 'problem', switchover: 'forbids', alert: 'warning', harms: 'failover' },
  'manager-silent': { switchover: 'forbids' },
  'failed-action': { status: 'problem', switchover: 'forbids', alert: 'warning' },
  'pending-action': { status: 'problem', switchover: 'forbids', alert: 'warning', wait: 10_000, planned: true },
  'unclean-node': { status: 'problem', switchover: 'forbids', alert: 'critical' },
  'unsupported-agent': { status: 'problem', switchover: 'forbids', alert: 'warning' },
  preference: { status: 'problem', switchover: 'forbids', alert: 'warning' },
  ban: { status: 'problem', switchover: 'forbids', alert: 'warning' },
  'move-blocked': { switchover: 'forbids', wait: 2_000 },
  'moves-along': { switchover: 'notice' },
  'no-access': { status: 'problem', switchover: 'forbids', alert: 'warning' },
  'scheduled-switchover': { status: 'problem', switchover: 'forbids', alert: { none: 'it is planned work' } },
  'strict-mode': { switchover: 'notice' },
  nosync: { switchover: 'notice' },
  // Hosts and members
  'member-down': { status: 'problem', alert: 'warning', transient: true, harms: 'spare', follows: ['missing-commits', 'copy-stopped', 'postgres-error', 'disk-fault', ETCD], planned: true },
  'no-answer': { status: 'unknown', switchover: 'forbids', alert: 'warning', follows: [HOST, JUST_LOST, ETCD], planned: true },
  'not-known': { status: 'unknown', switchover: 'notice', alert: 'warning', follows: [HOST, ETCD, 'etcd-silent'], planned: true },
  'no-endpoint': { status: 'unknown', switchover: 'forbids', alert: 'warning' },
  unreachable: { switchover: 'forbids', wait: 3_000 },
  unhealthy: { switchover: 'forbids' },
  'not-inspected': { switchover: 'forbids' },
  'host-down': { switchover: 'notice' },
  'host-just-lost': { switchover: 'overridable', wait: 12_000 },
  'supervise-down': { switchover: 'notice' },
  'standby-down': { switchover: 'overridable' },
  'cannot-serve': { status: 'problem', switchover: 'notice', alert: 'critical', harms: 'clients' },
  'logins-fail': { status: 'problem', switchover: 'overridable', alert: 'critical', transient: true, wait: 5_000, harms: 'clients' },
  'postgres-error': { status: 'problem', switchover: 'notice', alert: 'warning', harms: 'spare' },
  'copy-stopped': { status: 'problem', switchover: 'notice', alert: 'warning', harms: 'spare' },
  'outdated-report': { status: 'problem', switchover: 'notice', alert: 'critical', transient: true, planned: true },
  'second-machine': { status: 'note' },
  'returned-host': { status: 'note' },
  'needless-failovers': { status: 'note' },
  // Commits and replication
  'missing-commits': { status: 'problem', switchover: 'notice', alert: 'critical', harms: 'data' },
  'commits-wait': { status: 'problem', switchover: 'notice', alert: 'critical', transient: true, harms: 'writes' },
  'read-only': { status: 'needed', switchover: 'target', alert: 'critical', harms: 'writes' },
  'no-sync-standby': { status: 'problem', switchover: 'forbids', alert: 'critical', transient: true, wait: 5_000, harms: 'failover', follows: [PRIMARY], planned: true },
  'not-a-candidate': { switchover: 'forbids' },
  unfit: { status: 'needed', switchover: 'forbids', alert: 'critical', transient: true, wait: 5_000, follows: ['config-error', 'disk-fault'] },
  lag: { switchover: 'forbids', wait: 5_000 },
  'stale-walsender': { switchover: 'forbids' },
  'replay-paused': { status: 'needed', switchover: 'target', alert: 'critical' },
  'replay-blocked': { status: 'problem', switchover: 'notice', alert: 'warning', transient: true, harms: 'spare' },
  'replay-lag': { status: 'needed', switchover: 'target', alert: 'warning', wait: 5_000 },
  'slow-standby': { status: 'note' },
  'weak-commit': { status: 'note', switchover: 'notice' },
  slot: { status: 'note', switchover: 'notice', alert: 'warning' },
  'huge-pages': { status: 'note' },
  'left-slot': { status: 'note' },
  'slot-not-ready': { status: 'note', switchover: 'loss', wait: 20_000 },
  wraparound: { status: 'problem', switchover: 'notice', alert: 'critical', harms: 'spare' },
  'wraparound-stop': { status: 'problem', switchover: 'overridable', alert: 'critical', harms: 'writes' },
  // Configuration
  'config-error': { status: 'problem', switchover: 'overridable', alert: 'critical' },
  'hba-refuses': { status: 'needed', switchover: 'target', alert: 'critical' },
  'old-password-hash': { status: 'note' },
  'left-behind': { status: 'note' },
  'go-live': { status: 'note' },
  'hba-differs': { status: 'note', switchover: 'notice' },
  'pending-restart': { status: 'note', switchover: 'notice' },
  'settings-differ': { status: 'note', switchover: 'notice' },
  'member-setting': { status: 'note' },
  'not-checked': { status: 'needed', switchover: 'notice', alert: 'warning', transient: true },
  // The rehearsal
  'clients-shut-out': { status: 'needed', switchover: 'target', alert: 'critical', transient: true, harms: 'clients' },
  'replication-shut-out': { status: 'needed', switchover: 'target', alert: 'critical', transient: true, wait: 3_000 },
  'database-shut': { status: 'needed', switchover: 'target', alert: 'critical', harms: 'clients' },
  'library-missing': { status: 'needed', switchover: 'target', alert: 'warning' },
  'promotion-fails': { status: 'needed', switchover: 'target', alert: 'critical' },
  'cannot-follow': { status: 'problem', switchover: 'overridable', alert: 'critical' },
  'not-rehearsed': { status: 'needed', switchover: 'notice', alert: 'warning' },
  // Disks and backups
  'disk-fault': { status: 'problem', switchover: 'notice', alert: 'critical' },
  'bad-page': { status: 'problem', switchover: 'notice', alert: 'critical', harms: 'data' },
  'unchecked-rewind': { status: 'note', switchover: 'notice' },
  'layout-changed': { status: 'note', switchover: 'notice', alert: 'warning' },
  'disk-slow': { status: 'note', switchover: 'notice' },
  'disk-full': { status: 'needed', switchover: 'target', alert: 'critical' },
  'limit-near': { status: 'needed', switchover: 'target', alert: 'critical' },
  'archive-failing': { status: 'note', switchover: 'notice', alert: 'warning', harms: 'data' },
  'archive-slow': { status: 'note', switchover: 'notice' },
  backup: { status: 'problem', alert: 'warning', harms: 'data' },
  // etcd
  'etcd-silent': { status: 'unknown', switchover: 'forbids', alert: 'critical', follows: [ETCD] },
  'etcd-alarm': { status: 'problem', switchover: 'forbids', alert: 'critical', harms: 'failover' },
  'etcd-member-down': { status: 'problem', alert: 'warning', harms: 'spare', follows: [HOST, ETCD], planned: true },
  'etcd-majority': { status: 'problem', alert: 'warning', harms: 'failover' },
  'etcd-unreached': { status: 'needed', alert: 'critical', follows: [ETCD] },
  'etcd-link': { status: 'problem', alert: 'warning' },
  unreadable: { status: 'unknown', alert: 'warning' },
  'no-route': { status: 'problem', switchover: 'forbids', alert: 'critical', harms: 'clients', follows: [PRIMARY] },
  'wrong-route': { status: 'problem', switchover: 'forbids', alert: 'critical', harms: 'clients' },
  // PgBouncer and the proxies
  'clients-held': { status: 'problem', switchover: 'overridable', alert: 'critical', wait: 3_000, harms: 'clients', follows: [PRIMARY], planned: true },
  'clients-wait': { status: 'problem', alert: 'critical', harms: 'clients', follows: [PRIMARY] },
  'stale-proxy': { status: 'problem', switchover: 'overridable', alert: 'critical', harms: 'clients', follows: [JUST_LOST], planned: true },
  'bouncer-silent': { status: 'problem', switchover: 'overridable', alert: 'critical', harms: 'clients', planned: true },
  'vanished-proxy': { status: 'problem', switchover: 'overridable', alert: 'warning', follows: [HOST], planned: true },
  'app-host-off': { status: 'note', switchover: 'notice' },
  'unread-proxy': { switchover: 'overridable' },
  'pause-failed': { status: 'problem', alert: 'warning' },
  'session-pooling': { switchover: 'overridable' },
  'query-wait-timeout': { switchover: 'overridable' },
  'endpoint-broken': { status: 'problem', switchover: 'notice', alert: 'warning', harms: 'spare', planned: true },
  'no-relay': { status: 'problem', alert: 'warning', harms: 'spare', planned: true },
  'old-relay': { status: 'note' },
  'public-endpoint': { status: 'note' },
  'absent-address': { status: 'note' },
  'no-health-checks': { status: 'note' },
  'endpoint-full': { status: 'problem', alert: 'critical', harms: 'clients' },
  'pool-full': { status: 'note' },
  'bouncer-saturated': { status: 'note' },
  'template-differs': { status: 'note' },
  'pools-not-applied': { status: 'problem', alert: 'warning', harms: 'spare', follows: ['bouncer-silent', 'stale-proxy', 'endpoint-broken'], planned: true },
  'rules-outdated': { status: 'problem', alert: 'warning', harms: 'spare', follows: [PRIMARY, 'config-error', 'logins-fail', 'bouncer-silent', 'stale-proxy', 'endpoint-broken'], planned: true },
  'connections-used': { status: 'problem', alert: 'critical', harms: 'clients' },
  'pools-too-large': { status: 'note' },
  'login-closed': { status: 'note', switchover: 'notice' },
  'wait-limit': { status: 'note', switchover: 'notice' },
  'reserved-name': { status: 'note' },
  'role-refused': { status: 'problem', alert: 'critical', harms: 'clients' },
  'role-not-served': { status: 'note' },
  'database-full': { status: 'problem', alert: 'critical', harms: 'clients' },
  'no-packet-rule': { status: 'note' },
  'prepared-statements': { status: 'note' },
  'needs-session': { status: 'problem', alert: 'warning', harms: 'spare' },
  'virtual-address': { status: 'note', alert: 'warning', harms: 'clients' },
  // Updates, certificates and planned work
  'mixed-program': { status: 'problem', alert: 'critical' },
  'exposed-program': { status: 'note' },
  'old-code': { status: 'note' },
  'bad-version': { status: 'note', alert: 'warning', harms: 'spare' },
  'untested-version': { status: 'note' },
  'builds-differ': { status: 'note', switchover: 'notice' },
  'sort-order': { status: 'problem', alert: 'critical', harms: 'data' },
  'stale-indexes': { status: 'problem', alert: 'warning', harms: 'data' },
  certificate: { status: 'problem', alert: 'warning' },
  'certificate-files': { status: 'problem', alert: 'warning', harms: 'spare' },
  'ca-change': { status: 'note' },
  turn: { status: 'note' },
  operation: { status: 'note' },
  'operation-stuck': { status: 'problem', alert: 'warning', harms: 'spare' },
  'import-stalled': { status: 'problem', alert: 'warning', harms: 'spare' },
  moving: { status: 'problem', alert: { none: 'it is planned work' } },
  'notify-off': { status: 'note' },
  'notify-failing': { status: 'problem', alert: 'warning', harms: 'spare' },
  // A switchover itself
  'leftover-move': { status: 'problem', switchover: 'forbids', alert: 'warning', wait: 20_000 },
  'other-job': { switchover: 'overridable', wait: 20_000 },
  'leftover-request': { status: 'problem', alert: 'critical', harms: 'clients' },
  'leftover-pause': { status: 'problem', alert: 'critical', harms: 'clients', follows: ['leftover-request'] },
  'lock-held': { switchover: 'forbids' },
  'application-host': { switchover: 'forbids' },
  blocker: { status: 'note', switchover: 'overridable' },
  'no-role': { switchover: 'overridable' },
  'pause-too-long': { switchover: 'overridable' },
  'checkpoint-unfinished': { switchover: 'overridable' },
  'no-history': { switchover: 'notice' },
  sessions: { switchover: 'notice' },
  'session-aborted': { switchover: 'notice' },
  'not-prepared': { switchover: 'notice' },
  'forced-handover': { switchover: 'notice' },
  'logical-slots': { status: 'note', switchover: 'loss' },
  'base-backup': { switchover: 'notice' },
  'unlogged-tables': { status: 'note', switchover: 'loss' },
  'unlogged-sequences': { status: 'note', switchover: 'loss' },
  'physical-slots': { status: 'note', switchover: 'loss' },
  'loss-unknown': { status: 'note', switchover: 'loss', wait: 5_000 },
  statistics: { switchover: 'notice' },
  'half-done': { switchover: 'notice' },
  'direct-clients': { switchover: 'notice' },
} satisfies Record<string, KindRow>;

export type FindingKind = keyof typeof findingKinds;

const OF_NEWER_RELEASE: KindRow = { status: 'problem', switchover: 'forbids', alert: 'warning' };

export const rowOf = (kind: string): KindRow =>
  Object.hasOwn(findingKinds, kind) ? findingKinds[kind as FindingKind] : OF_NEWER_RELEASE;

export function levelOf(found: {
  readonly kind: string;
  readonly weight: string;
}): 'problem' | 'unknown' | 'note' {
  const { status = 'note' } = rowOf(found.kind);
  return found.weight === 'notice' ? 'note' : status === 'needed' ? 'problem' : status;
}

/** The levels of a verdict, the worst first. `busy`: pgcm's own work explains what is amiss. */
export const LEVELS = ['problem', 'unknown', 'busy', 'well'] as const;
