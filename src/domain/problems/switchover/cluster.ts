import { formatDuration } from '../../spans.js';
import { hostIn } from '../../address.js';
import type { FoundLock, LockHolder } from '../../stores.js';
import type { Milliseconds } from '../../time.js';
import { findings } from '../catalogue.js';
import type { ForeignText, Problem } from '../problem.js';

type Why = { readonly why: Problem };
type Members = { readonly members: readonly string[] };

export const holderName = ({ id, isCleanup }: LockHolder): string =>
  isCleanup === true ? 'pgcm cleanup' : `switchover ${id}`;

export const describeHolder = ({ holder, key }: Pick<FoundLock, 'holder' | 'key'>): string =>
  holder === undefined
    ? `an unidentified failover (probably started by pgsql-cluster-manager, key ${key})`
    : `${holderName(holder)} (on ${holder.host}, pid ${holder.pid}, since ${holder.since})`;

export type Primaryless = Record<'isNative' | 'mayServeUnseen', boolean>;

const FOR_UNSEEN_PRIMARY =
  'a standby still streams, so the last primary may still take writes. Ask again after 10 s. Before you promote another member, run on the last primary: systemctl restart pgcm-supervise';

function forNoPrimary({ isNative, mayServeUnseen }: Primaryless): string {
  if (!isNative) return 'check the status of the cluster manager to see what prevents a promotion';
  return mayServeUnseen
    ? FOR_UNSEEN_PRIMARY
    : 'pgcm status shows what each member waits for; see "The primary is lost" in docs/troubleshooting.md';
}

/** A recovery can lose commits, so it is not named while the primary may still serve. */
function forNobodyEntitled({ isNative, mayServeUnseen }: Primaryless): string {
  if (!isNative)
    return 'start one of these members; if their disks are lost, see "All members that may be promoted are lost" in docs/troubleshooting.md';
  return mayServeUnseen
    ? FOR_UNSEEN_PRIMARY
    : 'start one of these members. If they are lost for good, run on another member: pgcm recover --dry-run';
}

/** The URLs of the silent members. The host of an `unreached` one is up, and nothing shows that its etcd is stopped. */
type SilentEtcd = Record<'urls' | 'unreached' | 'stopped', readonly string[]> & { readonly hostsUp: number };

/** A recovery can lose commits, so it is named only if half of the hosts may be gone. */
function forSilentEtcd({ urls, unreached, stopped, hostsUp }: SilentEtcd): string {
  const down = urls.filter((url) => !unreached.includes(url) && !stopped.includes(url));
  const at = (some: readonly string[]): string => some.map(hostIn).join(', ');
  const start = 'systemctl start pgcm-etcd (if you installed etcd yourself: systemctl start etcd)';
  return [
    stopped.length > 0 && `run on ${at(stopped)}: ${start}`,
    down.length > 0 &&
      `start the hosts ${at(down)}. If one is already up, check its firewall, and run there: ${start}`,
    unreached.length > 0 &&
      `the hosts ${at(unreached)} are up, so no restart or recovery is needed there. A firewall may block the ports 2379 and 2380 between the hosts of etcd. To see whom a member cannot reach, run there: journalctl --unit pgcm-etcd --unit etcd`,
    down.length >= hostsUp &&
      'only if the silent hosts are lost for good, run on a surviving database host: pgcm recover --dry-run',
  ]
    .filter((step) => step !== false)
    .map((step, place) => (place === 0 ? step : step.charAt(0).toUpperCase() + step.slice(1)))
    .join('. ');
}

