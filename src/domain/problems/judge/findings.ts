import { aboutThisMember } from '../../checks/away.js';
import type { SlotHolder } from '../../checks/checkup.js';
import type { Finding } from '../../checks/finding.js';
import { describeBackend, type OpenTransaction } from '../../checks/open-transaction.js';
import { adviceAfterReturn, describeLostCommits, type LostCommits } from '../../replication/recovery.js';
import { formatWholeSeconds } from '../../spans.js';
import { findings, problems } from '../catalogue.js';
import type { ForeignText, Problem } from '../problem.js';
import type { Words } from '../word.js';

/** What `pgcm status` finds about the members, and about the gaps in its own knowledge. */

type Native = { isNative: boolean };
type Names = { names: readonly string[] };

const quoting = ({ why }: { why: string }): [string] => [why];

const seeLogs = (isNative: boolean): string =>
  isNative
    ? "for the reason, run on this member: journalctl --unit pgcm-supervise, and see PostgreSQL's log"
    : 'see the status of the cluster manager, and the log of PostgreSQL on this member';

type Stream = Native & { receiver?: ForeignText | undefined };

const withReceiver = (text: string, { receiver, isNative }: Stream): Words =>
  receiver === undefined
    ? [text, seeLogs(isNative)]
    : [
        `${text}. Its WAL receiver says: ${receiver.text}`,
        `remove the cause that this error names. Otherwise, ${seeLogs(isNative)}`,
      ];

const START = 'start that host, or run there: systemctl status pgcm-supervise';

/** The role of these members is `stopped`, although their postmaster runs. */
const UNUSABLE_STATES: ReadonlyMap<string, string> = new Map([
  ['starting', 'accepts no connections yet'],
  ['stopping', 'is shutting down'],
  ['unknown', 'is in an unknown state'],
  ['hanging', 'hangs'],
  ['giving-up', 'runs, but cannot serve'],
]);

const IN_ETCD = {
  route: 'the route',
  topology: 'the published topology',
  proxies: 'the proxies',
  seen: 'the proxies that were registered earlier',
  history: 'the history',
  lock: 'the failover lock',
  request: 'the pause request',
  entitlement: 'the record of who may be promoted',
  coordination: 'the reports of the members',
} as const;

export type EtcdRead = keyof typeof IN_ETCD;
export const ETCD_READS = Object.keys(IN_ETCD) as readonly EtcdRead[];

