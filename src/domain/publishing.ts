import type { PublishedTopology } from './switchover.js';

/**
 * The topology (the state of all members) that is published in etcd must never be replaced by an older topology, for
 * example by a delayed write from a stalled process. Returns why `next` must not replace `published`, or undefined if
 * it may.
 *
 * System identifiers begin with the time of initdb, so a larger system identifier belongs to a newer cluster. A
 * timeline has only one primary. So `next` is also refused if the two topologies show different running primaries on
 * the same timeline.
 */
export function refusalToPublish(
  next: PublishedTopology,
  published: PublishedTopology | undefined,
): string | undefined {
  if (published === undefined) return undefined;
  const [identifier, other] = [BigInt(next.systemIdentifier), BigInt(published.systemIdentifier)];
  if (identifier < other) {
    return `the published topology belongs to a newer cluster: its system identifier is ${other}, but this cluster has ${identifier}`;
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
