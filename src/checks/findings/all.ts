import type { Milliseconds } from '../../domain/time.js';
import { blockedReplayFindings } from '../blocked-replay.js';
import { cutWorkFindings } from '../cut-work.js';
import { wraparoundFindings } from '../horizon.js';
import { isSameName } from '../absence.js';
import { memberFindings, membersOf } from '../members.js';
import { isOfSwitchover, primaryNode, topologyOf, valueOf, type Facts } from '../observe.js';
import { accessFindings, outdatedRuleFindings } from './access.js';
import { badBackupFindings, badPageFindings } from './bad-pages.js';
import { checkupFindings, isSlowToPromote, uncheckedFindings } from './checkups.js';
import { carriedSessionFindings, relayFindings } from '../relay/findings.js';
import { differenceFindings } from './differences.js';
import {
  brokenEndpointFindings,
  fullEndpointFindings,
  closedSessionFindings,
  oldBouncerFindings,
  packetRuleFindings,
  publicEndpointFindings,
  absentAddressFindings,
  healthCheckFindings,
} from './endpoints.js';
import { needsSessionFindings } from './server/kept-state.js';
import {
  knownUnloggedFindings,
  lostBackupFindings,
  lostSlotFindings,
  uncopiedSlotFindings,
  unreadySlotFindings,
  weighLoss,
  type LossOptions,
} from './losses.js';
import {
  alarmFindings,
  commitFindings,
  loginFindings,
  missingCommitFindings,
  outdatedFindings,
  postgresErrorFindings,
  stoppedCopyFindings,
  successorFindings,
} from './readiness.js';
import { historyFindings, lockFindings, routeFindings, silentEtcdFindings, jobFindings } from './etcd.js';
import { entitlementFindings, leftoverMoves, managerFindings, primaryApiFindings } from './manager.js';
import { nodeFindings } from './nodes.js';
import { poolFindings } from './pools.js';
import {
  failedPauseFindings,
  leftoverPauses,
  pauseFindings,
  proxyFindings,
  vanishedFindings,
} from './proxies.js';
import { leftoverFindings } from './server/leftovers.js';
import { rewindFindings } from './server/rewinds.js';
import { md5Findings } from './server/roles.js';
import { servingFindings } from './serving.js';
import { chooseTarget, standbyFindings, type TargetOptions } from './standbys.js';
import { blockerFindings, type BlockerOptions } from './transactions.js';
import { twinFindings } from './twins.js';
import { careFindings } from './care.js';
import { withEndOfMaintenance } from '../end-of-maintenance.js';
import { majorityFindings } from './majority.js';
import { failoverFindings, rehearsalFindings } from './rehearsal.js';
import { levelOf, rowOf } from '../../domain/checks/finding-kinds.js';
import type { PlacedFinding } from '../../domain/checks/causes.js';
import { asNotice, weighed, type Finding } from '../../domain/checks/finding.js';
import { notifyFindings } from '../../domain/checks/notifications.js';
import { refusedLoginFindings } from '../logins/findings.js';
import { poolWaitFindings } from '../pool-waits.js';
import { leftSlotFindings } from '../slots.js';

/** The options of the checks before a switchover. Each problem or notice that a check reports is a "finding". */
export interface CheckOptions extends TargetOptions, BlockerOptions, LossOptions {
  /** See `PauseRequest`. */
  readonly isOutage?: boolean;
  /** True if --force was given. Findings whose `weight` is `overridable` then do not stop the switchover. */
  readonly force: boolean;
  readonly pauseExpiry: Milliseconds | 'never';
}

/**
 * The findings for `pgcm failover`. The most serious findings come first.
 * @param ownId identifies the current switchover. Its own lock and its own request to move the primary are not
 * reported as problems.
 */