/** The state of the whole cluster, in etcd and in the cluster manager. */
// prettier-ignore
export const clusterFinding = findings({
  'no-quorum': {
    'node-without-quorum': () => ['this node has no quorum, because it does not reach enough other nodes', 'repair the network, or start the other nodes'],
    'etcd-without-leader': () => ['etcd did not answer in time, although all its members are running. Perhaps they cannot elect a leader', 'look for network problems between the etcd hosts, and run there: journalctl --unit pgcm-etcd --unit etcd'],
    'etcd-majority-lost': (v: SilentEtcd) => [`etcd has no majority, so the primary cannot be moved or replaced. These members of etcd do not answer: ${v.urls.join(', ')}`, forSilentEtcd(v)],
  },
  maintenance: { 'cluster-in-maintenance': () => ['an administrator has stopped all automatic actions', 'run: pgcm maintenance off'] },
  'needs-upgrade': { 'record-needs-upgrade': ({ why }: Why) => [why.text, 'install the newer pgcm on that host, and restart its services'] },
  'unusable-record': { 'entitlement-unusable': ({ why }: { why: Problem | undefined }) => [`the primary cannot be moved or replaced: ${why?.text ?? 'etcd has no record of who may be promoted'}`, 'on the member whose data you want to keep (normally the primary), run: pgcm adopt NAME'] },
  'two-primaries': { 'manager-sees-two-primaries': ({ members }: Members) => [`more than one member is primary: ${members.join(', ')}`, 'stop all applications that write; then find out which member has the right data'] },
  'no-primary': { 'manager-sees-no-primary': (v: Primaryless & { why: ForeignText }) => [`there is no primary: ${v.why.text}`, forNoPrimary(v)] },
  'nobody-entitled': {
    'entitled-members-down': (v: Primaryless & Members) => [
      `no running member can be promoted without the loss of acknowledged commits; only these members have every acknowledged commit: ${v.members.join(', ')}`,
      forNobodyEntitled(v),
    ],
  },
  'leftover-move': { 'leftover-move': ({ run }: { run: string }) => [`the cluster manager still has a request to move the primary, left by switchover ${run}`, 'pgcm supervise removes this request, usually within 15s; to remove it now, run: pgcm cleanup'] },
  'etcd-silent': { 'switchover-record-unread': ({ why, isNeeded }: Why & { isNeeded: boolean }) => [why.text, isNeeded ? 'repair etcd first' : ''] },
  'no-route': { 'route-missing': ({ why }: { why: string | undefined }) => [`etcd has no address of the primary: ${why ?? 'the key does not exist'}`, 'check that pgcm supervise runs; its log shows why it does not publish the address of the primary'] },
  'wrong-route': { 'route-misses-primary': ({ route, primary, address }: Record<'route' | 'primary' | 'address', string>) => [`clients are sent to ${route}, but the primary ${primary} has the address ${address}`, 'wait a few seconds for pgcm supervise to correct the published address; if the address stays wrong, see the log of pgcm supervise'] },
  // A lock without a holder comes from pgsql-cluster-manager, whose lease is longer.
  'lock-held': { 'failover-lock-held': (lock: Pick<FoundLock, 'holder' | 'key'>) => [`${describeHolder(lock)} holds the failover lock`, `wait until that failover ends. If its process has died, the lock expires after ${lock.holder === undefined ? '60s' : '10s'}. To remove such a stale lock sooner, run: pgcm cleanup`] },
  'application-host': {
    'run-on-application-host': (v: { databaseHosts: readonly string[] }) => ['this is an application host, which may not move the primary',
      `on ${v.databaseHosts.length === 0 ? 'a database host' : `one of the database hosts ${v.databaseHosts.join(', ')}`}, run: sudo pgcm failover`],
  },
  'other-job': {
    'jobs-unread': ({ error }: { error: ForeignText }) => [`etcd did not say whether another job is running: ${error.text}`, 'repair etcd first'],
    'job-before-switchover': ({ job }: { id: string; job: { text: string; advice: string } }) => [job.text, job.advice],
  },
  'no-history': {
    'pause-not-estimated': ({ expiry, unread, first }: { expiry: Milliseconds | 'never'; unread: number; first: ForeignText }) => {
      const limit = expiry === 'never' ? 'the wait has no limit, because pause-expiry is 0' : `the wait is limited to ${formatDuration(expiry)} (pause-expiry)`;
      return [`the history of switchovers does not show yet how long clients will wait; ${limit}${unread === 0 ? '' : `; pgcm could not read ${unread} of the history entries, first error: ${first.text}`}`];
    },
  },
});
