import type { MoveRequest } from '../cluster/move-request.js';
import { PgcmError } from '../errors.js';
import type { Revision } from '../routing/route.js';
import type { Milliseconds } from '../time.js';

/**
 * The record in etcd that lists the members that may be promoted. These members are called entitled. Each entitled
 * member has every acknowledged commit. This must stay true after every write of this record, and after every change of
 * synchronous_standby_names.
 */
export interface Entitlement {
  /** The system identifier of PostgreSQL, as decimal text. */
  readonly system: string;
  /** Increases with every write, so that no two versions of the record are equal. */
  readonly counter: number;
  /** The last member that completed a promotion, and its timeline. */
  readonly primary: string;
  readonly timeline: number;
  /** The member that is being promoted, and its new timeline. Set only while a promotion is in progress. */
  readonly claim: Claim | undefined;
  /** Maps each entitled member to the WAL position at which it became entitled. The primary is included. */
  readonly entitled: ReadonlyMap<string, bigint>;
  /** The highest timeline that any member has reserved for its promotion. No timeline is used twice. */
  readonly highest: number;
  /** The earlier values of `system`, oldest first. A major upgrade adds one, and so does the way back. */
  readonly formerSystems?: readonly string[] | undefined;
  /** The timelines that were ended by a member that may have lost WAL, oldest first. See lost-wal.ts. */
  readonly unproven?: readonly TimelineRange[] | undefined;
  /** What the last promotions have left unreplayed, oldest first. See lost-wal.ts. */
  readonly tails?: readonly DroppedTail[] | undefined;
  /** Equals `timeline` until the standby that `pgcm adopt` or a restore has chosen is promoted. The others' commits are given up. */
  readonly adopted?: number | undefined;
  /** The adoptions that have brought timelines from outside of pgcm into the cluster, oldest first. See known-past.ts. */
  readonly adoptions?: readonly Adoption[] | undefined;
  /** The last claims, oldest first. They show a member that etcd has gone on from an older copy. See known-past.ts. */
  readonly claims?: readonly PastClaim[] | undefined;
}

/** `pgcm adopt` or `pgcm recover` has accepted data that had reached timelines without pgcm. */
export interface Adoption {
  readonly id: string;
  /** The lowest number that these timelines can have. */
  readonly since: number;
}

export interface PastClaim extends Claim {
  /** The counter of the record that first had this claim. */
  readonly counter: number;
}

/** The timeline of a primary, and those of the promotions that failed after it. */
export interface TimelineRange {
  readonly first: number;
  readonly last: number;
}

/** WAL that a standby had received, and that its promotion has left behind as the first part of a record. */
export interface WalTail {
  readonly fork: bigint;
  readonly received: bigint;
}

export interface DroppedTail extends TimelineRange, WalTail {}

export interface Claim {
  readonly member: string;
  readonly timeline: number;
}

/**
 * A member announces its promotion by writing `claim` to the record. The member then has CLAIM_LIFETIME ms to finish
 * the promotion and write its name to the record's `primary` field. Meanwhile, other members avoid changing the record,
 * because a change could make the promotion fail. A slower promotion renews its claim: see `MemberReport.isPromoting`.
 */
export const CLAIM_LIFETIME: Milliseconds = 2_000;

/** The name of a member in the cluster manager. Standbys use it as application_name. */
export const MEMBER_NAME = /^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/;

/**
 * Identifies the newest version of the entitlement record that a member has seen. `pgcm supervise` stores these values
 * in the folder set by the option `agent-state-dir`. That folder must be outside the data directory, because
 * pg_basebackup and pg_rewind overwrite the data directory.
 */
export interface SeenRecord {
  readonly system: string;
  /** The record's `highest` field: the highest timeline that any member had reserved for a promotion. */
  readonly timeline: number;
  readonly counter: number;
}

/**
 * Returns why a record cannot be trusted, or undefined if it can. A record is not trusted if it belongs to another
 * cluster, or if this node has already seen a newer one (for example, because etcd was restored from a backup).
 */
