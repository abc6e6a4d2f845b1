import type { MoveRequest } from '../../domain/cluster/move-request.js';
import { describeError, hasCode, PgcmError } from '../../domain/errors.js';
import {
  requireRecord,
  whyOlder,
  type Claim,
  type Entitlement,
  type EntitlementReading,
  type EntitlementStore,
  type SeenRecord,
} from '../../domain/replication/entitlement.js';
import { withClaim } from '../../domain/replication/known-past.js';
import { tailsAfter, unprovenAfter } from '../../domain/replication/lost-wal.js';
import type { ReplicationControl, ReplicationSession } from '../../domain/replication/replication.js';
import { formatPosition } from '../../domain/replication/wal-position.js';
import type { Revision } from '../../domain/routing/route.js';
import { LostWal, type NewTimeline, type Server } from '../../domain/server.js';
import type { Milliseconds } from '../../domain/time.js';
import { attempt, resign } from './leave-record.js';
import { monotonic } from '../../util/time/clock.js';

export interface PromotionOptions {
  readonly member: string;
  readonly store: Pick<EntitlementStore, 'read' | 'write'>;
  readonly server: Pick<Server, 'promote' | 'stop'>;
  readonly replication: Pick<ReplicationControl, 'connect' | 'keepReady'>;
  /**
   * For this member and each other reachable member, returns the newest entitlement record that the member has seen.
   * The record is stored in etcd, and names the primary and the members that may be promoted.
   */
  readonly seen: (signal: AbortSignal, isHandover: boolean) => Promise<readonly SeenRecord[]>;
  /** Returns this member's cached copy of the record. */
  readonly latest: () => EntitlementReading | undefined;
  /** Whether a primary that seemed lost works again. */
  readonly hasReturned?: () => boolean;
  /** See `WalProof`. */
  readonly isProven: () => boolean;
  /** True with sync-mode=strict, where commits wait until a standby is streaming. */
  readonly strict: boolean;
  /** See `Server.promote`. */
  readonly lowersLimits?: () => boolean;
  /** Called after PostgreSQL has been promoted, but before pgcm writes the new primary into the record. */
  readonly onPromoted: (timeline: number) => void;
  /** Called after each write of the record. */
  readonly onWritten: (reading: EntitlementReading) => void;
}

/** The new timeline, and how long each step took. Clients wait during these steps. */
export interface Promoted {
  readonly timeline: number;
  readonly claim_ms: Milliseconds;
  readonly promote_ms: Milliseconds;
  readonly confirm_ms: Milliseconds;
}

/**
 * For how long etcd may be silent, or refuse, before a promotion is given up. One that has taken longer gets as long
 * again, because its work would be lost. Until it is confirmed, commits on the new primary wait.
 */
const CONFIRM_WITHIN: Milliseconds = 10_000;

/**
 * A longer promotion suggests a slow disk. There, ALTER SYSTEM would end after the first checkpoint has begun to sync its
 * files, and commits would wait for all of them: only the checkpointer can release them.
 */
const SLOW_PROMOTION: Milliseconds = 1_000;

/**
 * Makes this standby the primary. The order of the steps guarantees that no acknowledged commit is lost. This holds
 * even if the old primary still runs, or if another member tries to become the primary at the same time. The steps are:
 *
 * 1. Claim (reserve) the next timeline in the record. Only a member that has every acknowledged commit may do this.
 * 2. Promote PostgreSQL to this timeline, in a handover after the old primary's shutdown. Commits still wait, because
 *    synchronous_standby_names has a value that no standby matches. This value is called the barrier.
 * 3. Confirm the promotion in the record. The record then lists only this member as promotable.
 * 4. Remove the barrier. With sync-mode=strict, the barrier stays until a standby is streaming.
 *
 * If the promotion cannot be confirmed, PostgreSQL is stopped. This loses no acknowledged commit, because all commits
 * since the promotion were still waiting.
 *
 * @param request the switchover request. Pass `planned` instead if an external cluster manager has stopped the old
 * primary. Pass undefined if the primary was lost.
 * @param isStarting true if PostgreSQL accepts no connections yet. The replication manager then takes step 4.
 * @returns the new timeline, and how long the first three steps took
 */
