import { replayLagOf, type PublishedMember, type PublishedTopology } from '../cluster/published-topology.js';
import type { Milliseconds } from '../time.js';

/** The latest decision of `nextHealth` about one standby. Only a healthy standby may serve read-only clients. */
export interface StandbyHealth {
  readonly address: string;
  readonly healthy: boolean;
  /**
   * The time at which this standby became silent, or undefined if it is not silent. A silent standby is up, but its lag
   * and sync state are unknown.
   */
  readonly silentSince: Milliseconds | undefined;
}

/** The health of each standby, keyed by member name. */
export type ReplicaHealth = ReadonlyMap<string, StandbyHealth>;

/**
 * How long a standby may be silent before it counts as unhealthy. "Silent" means that it is up, but its lag and sync
 * state are unknown. After a switchover, standbys are silent for a few seconds, until they follow the new primary.
 */
const SILENCE_ALLOWED: Milliseconds = 30_000;

/**
 * Decides which standbys may serve read-only clients. These standbys are called healthy. A healthy standby stays
 * healthy until its lag is larger than `maxLag`. A standby that was not healthy becomes healthy only when its lag is at
 * most half of `maxLag`. This hysteresis prevents flapping, which would make programs such as PgBouncer reload again
 * and again. A standby that is down is never healthy. While the primary is lost, the lag is often unknown. During this
 * time, a healthy standby with an unknown lag stays healthy, because only the standbys can still serve reads.
 */
export function nextHealth(
  { members, primary, timeline }: PublishedTopology,
  before: ReplicaHealth,
  maxLag: number,
  now: Milliseconds,
): ReplicaHealth {
  const judged = members.map((member): readonly [string, StandbyHealth] => {
    const known = before.get(member.name);
    const prior = known?.address === member.address ? known : undefined;
    const lag = replayLagOf(member, timeline);
    return [member.name, judge(member, { lag, prior, isLost: primary.state === 'lost', maxLag, now })];
  });
  return new Map(judged);
}

interface Circumstances {
  /** The lag of the replay. */
  readonly lag: number | undefined;
  readonly prior: StandbyHealth | undefined;
  readonly isLost: boolean;
  readonly maxLag: number;
  readonly now: Milliseconds;
}

function judge(member: PublishedMember, { lag, prior, isLost, maxLag, now }: Circumstances): StandbyHealth {
  const { address } = member;
  const state = (healthy: boolean, silentSince?: Milliseconds): StandbyHealth => ({
    address,
    healthy,
    silentSince,
  });
  if (!member.up || member.role !== 'standby' || address === '') return state(false);
  if (lag !== undefined) return state(lag <= (prior?.healthy === false ? maxLag / 2 : maxLag));
  const replicates = member.syncState !== 'unknown';
  if (replicates || isLost) return state(prior?.healthy ?? replicates);
  const since = prior?.silentSince ?? now;
  return state(prior?.healthy === true && now - since < SILENCE_ALLOWED, since);
}