export function whyOlder(
  { system, counter, highest, formerSystems = [] }: Entitlement,
  seen: SeenRecord | undefined,
): string | undefined {
  if (seen === undefined) return undefined;
  // The counter goes on across an upgrade, whereas the timelines begin anew.
  if (system !== seen.system && formerSystems.includes(seen.system) && counter > seen.counter)
    return undefined;
  if (system !== seen.system)
    return `the record in etcd belongs to the PostgreSQL system ${system}, but this node has seen a record of system ${seen.system}`;
  if (counter >= seen.counter && highest >= seen.timeline) return undefined;
  return (
    `the record in etcd has counter ${counter} and highest timeline ${highest}, but this node has already seen ` +
    `counter ${seen.counter} and highest timeline ${seen.timeline}`
  );
}

/** The result of reading the record from etcd. Without a valid record, no member may be promoted or become entitled. */
export type EntitlementReading =
  | { readonly kind: 'record'; readonly record: Entitlement; readonly revision: Revision }
  | { readonly kind: 'missing'; readonly revision: Revision }
  /** `isNewer` means that the record is not damaged: a later release wrote it in a format that this build cannot read. */
  | { readonly kind: 'bad'; readonly why: string; readonly revision: Revision; readonly isNewer?: true };

/** @throws PgcmError `conflict` if there is no valid record */
export function requireRecord(reading: EntitlementReading): Extract<EntitlementReading, { kind: 'record' }> {
  if (reading.kind === 'record') return reading;
  const why = reading.kind === 'bad' ? reading.why : 'etcd has no record of who may be promoted';
  throw new PgcmError('conflict', why);
}

/**
 * The result of a write. `in-doubt` means that etcd may have applied the write, or may still apply it later. So even if
 * a read still shows the old record, the write may yet succeed. etcd applies a write only if the record still has the
 * revision that the writer expected. So once another write has changed the revision, the in-doubt write can no longer
 * be applied.
 */
export type EntitlementOutcome =
  | { readonly kind: 'made'; readonly revision: Revision }
  | { readonly kind: 'refused' }
  | { readonly kind: 'in-doubt'; readonly why: string };

export interface EntitlementStore {
  /** A linearizable read. @throws PgcmError with the code `unavailable`, `timed-out` or `aborted` */
  read(signal: AbortSignal): Promise<EntitlementReading>;

  /** Calls `onReading` with the current record, and again after every change, like RouteStore.follow. */
  follow(onReading: (reading: EntitlementReading) => void, signal: AbortSignal): Promise<void>;

  /**
   * Writes the record if it still has the expected revision. Pass 0n if no record is expected to exist.
   * `request` is a request to move the primary. If it was withdrawn, or has lost its lock, the write is refused.
   * Keeps the fields of the stored record that this build does not know.
   * @throws PgcmError with the code `unavailable`, `timed-out`, `aborted` or `unsupported` (the stored record has a
   * newer format). In all these cases, etcd will not apply the write later.
   */
  write(
    record: Entitlement,
    expected: Revision,
    signal: AbortSignal,
    request?: Pick<MoveRequest, 'id' | 'lock'>,
  ): Promise<EntitlementOutcome>;

  /**
   * Writes the record when an administrator chooses the primary with `pgcm adopt`. Works like `write`, but also deletes
   * the topology (the published state of all members) from etcd.
   *
   * pgcm refuses to publish a topology if the cluster's previous topology has a higher timeline. The chosen primary may
   * be on a lower timeline, so the previous topology has to be deleted.
   */
  adopt(record: Entitlement, expected: Revision, signal: AbortSignal): Promise<EntitlementOutcome>;
}

/**
 * Returns the next version of the record, in which `entitled` replaces the list of entitled members. Clears `claim`.
 */
export function withEntitled(record: Entitlement, entitled: ReadonlyMap<string, bigint>): Entitlement {
  return { ...record, counter: record.counter + 1, claim: undefined, entitled };
}

/** Returns the name of the replication slot that `member` uses as a standby. */
export function slotOf(member: string): string {
  return member.toLowerCase().replace(/[^a-z0-9_]/g, '_');
}