export async function becomePrimary(
  options: PromotionOptions,
  request: MoveRequest | 'planned' | undefined,
  signal: AbortSignal,
  isStarting = false,
): Promise<Promoted> {
  const { replication, server, member, strict } = options;
  const handover = request === 'planned' ? undefined : request;
  const began = monotonic();
  const locking = isStarting ? Promise.resolve(undefined) : lockedSession(replication, signal);
  const [session, claimed] = await both(locking, claim(options, request, signal));
  const claimedAt = monotonic();
  try {
    const { timeline } = claimed;
    let promotedAt = claimedAt;
    try {
      const begun = await server.promote(timeline, signal, handover?.handover, options.lowersLimits?.());
      promotedAt = monotonic();
      requirePosition(member, claimed.record, begun.position);
      options.onPromoted(timeline);
      const patience = Math.max(CONFIRM_WITHIN, promotedAt - began);
      await confirm(options, { ...claimed, ...begun, request: handover }, patience, signal);
    } catch (error) {
      await server.stop('immediate', new AbortController().signal);
      if (error instanceof LostWal) await resign(options.store, member, options.onWritten, signal);
      throw new PgcmError(
        'conflict',
        `${member} was not promoted to timeline ${timeline}, and becomes a standby again: ${describeError(error)}`,
        { cause: error, retryable: true },
      );
    }
    const confirmedAt = monotonic();
    // Remove the barrier (step 4). This needs the advisory lock that `session` took. If the session has ended, the lock
    // is gone. In that case, `pgcm supervise` removes the barrier at its next update of synchronous_standby_names.
    if (!strict && session?.ended === false) {
      // ALTER SYSTEM costs six flushes. After a takeover, clients would wait for them.
      const isUrgent = claimed.record.primary !== member || promotedAt - claimedAt > SLOW_PROMOTION;
      const lifting = isUrgent ? session.liftBarrier?.(signal) : undefined;
      await (lifting ?? session.setNames('', signal)).catch(() => undefined);
    }
    return {
      timeline,
      claim_ms: Math.round(claimedAt - began),
      promote_ms: Math.round(promotedAt - claimedAt),
      confirm_ms: Math.round(confirmedAt - promotedAt),
    };
  } finally {
    session?.close();
  }
}

/** @throws LostWal if the new primary has not reached the position at which it was entitled */
function requirePosition(member: string, { entitled }: Entitlement, position: bigint): void {
  const needed = entitled.get(member) ?? 0n;
  if (position >= needed) return;
  throw new LostWal(
    `its WAL ends at ${formatPosition(position)}, but it once had WAL up to ${formatPosition(needed)}`,
  );
}

/**
 * Opens a session, and takes the advisory lock for changing synchronous_standby_names. This runs in parallel with the
 * claim, so that clients wait less.
 */
async function lockedSession(
  replication: PromotionOptions['replication'],
  signal: AbortSignal,
): Promise<ReplicationSession> {
  const session = await replication.connect(signal);
  try {
    await session.lock(signal);
    return session;
  } catch (error) {
    session.close();
    throw error;
  }
}

/** Like Promise.all, but closes the session if `other` rejects. */
async function both<T>(
  session: Promise<ReplicationSession | undefined>,
  other: Promise<T>,
): Promise<[ReplicationSession | undefined, T]> {
  try {
    return await Promise.all([session, other]);
  } catch (error) {
    void session.then((opened) => opened?.close()).catch(() => undefined);
    throw error;
  }
}

interface Claimed {
  readonly record: Entitlement;
  readonly revision: Revision;
  readonly timeline: number;
}

/**
 * Claims the next timeline. For a switchover, the first attempt uses a cached copy of the record, to save time. If the
 * copy is stale, the attempt fails. Then the second attempt reads the record from etcd.
 *
 * If the primary was lost, pgcm always reads the record from etcd first. The etcd leader may have failed together with
 * the primary. A write during the election of a new etcd leader may get lost. A read, however, waits until the election
 * is over. So reading first delays the write of the claim until etcd has a leader again.
 *
 * @throws PgcmError `conflict` if this member must not become the primary now
 */
async function claim(
  options: PromotionOptions,
  reason: MoveRequest | 'planned' | undefined,
  signal: AbortSignal,
): Promise<Claimed> {
  const request = reason === 'planned' ? undefined : reason;
  const known = await options.seen(signal, request !== undefined);
  const latest = options.latest();
  if (latest !== undefined && reason !== undefined) {
    try {
      return await claimWith(options, latest, { known, request }, signal);
    } catch (error) {
      if (!hasCode(error, 'conflict')) throw error;
    }
  }
  const reading = await options.store.read(signal);
  const claimed = claimIn(reading);
  // Give up if etcd has a claim that the cached copy lacks: a promotion has begun since pgcm chose this member.
  if (claimed !== undefined && claimed.timeline !== claimIn(latest)?.timeline) {
    const text = `${claimed.member} is being promoted to timeline ${claimed.timeline}`;
    throw new PgcmError('conflict', text, { retryable: true });
  }
  // The read may have waited for the network, and so may the primary's answers.
  if (reason === undefined && options.hasReturned?.() === true)
    throw new PgcmError('conflict', 'the primary answers again, so it is not replaced', { retryable: true });
  return claimWith(options, reading, { known, request }, signal);
}

