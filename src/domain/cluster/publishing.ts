import type { PublishedTopology } from './published-topology.js';

/**
 * Checks whether `next` may replace the topology (the state of all members) that is published in etcd. Returns the
 * reason for a refusal, or undefined if `next` may be published. Without this check, a process that wakes up after a
 * stall could overwrite a newer topology with its outdated one.
 *
 * `next` is refused in four cases:
 * - It is from before a major upgrade, or from before the way back from one.
 * - It belongs to an older cluster. An older cluster has a smaller system identifier, because the high bits of the
 *   identifier are the time at which initdb ran.
 * - It belongs to the same cluster, but has a lower timeline.
 * - It has the same cluster and timeline, but the two topologies show different running primaries. A timeline can have
 *   only one primary.
 */
export function refusalToPublish(
  next: PublishedTopology,
  published: PublishedTopology | undefined,
): string | undefined {
  if (published === undefined) return undefined;
  const lead = (next.generation ?? 0) - (published.generation ?? 0);
  if (lead !== 0) return lead > 0 ? undefined : 'the published topology is from after a major upgrade';
  const [identifier, other] = [BigInt(next.systemIdentifier), BigInt(published.systemIdentifier)];
  if (identifier < other) {
    return `the published topology belongs to a newer cluster (system identifier ${other}), not to this cluster (system identifier ${identifier})`;
  }
  if (identifier > other) return undefined;
  if (next.timeline < published.timeline) {
    return `the published topology has timeline ${published.timeline}, which is later than timeline ${next.timeline}`;
  }
  const sameTimeline = next.timeline === published.timeline;
  const bothUp = next.primary.state === 'up' && published.primary.state === 'up';
  if (sameTimeline && bothUp && next.primary.name !== published.primary.name) {
    return `${published.primary.name} is already published as the working primary of timeline ${next.timeline}`;
  }
  return undefined;
}