export function switchoverFindings(facts: Facts, options: CheckOptions, ownId: string): readonly Finding[] {
  const isLeftover = (run: string): boolean => run !== ownId;
  const target = chooseTarget(facts, options);
  const all = [
    ...nodeFindings(facts),
    ...managerFindings(facts),
    ...primaryApiFindings(facts),
    ...leftoverMoves(facts, isLeftover),
    ...standbyFindings(facts, options),
    ...silentEtcdFindings(facts),
    ...alarmFindings(facts),
    ...routeFindings(facts),
    ...lockFindings(facts, ownId),
    ...jobFindings(facts, ownId, options.isOutage === true),
    ...historyFindings(facts, options.pauseExpiry),
    ...proxyFindings(facts, isLeftover),
    // For an upgrade, the proxies lift this limit.
    ...pauseFindings(facts, options.pauseExpiry, options.isOutage).filter(
      ({ kind }) => options.isOutage !== true || kind !== 'query-wait-timeout',
    ),
    ...vanishedFindings(facts),
    ...blockerFindings(facts, options),
    ...closedSessionFindings(facts),
    ...carriedSessionFindings(facts),
    ...brokenEndpointFindings(facts).map(ofProxy),
    ...lostBackupFindings(facts, target),
    ...cutWorkFindings(facts),
    ...(target === undefined || options.isOutage === true ? [] : lostSlotFindings(facts, target)),
    ...serverFindings(facts).map((one): Finding => {
      // standbyFindings() refuses an unfit target.
      if (one.kind === 'unfit') return asNotice(one);
      const isInMove = one.subject === target || one.subject === primaryNode(facts)?.name;
      if (one.kind === 'logins-fail' && !isInMove) return asNotice(one);
      if (one.kind !== 'replay-lag') return one;
      // Clients are paused while the target replays, so the limit is lower than in `pgcm status`.
      return {
        ...one,
        weight: isSlowToPromote(facts, one.subject, options.maxLag) ? 'overridable' : 'notice',
      };
    }),
    ...servingFindings(facts),
    ...(options.isOutage === true ? [] : rehearsalFindings(facts, target)),
  ].map((one) => {
    const { switchover = 'notice' } = rowOf(one.kind);
    return switchover === 'notice' || (switchover === 'target' && one.subject !== target)
      ? asNotice(one)
      : weighLoss(one, options);
  });
  const order: readonly Finding['weight'][] = ['forbids', 'overridable', 'notice'];
  return order.flatMap((weight) => all.filter((one) => one.weight === weight));
}

function serverFindings(facts: Facts): readonly Finding[] {
  return [
    ...wraparoundFindings(facts),
    ...loginFindings(facts),
    ...commitFindings(facts),
    ...missingCommitFindings(facts),
    ...postgresErrorFindings(facts),
    ...stoppedCopyFindings(facts),
    ...outdatedFindings(facts),
    ...blockedReplayFindings(facts),
    ...checkupFindings(facts),
    ...badPageFindings(facts),
    ...rewindFindings(facts),
    ...accessFindings(facts),
    ...uncheckedFindings(facts),
    ...differenceFindings(facts),
  ];
}