// prettier-ignore
export const statusFinding = findings({
  'member-down': {
    'member-away': ({ away }: { away: Finding }, member) => [aboutThisMember(away, member), away.wayOut],
    'member-unreported': ({ isSpare }: { isSpare: boolean }, member) => [
      'this member is offline: its host or its pgcm supervise is down, or cannot write to etcd',
      START + (isSpare ? `. If it is lost for good, run on a database host: pgcm remove ${member}` : ''),
    ],
    'member-offline-in-manager': () => ['the cluster manager reports this member as offline', seeLogs(false)],
    'member-postgres-unusable': (v: Stream & { state: string }) =>
      withReceiver(`PostgreSQL on this member ${UNUSABLE_STATES.get(v.state) ?? 'is stopped'}`, v),
    'member-stopped-in-maintenance': (_: undefined, member) => [
      'PostgreSQL on this member is stopped, and pgcm does not start it during its maintenance',
      `when the work there is done, run: pgcm maintenance off ${member}`,
    ],
    'member-without-wal': (v: Stream & { timeline: number | undefined }) =>
      withReceiver(`this standby receives no WAL${v.timeline === undefined ? '' : ` (timeline ${v.timeline})`}`, v),
    'member-slot-taken': (v: Stream & SlotHolder & { slot: string }) => [
      withReceiver(`this standby receives no WAL, because pid ${v.pid} (user ${v.user}, application ${v.application}, from ${v.address || "the primary's host"}) holds its slot ${v.slot} on the primary`, v)[0],
      "if that is a copy of a member, run on that copy: psql -c 'ALTER SYSTEM RESET primary_slot_name' -c 'SELECT pg_reload_conf()'. Give any other program a slot of its own",
    ],
    'member-data-missing': ({ isSpare }: { isSpare: boolean }, member) => [
      'PostgreSQL on this member is stopped: its data directory is empty now',
      `mount the disk of its data, and pgcm starts it${isSpare ? `. Only if that data is lost for good, run: pgcm rebuild ${member}` : ''}`,
    ],
    'member-repair-fails': ({ error }: { error: ForeignText }) => [
      `pgcm cannot bring this member back: ${error.text}`,
      'remove the cause that this error names. pgcm then goes on by itself',
    ],
    'member-being-repaired': ({ step, advances }: { step: Pick<Problem, 'text'>; advances: boolean }) => [
      `pgcm is bringing this member back: ${step.text}`,
      advances
        ? 'wait: this member comes back by itself'
        : 'this step shows no advance. For the reason, run on this member: journalctl --unit pgcm-supervise',
    ],
    'summary-members-down': () => ['this member does not work, or does not report'],
  },
  'no-primary': {
    'primary-unseen': () => ['pgcm sees no primary, but a standby still streams'],
    'primary-just-lost': ({ member }: { member: string }) => [`the primary ${member} is lost`],
    'summary-no-primary': () => ['no working primary is known'],
  },
  'two-writers': {
    'several-writers': ({ names }: Names) => [
      `PostgreSQL runs as a primary on more than one member: ${names.join(', ')}`,
      'stop all applications that write; then find out which member has the right data',
    ],
  },
  'no-sync-standby': {
    'none-synchronous': () => ['no standby is synchronous, so the primary cannot be moved', 'start or repair a synchronous standby'],
    'summary-no-successor': () => ['no standby could be promoted'],
  },
  unfit: { 'summary-rehearsal-failed': () => ['these standbys failed the rehearsal of a failover'] },
  'unusable-record': { 'summary-no-record': () => ['the record of who may be promoted is missing'], 'summary-bad-record': quoting },
  maintenance: { 'summary-maintenance': () => ['maintenance mode is on, so there is no failover'] },
  'needs-upgrade': { 'summary-newer-key': quoting },
  moving: {
    'move-unfinished': ({ direction, names }: Names & { direction: string }) =>
      [`pgcm move-${direction} has not finished`, `run pgcm move-${direction} on ${names.join(' and ')}`],
  },
  blocker: {
    'switchover-awaits-transaction': (one: Omit<OpenTransaction, 'query'>, primary) => [
      `the switchover waits for ${describeBackend(one)}, whose transaction has been open for ${formatWholeSeconds(one.age)}`,
      `to terminate it, run on ${primary}: SELECT pg_terminate_backend(${one.pid})`,
    ],
  },
  'returned-host': {
    'lost-host-returned': ({ lost, isMember }: { lost: LostCommits; isMember: boolean }) =>
      [`A host that was declared lost has returned: ${describeLostCommits(lost)}. ${adviceAfterReturn(lost, isMember)}`],
  },
  'virtual-address': { 'virtual-address-amiss': quoting },
  unreadable: { 'key-unreadable': quoting },
  'etcd-silent': {
    'etcd-reads-failed': ({ reads, error, mayBeNative }: { reads: readonly EtcdRead[]; error: ForeignText; mayBeNative: boolean }) => [
      `etcd did not return ${reads.map((read) => IN_ETCD[read]).join(', ')}: ${error.text}`,
      `run on the hosts of etcd: systemctl status pgcm-etcd etcd${mayBeNative ? '. If most hosts of a native cluster are lost for good, run on a surviving database host: pgcm recover --dry-run' : ''}`,
    ],
  },
  'no-answer': {
    'inspection-unanswered': ({ error }: { endpoint: string; error: ForeignText }) => [error.text, START],
    'inspection-unsupported': ({ endpoint }: { endpoint: string }) =>
      [`${endpoint}: the binary that answers is too old: install the current pgcm supervise`, START],
  },
  'no-endpoint': {
    'member-without-endpoint': ({ member }: { member: string }) =>
      [`${member}: failover-api-endpoints has no endpoint for this member`, 'add HOST:PORT of its pgcm supervise to that option'],
  },
  'not-known': {
    'inspection-incomplete': ({ endpoint, why }: { endpoint: string; why: ForeignText }) =>
      [`${endpoint}: ${why.text}`, 'run on that host: journalctl --unit pgcm-supervise'],
    'host-left-by-move': () => ['the cluster has become a native one, and this host cannot ask its members', 'run pgcm status on a database host'],
    'check-outdated': () => ['the cluster has changed since the last check'],
  },
});

/** What changes the advice of a finding. `usual` is that finding. */
// prettier-ignore
export const circumstance = problems({
  'under-promotion': ({ usual }: { usual: Problem }, member) =>
    [`${member} is being promoted`, `wait some seconds, because ${member} is being promoted. If this stays: ${usual.wayOut}`],
  'under-job': ({ usual }: { usual: Problem }) =>
    ['a job is running', `wait for the running job (see below)${usual.wayOut && `. If it is stuck, ${usual.wayOut}`}`],
  'under-running-host': ({ showFirewall }: { showFirewall: string }, member) =>
    ['its host runs', `its host runs. If its firewall (${showFirewall}) admits pgcm's ports, run on ${member}: systemctl restart pgcm-supervise`],
  'under-running-supervise': (_: undefined, member) =>
    ['its pgcm supervise answers', `its pgcm supervise runs, so check its way to etcd. For the error, run on ${member}: journalctl --unit pgcm-supervise`],
  'under-move': () => ['the cluster is changing its cluster manager'],
  'under-maintenance': ({ ends }: { ends: readonly Problem[] }) =>
    ['maintenance is on', `no standby is promoted during maintenance. To end it, ${ends.map(({ wayOut }) => wayOut).join('; then ')}`],
  'under-member-maintenance': (_: object, member) =>
    [`this member is in maintenance. To end this, run: pgcm maintenance off ${member}`, `run: pgcm maintenance off ${member}`],
  'under-other-cluster': () => ['this is another cluster', 'run on a host of that cluster: pgcm status'],
});
