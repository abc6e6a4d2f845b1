import type { CoordinationStore } from '../../domain/cluster/coordination.js';
import type { MoveRequest } from '../../domain/cluster/move-request.js';
import type { CutShutdown } from '../../domain/cluster/preparation.js';
import { describeError, PgcmError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { OldPrimary } from '../../domain/server.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { formatDuration } from '../../domain/spans.js';
import type { SharedState } from '../shared.js';

export interface HandoverOptions {
  readonly member: string;
  readonly shared: Pick<SharedState, 'trusted' | 'move' | 'isClaimed' | 'upstream'>;
  readonly postgres: OldPrimary;
  readonly coordination: Pick<CoordinationStore, 'requestMove' | 'withdrawMoves'>;
  /** Delays what follows the shutdown, including the restart. */
  readonly giveWay?: (signal: AbortSignal) => Promise<void>;
  /** Called when `due` has become true. */
  readonly onDue: () => void;
  readonly log: Log;
}

/**
 * For how long this process acts on its own request: `unseen` without the word of etcd's watch, and `seen` while the
 * watch shows the request. After that, the command may be dead, and its clients may have resumed.
 */
const OWN_REQUEST_VALID = { unseen: 1_000, seen: 5_000 } satisfies Record<string, Milliseconds>;

type Due = Pick<MoveRequest, 'id' | 'to'> & {
  readonly handover: Milliseconds;
  readonly withoutLogin?: boolean;
};

/**
 * Requests a planned switchover, and plays the part of the old primary in it: see "A planned switchover" in
 * docs/concepts.md. test/model/handover.ts checks the order of the steps.
 */
export class Handover {
  readonly #options: HandoverOptions;
  /** The last request that this process has written while it was the primary. */
  #own: (Due & { readonly at: Milliseconds }) | undefined;
  /** The last shutdown for a switchover. `isClean` is undefined while it lasts. */
  #last:
    | { readonly id: string; readonly timeline: number | undefined; isClean?: boolean; isGivenUp?: boolean }
    | undefined;

  constructor(options: HandoverOptions) {
    this.#options = options;
  }

  /** Waits until the standby has replayed nearly all WAL of this primary. @returns false if `limit` has passed */
  untilReplayed(member: string, limit: Milliseconds, signal: AbortSignal): Promise<boolean> {
    return this.#options.postgres.untilReplayed(member, limit, signal);
  }

  /**
   * Sends all WAL to the target, and writes the request. Works on every member.
   * @param withoutLogin leaves it to the shutdown to send the asynchronous commits. See `Mandate`.
   */
  async request(
    to: string,
    id: string,
    handover: Milliseconds,
    signal: AbortSignal,
    withoutLogin = false,
  ): Promise<void> {
    const { member, shared, coordination, onDue } = this.#options;
    const { trusted } = shared;
    if (trusted === undefined)
      throw new PgcmError('unavailable', 'this member has no usable entitlement record');
    const { primary: from, timeline } = trusted;
    // A retry finds the primary shutting down, so it must not try to commit there.
    if (shared.move?.id === id && shared.move.to === to) return;
    let at = monotonic();
    const drained = this.#drain(from, to, withoutLogin, signal).then(() => void (at = monotonic()));
    await coordination.requestMove({ id, from, timeline, to, handover }, signal, drained);
    // A late request can name the member that has already become the primary.
    if (from !== member || to === member) return;
    this.#own = { id, to, handover, withoutLogin, at };
    onDue();
  }

  async #drain(from: string, to: string, withoutLogin: boolean, signal: AbortSignal): Promise<void> {
    const { member, shared, postgres } = this.#options;
    try {
      const primary = from === member ? undefined : shared.upstream(from);
      if (from !== member && primary === undefined)
        throw new PgcmError('unavailable', 'its address is not known');
      if (!withoutLogin) await postgres.drain(to, signal, primary);
    } catch (cause) {
      const text = `the primary ${from} could not send its last WAL to ${to}: ${describeError(cause)}. To see why, run: pgcm status`;
      throw new PgcmError('refused', text, { cause });
    }
    if (shared.trusted?.entitled.has(to) === true) return;
    throw new PgcmError(
      'no-sync-standby',
      `${to} is no longer a synchronous standby of ${from}. To see why, run: pgcm status`,
    );
  }

  /**
   * The switchover for which this primary should shut down now. Its own request counts at once, which saves time. Any
   * other request may be left over from a dead command, so it counts only while its target is being promoted.
   */
  get due(): Due | undefined {
    const { member, shared } = this.#options;
    const { move, trusted } = shared;
    if (trusted?.primary !== member || this.#last?.timeline === trusted.timeline) return undefined;
    const own = this.#own;
    if (own && monotonic() - own.at < OWN_REQUEST_VALID[move?.id === own.id ? 'seen' : 'unseen']) return own;
    const isClaimed = shared.isClaimed && trusted.claim?.member === move?.to;
    return isClaimed ? move : undefined;
  }

  async shutDown(signal: AbortSignal): Promise<void> {
    const { shared, postgres, log } = this.#options;
    const { due } = this;
    if (due === undefined) return;
    const { id, to, handover, withoutLogin } = due;
    const began = monotonic();
    this.#last = { id, timeline: shared.trusted?.timeline };
    const last = this.#last;
    let ended: Milliseconds | undefined;
    const giveWay = async (): Promise<void> => {
      ended = monotonic();
      await this.#options.giveWay?.(signal);
    };
    const giveUp = async (cause: unknown): Promise<void> => {
      last.isGivenUp = true;
      await this.#giveUp(due, cause, signal);
    };
    try {
      const successor = { name: to, giveWay, giveUp: withoutLogin === true ? undefined : giveUp };
      last.isClean = await postgres.shutDown(handover, signal, successor);
    } finally {
      last.isClean ??= false;
    }
    if (last.isGivenUp === true) return;
    const fields = {
      switchover: id,
      to,
      clean: last.isClean,
      ...(postgres.lastCut && { cut_during: postgres.lastCut.during }),
      elapsed_ms: Math.round((ended ?? monotonic()) - began),
    };
    const late = `PostgreSQL did not shut down within ${formatDuration(handover)} (handover-timeout), so pgcm has stopped it immediately. ${withoutLogin === true ? 'Asynchronous commits may be lost, and' : 'No commit is lost, but'} it may need a repair`;
    if (last.isClean)
      log.info(events.nativeHandedOver, fields, `PostgreSQL has shut down for the switchover to ${to}`);
    else log.warn(events.nativeHandedOver, fields, late);
    if (ended === undefined) await giveWay();
  }

  /** The target stops waiting for the shutdown a moment later. Without the request, it cannot confirm its promotion. */
  async #giveUp({ id, to, handover }: Due, cause: unknown, signal: AbortSignal): Promise<void> {
    const { member, coordination, log } = this.#options;
    const outcome = await coordination.withdrawMoves(id, signal).then(
      () => 'so it has cancelled the switchover',
      (error: unknown) => `and could not cancel the switchover either (${describeError(error)})`,
    );
    log.warn(
      events.nativeHandedOver,
      { switchover: id, to, clean: false, error: describeError(cause) },
      `${member} could not send its last commits to ${to} within ${formatDuration(handover)} (handover-timeout), ${outcome}. To see why, run: pgcm status`,
    );
  }

  /** Whether this primary is being shut down for a switchover, so that its loss is no news. */
  get isUnderWay(): boolean {
    return this.#last !== undefined && this.#last.isClean === undefined;
  }

  /** Whether this member has shut down in time for that switchover, so that its WAL cannot have diverged. */
  wasClean(switchover: string): boolean {
    return this.#last?.id === switchover && this.#last.isClean === true;
  }

  cutOf(switchover: string): CutShutdown | undefined {
    return this.#last?.id === switchover ? this.#options.postgres.lastCut : undefined;
  }
}
