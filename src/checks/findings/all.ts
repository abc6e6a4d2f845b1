import type { Finding } from '../../domain/switchover.js';
import type { Milliseconds } from '../../domain/time.js';
import { memberFindings } from '../members.js';
import type { Facts } from '../observe.js';
import { historyFindings, lockFindings, routeFindings, silentEtcdFindings } from './etcd.js';
import { entitlementFindings, leftoverMoves, managerFindings, primaryApiFindings } from './manager.js';
import { nodeFindings } from './nodes.js';
import {
  failedPauseFindings,
  leftoverPauses,
  pauseFindings,
  proxyFindings,
  vanishedFindings,
} from './proxies.js';
import { standbyFindings, type TargetOptions } from './standbys.js';
import { blockerFindings, type BlockerOptions } from './transactions.js';

/** The options of the checks before a switchover. Each problem or notice that a check reports is a "finding". */
export interface CheckOptions extends TargetOptions, BlockerOptions {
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
    ...routeFindings(facts),
    ...lockFindings(facts, ownId),
    ...historyFindings(facts, options.pauseExpiry),
    ...proxyFindings(facts, isLeftover),
    ...pauseFindings(facts, options.pauseExpiry),
    ...vanishedFindings(facts),
    ...blockerFindings(facts, options),
  ];
  const order: readonly Finding['weight'][] = ['forbids', 'overridable', 'notice'];
  return order.flatMap((weight) => all.filter((finding) => finding.weight === weight));
}

/**
 * The problems that `pgcm status` reports. `isLeftover` takes the id of a switchover, and returns true if that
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
    // Notices about the cluster manager only matter for a switchover.
    ...managerFindings(facts).filter(({ weight }) => weight !== 'notice'),
    ...entitlementFindings(facts),
    ...memberFindings(facts),
    ...leftovers(facts, isLeftover),
    ...proxies.map((finding) => ({ ...finding, subject: `proxy ${finding.subject}` })),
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
