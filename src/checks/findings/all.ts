import type { Finding } from '../../domain/cluster/switchover.js';
import type { Milliseconds } from '../../domain/time.js';
import { memberFindings } from '../members.js';
import { topologyOf, type Facts } from '../observe.js';
import { accessConcerns } from './access.js';
import { concernsOf, isSlowToPromote, uncheckedConcerns, type Concern } from './checkups.js';
import { differenceFindings } from './differences.js';
import {
  brokenEndpointFindings,
  fullEndpointFindings,
  closedSessionFindings,
  needsSessionFindings,
  oldBouncerFindings,
} from './endpoints.js';
import { forbids, notice } from './finding.js';
import { lostBackupFindings, lostSlotFindings, unreadySlotFindings } from './losses.js';
import {
  alarmFindings,
  commitFindings,
  outdatedFindings,
  postgresErrorFindings,
  successorFindings,
} from './readiness.js';
import { historyFindings, lockFindings, routeFindings, silentEtcdFindings } from './etcd.js';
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
import { servingFindings } from './serving.js';
import { chooseTarget, standbyFindings, type TargetOptions } from './standbys.js';
import { blockerFindings, type BlockerOptions } from './transactions.js';
import { twinFindings } from './twins.js';
import { careFindings } from './care.js';
import { majorityFindings } from './majority.js';
import { rehearsalConcerns, rehearsalFindings } from './rehearsal.js';

/** The options of the checks before a switchover. Each problem or notice that a check reports is a "finding". */
export interface CheckOptions extends TargetOptions, BlockerOptions {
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
    ...historyFindings(facts, options.pauseExpiry),
    ...proxyFindings(facts, isLeftover),
    // For an upgrade, the proxies lift this limit.
    ...pauseFindings(facts, options.pauseExpiry).filter(
      ({ kind }) => options.isOutage !== true || kind !== 'query-wait-timeout',
    ),
    ...vanishedFindings(facts),
    ...blockerFindings(facts, options),
    ...closedSessionFindings(facts),
    ...brokenEndpointFindings(facts, notice),
    ...lostBackupFindings(facts),
    ...checkupFindings(facts, options),
    ...(options.isOutage === true ? [] : rehearsalFindings(facts, chooseTarget(facts, options))),
  ];
  const order: readonly Finding['weight'][] = ['forbids', 'overridable', 'notice'];
  return order.flatMap((weight) => all.filter((finding) => finding.weight === weight));
}

/**
 * A concern stands in the way of a switchover only if it would harm the new primary, or keep a member from following
 * it. Trouble on the old primary does not: the switchover may be the cure.
 */
function checkupFindings(facts: Facts, options: CheckOptions): readonly Finding[] {
  const target = chooseTarget(facts, options);
  const blocks = ({ kind, subject, endangers }: Concern): boolean => {
    if (subject !== target) return endangers === 'always';
    // Clients are paused while the target replays, so the limit is lower than in `pgcm status`.
    return kind === 'replay-lag' ? isSlowToPromote(facts, target, options.maxLag) : endangers !== 'never';
  };
  // Other findings refuse the switchover if a member is down, or if etcd accepts no reports.
  const information = [
    ...servingFindings(facts),
    ...commitFindings(facts),
    ...postgresErrorFindings(facts),
    ...outdatedFindings(facts),
  ];
  return [
    ...(target === undefined ? [] : lostSlotFindings(facts, target)),
    ...[...concernsOf(facts), ...accessConcerns(facts)].map((concern) =>
      weighed(concern, blocks(concern) ? 'overridable' : 'notice'),
    ),
    ...[...information, ...uncheckedConcerns(facts)].map((found) => weighed(found, 'notice')),
    ...differenceFindings(facts),
  ];
}

function weighed(
  { kind, subject, text, wayOut }: Omit<Finding, 'weight'>,
  weight: Finding['weight'],
): Finding {
  return { weight, kind, subject, text, wayOut };
}

/** Whether the primary accepts commits, and whether a failover would work now. */
function readinessFindings(facts: Facts, ofMembers: readonly Finding[]): readonly Finding[] {
  const { members = [], asyncTargets } = topologyOf(facts) ?? {};
  const needed = members
    .filter(
      ({ role, syncState, barred }) =>
        role === 'primary' || (barred === undefined && (syncState === 'sync' || asyncTargets === true)),
    )
    .map(({ name }) => name);
  const isDanger = ({ subject, endangers }: Concern): boolean =>
    endangers === 'always' || (endangers === 'needed' && needed.includes(subject));
  return [
    ...alarmFindings(facts),
    ...servingFindings(facts),
    ...majorityFindings(facts),
    ...commitFindings(facts),
    ...postgresErrorFindings(facts),
    ...ofMembers,
    ...(ofMembers.some(({ kind }) => kind === 'no-sync-standby') ? [] : successorFindings(facts)),
    ...outdatedFindings(facts),
    ...[
      ...concernsOf(facts),
      ...accessConcerns(facts),
      ...uncheckedConcerns(facts),
      ...rehearsalConcerns(facts),
    ].map((concern) => weighed(concern, isDanger(concern) ? 'forbids' : 'notice')),
    ...differenceFindings(facts),
  ];
}

/**
 * The problems and notices that `pgcm status` reports. `isLeftover` takes the id of a switchover, and returns true if that
 * switchover is no longer running.
 */
export function statusFindings(facts: Facts, isLeftover: (run: string) => boolean): readonly Finding[] {
  const proxies = [
    ...proxyFindings(facts, isLeftover),
    ...failedPauseFindings(facts),
    ...vanishedFindings(facts),
  ];
  return [
    ...routeFindings(facts),
    // The other notices about the cluster manager only matter for a switchover.
    ...managerFindings(facts).filter(({ weight, kind }) => weight !== 'notice' || kind === 'pending-restart'),
    ...entitlementFindings(facts),
    ...readinessFindings(facts, memberFindings(facts)),
    ...leftovers(facts, isLeftover),
    // A proxy that is gone does not stop a switchover, but its clients would miss the next failover.
    ...proxies.map((finding) => weighed({ ...finding, subject: `proxy ${finding.subject}` }, 'forbids')),
    ...brokenEndpointFindings(facts, forbids),
    ...fullEndpointFindings(facts),
    ...poolFindings(facts),
    ...oldBouncerFindings(facts),
    ...needsSessionFindings(facts),
    ...unreadySlotFindings(facts),
    ...careFindings(facts),
    ...twinFindings(facts),
  ];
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
