import type { FoundLock } from '../../domain/stores.js';
import { reportedSteps, type ExpectedPause, type SwitchoverReport } from '../../domain/cluster/switchover.js';
import type { Milliseconds } from '../../domain/time.js';
import { formatDuration } from '../../domain/spans.js';
import { addressOf, primariesOf, silentInEtcd, valueOf, type Facts, isNative } from '../observe.js';
import { finding, notice, type Finding } from '../../domain/checks/finding.js';
import { jobInWay, jobsIn, switchoverJob } from '../../domain/operations/jobs.js';

/**
 * Returns a finding for each value that could not be read from etcd. A switchover requires three values: the route (the
 * published address of the primary), the list of proxies and the failover lock. The other values are optional.
 */
export function silentEtcdFindings(facts: Facts): readonly Finding[] {
  const needed = silentInEtcd(facts, ['route', 'proxies', 'lock']);
  const useful = silentInEtcd(facts, ['seen', 'topology', 'history']);
  return [
    ...needed.map((text) => finding('etcd-silent', '', text, 'repair etcd first')),
    ...useful.map((text) => notice('etcd-silent', '', text, '')),
  ];
}

/** Checks that the route in etcd points to the primary. */
export function routeFindings(facts: Facts): readonly Finding[] {
  const reading = valueOf(facts.route);
  if (reading === undefined) return [];
  if (reading.kind !== 'route') {
    const text = `etcd has no address of the primary: ${reading.kind === 'bad' ? reading.why : 'the key does not exist'}`;
    const wayOut =
      'check that pgcm supervise runs; its log shows why it does not publish the address of the primary';
    return [finding('no-route', '', text, wayOut)];
  }
  const [primary = '', another] = primariesOf(facts);
  const address = another === undefined ? addressOf(facts, primary) : undefined;
  if (!address || address === reading.route.address) return [];
  const text = `clients are sent to ${reading.route.address}, but the primary ${primary} has the address ${address}`;
  return [
    finding(
      'wrong-route',
      '',
      text,
      'wait a few seconds for pgcm supervise to correct the published address; if the address stays wrong, see the log of pgcm supervise',
    ),
  ];
}

/** Returns a finding if another switchover holds the failover lock. `ownId` is the id of the calling switchover. */
export function lockFindings({ lock }: Facts, ownId: string): readonly Finding[] {
  const found = valueOf(lock);
  if (found === undefined || found.holder?.id === ownId) return [];
  // A lock that does not name its holder comes from pgsql-cluster-manager (pgcm's predecessor). After a crash, such a
  // lock takes longer to expire than a lock of pgcm.
  const lease = found.holder === undefined ? '60s' : '10s';
  const wayOut = `wait until that failover ends. If its process has died, the lock expires after ${lease}. To remove such a stale lock sooner, run: pgcm cleanup`;
  return [finding('lock-held', '', `${describeHolder(found)} holds the failover lock`, wayOut)];
}

/** The job that this switchover must wait for. A host that goes down in any case moves its primary with --force. */
export function jobFindings(facts: Facts, ownId: string, isForUpgrade: boolean): readonly Finding[] {
  const { coordination } = facts;
  if (coordination.kind === 'failure' && isNative(facts)) {
    const text = `etcd did not say whether another job is running: ${coordination.error}`;
    return [finding('other-job', '', text, 'repair etcd first')];
  }
  const known = valueOf(coordination) ?? {};
  const other = jobInWay(switchoverJob(ownId, known, isForUpgrade), jobsIn(known));
  return other === undefined ? [] : [finding('other-job', '', other.text, other.advice)];
}

export function describeHolder({ holder, key }: FoundLock): string {
  return holder === undefined
    ? `an unidentified failover (probably started by pgsql-cluster-manager, key ${key})`
    : `switchover ${holder.id} (on ${holder.host}, pid ${holder.pid}, since ${holder.since})`;
}

/**
 * pgcm estimates from earlier switchovers how long clients will wait. If the history allows no estimate yet, this
 * function returns a notice that states the longest possible pause (the option `pause-expiry`).
 */
export function historyFindings(facts: Facts, expiry: Milliseconds | 'never'): readonly Finding[] {
  const listing = valueOf(facts.history);
  if (listing === undefined || expectedPause(listing.reports) !== undefined) return [];
  const { problems } = listing;
  const limit =
    expiry === 'never'
      ? 'the wait has no limit, because pause-expiry is 0'
      : `the wait is limited to ${formatDuration(expiry)} (pause-expiry)`;
  const unread =
    problems.length === 0
      ? ''
      : `; pgcm could not read ${problems.length} of the history entries, first error: ${problems[0] ?? ''}`;
  const text = `the history of switchovers does not show yet how long clients will wait; ${limit}${unread}`;
  return [notice('no-history', '', text, '')];
}

/**
 * How many recent switchovers pgcm uses to calculate the expected pause. Older switchovers are ignored, because a
 * cluster changes over the years.
 */
const SWITCHOVERS_IN_ESTIMATE = 10;

/**
 * Estimates how long clients will be paused, based on the most recent switchovers. Returns undefined if there is no
 * suitable report.
 * @param reports newest first
 */
export function expectedPause(reports: readonly SwitchoverReport[]): ExpectedPause | undefined {
  const sorted = reports
    .filter(hasTypicalPause)
    .slice(0, SWITCHOVERS_IN_ESTIMATE)
    .map(({ pause }) => pause)
    .sort((a, b) => a - b);
  const longest = sorted.at(-1);
  const [low, high] = [sorted[Math.floor((sorted.length - 1) / 2)], sorted[Math.floor(sorted.length / 2)]];
  if (longest === undefined || low === undefined || high === undefined) return undefined;
  return { median: (low + high) / 2, longest, count: sorted.length };
}

/**
 * Whether this switchover paused the clients, and completed the step `release` and all earlier steps without an error.
 * The pause of a failed switchover is not typical, so it does not count for the estimate.
 */
function hasTypicalPause({ pause, steps }: SwitchoverReport): boolean {
  const released = steps.findIndex(({ name }) => name === reportedSteps.release);
  return pause > 0 && released >= 0 && steps.slice(0, released + 1).every(({ error }) => error === '');
}
