import type { Milliseconds } from '../time.js';

/** The state of all members, as `pgcm supervise` publishes it in etcd. */
export interface PublishedTopology {
  readonly systemIdentifier: string;
  readonly timeline: number;
  /** How often a major upgrade, or the way back from one, has changed the system identifier. Absent means 0. */
  readonly generation?: number | undefined;
  readonly members: readonly PublishedMember[];
  /** Whether there is a working primary, and since when (RFC 3339). */
  readonly primary: { readonly state: 'up' | 'lost'; readonly name: string; readonly since: string };
  /**
   * Equals `primary.since` while the primary counts as lost only because its pgcm is silent: a standby still streams,
   * and none suspects a hang. A flag would not do: an earlier release would keep it forever.
   */
  readonly unreportedSince?: string | undefined;
  /** The longest time that the cluster manager needs to replace a lost primary, if known. */
  readonly replacedWithin?: Milliseconds | undefined;
  /** The `silence-timeout` that is in force. Only the native cluster manager has one. */
  readonly silenceTimeout?: Milliseconds | undefined;
}

export interface PublishedMember {
  readonly name: string;
  readonly address: string;
  readonly role: 'primary' | 'standby' | 'stopped' | 'unknown';
  readonly syncState: 'sync' | 'potential' | 'async' | 'unknown';
  /** The replication lag in bytes, if known. It is rounded, so that the record in etcd rarely changes. */
  readonly lag: number | undefined;
  /** Present if the replay lags more than that. Read it with `replayLagOf`. */
  readonly replay?: { readonly timeline: number; readonly lag: number } | undefined;
  readonly up: boolean;
  /** True if this standby is about to be stopped or promoted, so that read-only clients should leave it. */
  readonly draining?: boolean | undefined;
  /** True if this member must get no read-only clients at all. Its role is then `unknown`. */
  readonly closed?: boolean | undefined;
}

/**
 * How many bytes of WAL the readers of this member do not see yet. A primary with an earlier release keeps the `replay`
 * of its predecessor forever, so it counts only on the timeline on which it was measured.
 */
export function replayLagOf({ lag, replay }: PublishedMember, timeline: number): number | undefined {
  return replay?.timeline === timeline ? replay.lag : lag;
}

/**
 * Whether the members of a native cluster say that the primary works. On an overloaded host, pgcm falls silent long
 * before PostgreSQL does, and then the standbys' streams tell. Other cluster managers notice a hang too late.
 */
export function isReportedUp(topology: PublishedTopology | undefined): boolean {
  if (topology?.silenceTimeout === undefined) return false;
  return topology.primary.state === 'up' || topology.unreportedSince === topology.primary.since;
}