function claimIn(reading: EntitlementReading | undefined): Claim | undefined {
  return reading?.kind === 'record' ? reading.record.claim : undefined;
}

interface Circumstances {
  readonly known: readonly SeenRecord[];
  readonly request: MoveRequest | undefined;
}

async function claimWith(
  { member, store, onWritten }: PromotionOptions,
  reading: EntitlementReading,
  { known, request }: Circumstances,
  signal: AbortSignal,
): Promise<Claimed> {
  const { record, revision } = requireRecord(reading);
  const older = known.map((one) => whyOlder(record, one)).find((why) => why !== undefined);
  if (older !== undefined) {
    throw new PgcmError(
      'conflict',
      `${older}. On the member whose data you want to keep, run: pgcm adopt NAME`,
    );
  }
  if (!record.entitled.has(member)) {
    throw new PgcmError('conflict', `the record in etcd no longer says that ${member} has every commit`);
  }
  if (request !== undefined && (request.from !== record.primary || request.timeline !== record.timeline)) {
    throw new PgcmError('conflict', 'the primary has changed since the switchover was requested');
  }
  const next = withClaim(record, member);
  const timeline = next.highest;
  const outcome = await store.write(next, revision, signal, request);
  if (outcome.kind === 'refused') {
    const why = 'the switchover was cancelled, or another member has written the record';
    throw new PgcmError('conflict', `timeline ${timeline} was not claimed: ${why}`, { retryable: true });
  }
  if (outcome.kind === 'in-doubt') {
    throw new PgcmError('in-doubt', `timeline ${timeline} may have been claimed: ${outcome.why}`);
  }
  onWritten({ kind: 'record', record: next, revision: outcome.revision });
  return { record: next, revision: outcome.revision, timeline };
}

/**
 * Writes this member into the record as the primary. Another member may have changed the record since the claim, for
 * example to take itself off the list of promotable members. This does no harm as long as the record still contains the
 * claim.
 *
 * A handover is confirmed only while its request is valid. Afterwards, clients may be back on the old primary.
 */
async function confirm(
  { member, store, onWritten, isProven }: PromotionOptions,
  claimed: Claimed & NewTimeline & { readonly request: MoveRequest | undefined },
  patience: Milliseconds,
  signal: AbortSignal,
): Promise<void> {
  const { timeline, position, tail, request } = claimed;
  let end = monotonic() + patience;
  for (let { record, revision } = claimed; ;) {
    const unproven = unprovenAfter(record, { member, timeline, isProven: isProven() });
    const tails = tailsAfter(record, timeline, tail);
    const next: Entitlement = {
      ...record,
      ...(unproven && { unproven }),
      ...(tails && { tails }),
      counter: record.counter + 1,
      primary: member,
      timeline,
      claim: undefined,
      entitled: new Map([[member, position]]),
    };
    const outcome = await attempt(() => store.write(next, revision, signal, request));
    if (outcome?.kind === 'made') {
      onWritten({ kind: 'record', record: next, revision: outcome.revision });
      return;
    }
    const reading = await attempt(() => store.read(signal));
    if (outcome !== undefined && reading !== undefined) end = monotonic() + patience;
    if (monotonic() > end) throw new PgcmError('timed-out', 'etcd did not confirm the promotion in time');
    if (reading === undefined) continue;
    if (outcome?.kind === 'refused' && reading.revision === revision) {
      throw new PgcmError('conflict', 'the switchover has given up its request');
    }
    ({ record, revision } = requireRecord(reading));
    // An earlier write succeeded, but etcd's response was lost.
    if (record.primary === member && record.timeline === timeline) {
      onWritten(reading);
      return;
    }
    if (
      record.claim?.member !== member ||
      record.claim.timeline !== timeline ||
      !record.entitled.has(member)
    ) {
      throw new PgcmError(
        'conflict',
        `the record in etcd now names ${record.claim?.member ?? record.primary} as the primary, ` +
          'or as the member being promoted',
      );
    }
  }
}
