import type { PublishedTopology } from './switchover.js';

/**
 * Checks whether `next` may replace the topology (the state of all members) that is published in etcd. Returns the
 * reason for a refusal, or undefined if `next` may be published. This check keeps a stalled process from overwriting a
 * newer topology.
 *
 * The high bits of a system identifier are the time at which initdb ran. So a larger identifier belongs to a newer
 * cluster. Within one cluster, the higher timeline is newer. A timeline has only one primary. So `next` is refused if
 * the two topologies have the same timeline but show different running primaries.
 */
export function refusalToPublish(
  next: PublishedTopology,
  published: PublishedTopology | undefined,
): string | undefined {
  if (published === undefined) return undefined;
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
