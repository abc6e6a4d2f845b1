import { keys } from '../../../src/adapters/etcd/stores/keys.js';
import type { Entitlement } from '../../../src/domain/replication/entitlement.js';
import type { Cluster } from '../cluster.js';

/** Each timeline is claimed once, by an entitled member. Only that member begins it, and only a standing claim is confirmed. */
export function watchTimelines(cluster: Cluster, fail: (why: string) => void): void {
  const claimedBy = new Map<number, string>();
  const begun = new Set<number>();
  let last: Entitlement | undefined;
  cluster.onPut(keys.entitlement, () => {
    const [before, record] = [last, cluster.record];
    last = record;
    if (before === undefined || record === undefined) return;
    const stood = (member: string, timeline: number): boolean =>
      before.claim?.member === member && before.claim.timeline === timeline;
    const { claim, primary, timeline } = record;
    if (claim !== undefined && !stood(claim.member, claim.timeline)) {
      if (claimedBy.has(claim.timeline)) fail(`timeline ${claim.timeline} was claimed twice`);
      if (!before.entitled.has(claim.member))
        fail(`${claim.member} has claimed a timeline, but is not entitled`);
      claimedBy.set(claim.timeline, claim.member);
    }
    const isNew = primary !== before.primary || timeline !== before.timeline;
    if (isNew && !(stood(primary, timeline) && before.entitled.has(primary)))
      fail(`${primary} was confirmed on timeline ${timeline} without a valid claim`);
  });
  cluster.world.onNote.add((text) => {
    const [, member, number] = /^(\S+) postgres: is the primary of timeline (\d+)/.exec(text) ?? [];
    if (member === undefined) return;
    const timeline = Number(number);
    if (begun.has(timeline)) fail(`timeline ${timeline} was begun twice`);
    if (claimedBy.get(timeline) !== member) fail(`${member} has begun timeline ${timeline} without a claim`);
    begun.add(timeline);
  });
}
