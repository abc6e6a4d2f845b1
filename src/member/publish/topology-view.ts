import type { Topology } from '../../domain/cluster/topology.js';
import type { WalSender } from '../../domain/checks/inspection.js';
import {
  isReportedUp,
  type PublishedMember,
  type PublishedTopology,
} from '../../domain/cluster/published-topology.js';

/** The input of `viewOf`, which builds the topology (the state of all members) that pgcm publishes in etcd. */
export interface ViewParts {
  readonly systemIdentifier: string;
  readonly timeline: number;
  readonly topology: Topology;
  /** The name of the primary, or undefined if there is no working primary. */
  readonly primary: string | undefined;
  readonly addressOf: (member: string) => string | undefined;
  /** The walsenders of the primary. The list is empty if the primary was not queried. */
  readonly senders: readonly WalSender[];
  readonly previous: PublishedTopology | undefined;
  /** The current time, in RFC 3339 format. */
  readonly now: string;
}

export function viewOf(parts: ViewParts): PublishedTopology {
  const { systemIdentifier, timeline, topology, primary, previous, now } = parts;
  const state = primary === undefined ? 'lost' : 'up';
  const name = primary ?? previous?.primary.name ?? '';
  const same = previous?.primary.state === state && previous.primary.name === name;
  const since = same ? previous.primary.since : now;
  // Each host may have its own value. The primary's stays in force while the primary is silent.
  const silenceTimeout =
    (primary === undefined ? previous?.silenceTimeout : undefined) ?? topology.silenceTimeout;
  return {
    systemIdentifier,
    timeline,
    ...(topology.data?.generation === undefined ? {} : { generation: topology.data.generation }),
    members: topology.members.map((member) => viewOfMember(member, parts)),
    primary: { state, name, since },
    ...(state === 'lost' && isOnlyUnreported(name, topology) && { unreportedSince: since }),
    ...(topology.replacedWithin === undefined ? {} : { replacedWithin: topology.replacedWithin }),
    ...(silenceTimeout === undefined ? {} : { silenceTimeout }),
  };
}

function viewOfMember(
  { name, role, syncState, online, unclean, draining, closed, ...known }: Topology['members'][number],
  { primary, addressOf, senders, previous, timeline }: ViewParts,
): PublishedMember {
  // If this process does not know the member's address yet, keep the one that was last published.
  const address = addressOf(name) ?? previous?.members.find((one) => one.name === name)?.address ?? '';
  const sender = senders.find((one) => one.name === name || (address !== '' && one.address === address));
  const isPrimary = name === primary;
  const lag = sender?.lag ?? known.lag;
  const replayLag = rounded(sender?.replayLag ?? known.replayLag ?? 0);
  // A standby keeps running while its pgcm is down.
  const staysClosed = !online && previous?.members.find((one) => one.name === name)?.closed === true;
  const isClosed = !isPrimary && (closed === true || staysClosed);
  return {
    name,
    address,
    // The cluster manager may still show the old primary as 'primary' when pgcm publishes the new one. To avoid
    // publishing two primaries, give the old primary the role 'unknown'.
    role: isPrimary
      ? 'primary'
      : isClosed || (role === 'primary' && primary !== undefined)
        ? 'unknown'
        : role,
    syncState: isPrimary ? 'unknown' : syncState,
    lag: isPrimary || lag === undefined ? undefined : rounded(lag),
    ...(!isPrimary && replayLag > rounded(lag ?? 0) && { replay: { timeline, lag: replayLag } }),
    up: online && !unclean,
    ...(isClosed ? { closed: true } : draining === true && !isPrimary ? { draining } : {}),
  };
}

/**
 * Keeps `isReportedUp` true to the facts while the primary counts as lost. Nothing else changes: readers keep their
 * standbys, and the result cannot replace the topology of a later timeline.
 * @returns undefined if `published` needs no correction
 */
export function correctedLoss(
  published: PublishedTopology | undefined,
  topology: Topology,
): PublishedTopology | undefined {
  if (published?.primary.state !== 'lost') return undefined;
  const { name, since } = published.primary;
  const corrected = { ...published, unreportedSince: isOnlyUnreported(name, topology) ? since : undefined };
  return isReportedUp(corrected) === isReportedUp(published) ? undefined : corrected;
}

function isOnlyUnreported(primary: string, { members, silenceTimeout }: Topology): boolean {
  const streaming = members.filter(({ role, syncState }) => role === 'standby' && syncState !== 'unknown');
  return (
    silenceTimeout !== undefined &&
    members.some(({ name, online }) => name === primary && !online) &&
    streaming.length > 0 &&
    !streaming.some(({ suspectsHang }) => suspectsHang === true)
  );
}

const MEGABYTE = 1_048_576;

/**
 * Rounds the lag, so that the published value rarely changes. A lag below 1 MB becomes 0. A larger lag is rounded up to
 * a power of two, so that a large lag never seems smaller than it is.
 */
function rounded(bytes: number): number {
  return bytes < MEGABYTE ? 0 : 2 ** Math.ceil(Math.log2(bytes));
}

/**
 * Compares two topologies. Returns 'lag' if they differ only in replication lag, and 'more' for any other difference.
 */
export function compareTopologies(
  one: PublishedTopology,
  other: PublishedTopology | undefined,
): 'none' | 'lag' | 'more' {
  if (other === undefined) return 'more';
  if (JSON.stringify(one) === JSON.stringify(other)) return 'none';
  const withoutLag = (view: PublishedTopology): string =>
    JSON.stringify({
      ...view,
      members: view.members.map((member) => ({ ...member, lag: undefined, replay: undefined })),
    });
  return withoutLag(one) === withoutLag(other) ? 'lag' : 'more';
}
