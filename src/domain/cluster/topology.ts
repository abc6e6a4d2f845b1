import type { Address } from '../address.js';
import type { Milliseconds } from '../time.js';

/** The role of a member, according to the cluster manager (the program that chooses the primary). */
export type Role = 'primary' | 'standby' | 'stopped' | 'unknown';

/**
 * Whether commits wait for this standby. A `sync` standby normally has every acknowledged commit. The exception is
 * quorum commit (`ANY n`): a commit waits for only some of the `sync` standbys, so the others may lag.
 */
export type SyncState = 'sync' | 'potential' | 'async' | 'unknown';

export interface TopologyMember {
  readonly name: string;
  readonly role: Role;
  readonly syncState: SyncState;
  /** Whether the cluster manager can reach the member. */
  readonly online: boolean;
  /** True if the member has failed but has not been fenced yet, so PostgreSQL may still be running there. */
  readonly unclean: boolean;
  /** Bytes of WAL that a standby has not received yet. Undefined if the cluster manager does not report it. */
  readonly lag?: number | undefined;
  /** The same for the WAL that it has not replayed yet. */
  readonly replayLag?: number | undefined;
  /** The reason why the cluster manager never promotes this member. Undefined if the member can be promoted. */
  readonly barred?: string | undefined;
  /** True if this standby is about to be stopped or promoted, so that read-only clients should leave it. */
  readonly draining?: boolean | undefined;
  /** True if this standby must get no read-only clients at all, because it could give wrong answers. */
  readonly closed?: boolean | undefined;
  /** See `MemberReport`. */
  readonly suspectsHang?: boolean | undefined;
}

/** Which member is the primary. The cluster manager may also show no primary, or several primaries. */
export type PrimaryFinding =
  | { readonly kind: 'one'; readonly name: string }
  | { readonly kind: 'none'; readonly why: string }
  | { readonly kind: 'several'; readonly names: readonly string[] };

export interface Topology {
  readonly quorum: boolean;
  readonly primary: PrimaryFinding;
  readonly members: readonly TopologyMember[];
  /**
   * The primary's system identifier and timeline. If the cluster manager does not report them, `pgcm supervise` reads
   * them from the local PostgreSQL.
   */
  readonly data?:
    | { readonly systemIdentifier: string; readonly timeline: number; readonly generation?: number }
    | undefined;
  /**
   * If true, the target of a switchover may be an asynchronous standby. `ClusterManager.switchover` then waits for the
   * target to catch up before it requests the move. So no commit is lost, provided that the clients stay paused.
   */
  readonly asyncTargets?: boolean | undefined;
  /**
   * If true, pgcm publishes the address of a new primary only after this primary has accepted a write. So clients can
   * continue as soon as the address is published.
   */
  readonly provenRoutes?: boolean | undefined;
  /**
   * If true, the primary shuts down cleanly before a planned promotion, and `NodeService.prepareTarget` can make any
   * healthy standby the target.
   */
  readonly handsOver?: boolean | undefined;
  /** The cluster manager is expected to replace a lost primary within this time. */
  readonly replacedWithin?: Milliseconds | undefined;
  /** The `silence-timeout` that is in force. Only the native cluster manager has one. */
  readonly silenceTimeout?: Milliseconds | undefined;
}

/** A member and its address. */
export interface Located {
  readonly name: string;
  readonly address: Address;
}
