import { under, type Finding } from '../domain/checks/finding.js';
import { circumstance } from '../domain/problems/judge/findings.js';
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
  return all.map((usual) =>
    ENDED_BY_PROMOTION.includes(usual.kind)
      ? under(circumstance('under-promotion', claimant, { usual }), usual)
      : usual,
  );
}