/** The findings for `pgcm status`. `isLeftover` returns true if the switchover with this id no longer runs. */
export function statusFindings(facts: Facts, isLeftover = hasEnded(facts)): readonly Finding[] {
  const { members = [], asyncTargets } = topologyOf(facts) ?? {};
  const spare = new Set(facts.nodes.map(({ name }) => name));
  for (const { name, role, syncState, barred } of members)
    if (role === 'primary' || (barred === undefined && (syncState === 'sync' || asyncTargets === true)))
      spare.delete(name);
  const ofMembers = memberFindings(facts);
  const target = chooseTarget(facts, { to: undefined, maxLag: Infinity });
  return [
    ...routeFindings(facts),
    ...managerFindings(facts),
    ...entitlementFindings(facts),
    ...alarmFindings(facts),
    ...servingFindings(facts),
    ...majorityFindings(facts),
    ...(facts.nodes.length === 0 ? [] : serverFindings(facts)),
    ...ofMembers,
    ...(ofMembers.some(({ kind }) => kind === 'no-sync-standby') ? [] : successorFindings(facts)),
    ...failoverFindings(facts),
    ...leftovers(facts, isLeftover),
    ...proxyTrouble(facts, isLeftover),
    // A proxy that is gone may be harmless in a switchover, but its clients would miss the next failover.
    ...vanishedFindings(facts).map((one) => ofProxy(weighed(one, one.kind))),
    ...[...brokenEndpointFindings(facts), ...fullEndpointFindings(facts)].map(ofProxy),
    ...relayFindings(facts),
    ...publicEndpointFindings(facts),
    ...absentAddressFindings(facts),
    ...healthCheckFindings(facts),
    ...poolFindings(facts),
    ...refusedLoginFindings(facts),
    ...outdatedRuleFindings(facts),
    ...poolWaitFindings(facts).map(ofProxy),
    ...oldBouncerFindings(facts),
    ...packetRuleFindings(facts),
    ...needsSessionFindings(facts),
    ...(target === undefined ? [] : uncopiedSlotFindings(facts, target)),
    ...knownUnloggedFindings(facts),
    ...unreadySlotFindings(facts),
    ...leftSlotFindings(facts),
    ...badBackupFindings(facts),
    ...careFindings(facts),
    ...twinFindings(facts),
    ...facts.nodes.flatMap((node) => [...leftoverFindings(node), ...md5Findings(node)]),
    ...notifyFindings(valueOf(facts.coordination)?.notify, valueOf(facts.coordination)?.isNotifyUndecided),
  ].flatMap((one): readonly Finding[] => {
    const { status } = rowOf(one.kind);
    const isNote = levelOf(one) === 'note' || (status === 'needed' && spare.has(one.subject));
    return status === undefined
      ? []
      : [{ ...withEndOfMaintenance(one, facts), weight: isNote ? 'notice' : 'forbids' }];
  });
}

const ofProxy = (found: Finding): PlacedFinding => ({
  ...found,
  subject: `proxy ${found.hosts.join(', ')}`,
  isOfProxy: true,
});

/** What the registered proxies report about themselves. */
export function proxyTrouble(facts: Facts, isLeftover = hasEnded(facts)): readonly Finding[] {
  return [...proxyFindings(facts, isLeftover), ...failedPauseFindings(facts)].map((one) =>
    ofProxy(weighed(one, one.kind)),
  );
}

/** A proxy or a member of etcd is named after its host, perhaps with another form of the name than the member has. */
export function placed(findings: readonly Finding[], facts: Facts): readonly PlacedFinding[] {
  const members = membersOf(facts).map(({ name }) => name);
  const proxies = [...(valueOf(facts.proxies)?.proxies ?? []), ...(valueOf(facts.seen) ?? [])];
  const machineOf = (host: string): string => {
    const [member, another] = members.filter((name) => isSameName(name, host));
    if (member === undefined || another !== undefined) return host;
    return proxies.some(({ id }) => isSameName(id, member) && !isSameName(id, host)) ? host : member;
  };
  return findings.map((one) => ({ ...one, machines: one.hosts.map(machineOf) }));
}

/** A running switchover holds the failover lock. So it has ended if the lock is free, or if another one holds it. */
function hasEnded({ lock }: Facts): (run: string) => boolean {
  return (run) =>
    lock.kind === 'answer' && (!isOfSwitchover(lock.value) || (lock.value?.holder?.id ?? run) !== run);
}

/**
 * Reports what a dead `pgcm failover` has left behind: paused clients, pause requests, and requests to move the
 * primary. `pgcm cleanup` removes all of this.
 */
export function leftovers(facts: Facts, isLeftover: (run: string) => boolean): readonly Finding[] {
  return [...leftoverPauses(facts, isLeftover), ...leftoverMoves(facts, isLeftover)];
}

/** Returns the findings that block a switchover, taking --force into account. */
export function blockingFindings(
  findings: readonly Finding[],
  { force }: Pick<CheckOptions, 'force'>,
): readonly Finding[] {
  return findings.filter(({ weight }) => weight === 'forbids' || (weight === 'overridable' && !force));
}
