import type { Finding } from '../domain/checks/finding.js';
import type { FindingKind } from '../domain/checks/finding-kinds.js';

const ENDED_BY_PROMOTION: readonly FindingKind[] = [
  'no-primary',
  'no-sync-standby',
  'clients-held',
  'outdated-report',
];

/**
 * Whoever starts a primary during a failover disturbs it. The usual advice stays, because a promotion can fail.
 * @param claimant the member that the entitlement record names as being promoted
 */
export function duringPromotion(all: readonly Finding[], claimant: string | undefined): readonly Finding[] {
  if (claimant === undefined) return all;
  const wait = `wait some seconds, because ${claimant} is being promoted. If this stays: `;
  return all.map((one) =>
    ENDED_BY_PROMOTION.includes(one.kind) ? { ...one, wayOut: wait + one.wayOut } : one,
  );
}
