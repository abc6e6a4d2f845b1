import { describeError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import { haveLeft, type Readers, type ReaderState } from '../../domain/routing/readers.js';
import { restartsNext } from '../../operations/restart-needs.js';
import { memberIn } from '../../domain/operations/spec.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { Latest } from '../../util/tasks/latest.js';
import type { Service } from '../../util/tasks/service-group.js';
import { WakeUp } from '../../util/tasks/wake-up.js';
import { periodically } from '../../util/tasks/periodically.js';
import type { SharedState } from '../shared.js';
import { superviseRounds } from '../../util/tasks/rounds.js';
import { onBeat } from '../../util/time/beat.js';

export interface ReaderDrainOptions {
  readonly member: string;
  readonly shared: Pick<SharedState, 'trusted' | 'report' | 'coordination'>;
  readonly count: (signal: AbortSignal) => Promise<Readers>;
  /** The option drain-timeout. */
  readonly timeout: Milliseconds;
  /** Called when `state` or `request` has changed. Both belong into this member's report. */
  readonly onChange: () => void;
  readonly log: Log;
}

/** Throws if the reason for a request has ended. */
type StillWanted = (signal: AbortSignal) => Promise<void>;

const COUNT_INTERVAL: Milliseconds = 100;

/** How long a standby may take to react to a request. Its pgcm may have died, while its report is still in etcd. */
const ANSWER_TIMEOUT: Milliseconds = 2_000;

/**
 * Sends read-only clients away from a standby before it is stopped or promoted. The standby says so in its report, the
 * primary publishes that in the topology, and the proxies follow. Reports end with their process, so no mark stays.
 */
export class ReaderDrain implements Service {
  readonly name = 'sending readers away';
  readonly #options: ReaderDrainOptions;
  readonly #wake = new WakeUp();
  readonly #changes = new Latest(0);
  #state: ReaderState = 'welcome';
  #since: Milliseconds = 0;
  /** When a session was last seen, or `#since`. */
  #seen: Milliseconds = 0;
  #isStopPlanned = false;
  /** Whether `leaving` comes from `#beforeTurn`. */
  #isEarly = false;
  #request: { readonly member: string; readonly stillWanted: StillWanted } | undefined;

  constructor(options: ReaderDrainOptions) {
    this.#options = options;
  }

  get state(): ReaderState {
    return this.#state;
  }

  /** On the primary: the standby that its readers should leave. */
  get request(): string | undefined {
    return this.#request?.member;
  }

  /** Call this when a report in etcd has changed. */
  wake(): void {
    this.#changes.set(this.#changes.value + 1);
    this.#wake.now();
  }

  /**
   * Says whether this standby is about to be stopped. Readers stay away until a call with `false`.
   * @returns whether the stop must still wait for them. It never waits while the primary is lost.
   */
  delaysStop(isPlanned: boolean): boolean {
    if (isPlanned !== this.#isStopPlanned) this.#wake.now();
    this.#isStopPlanned = isPlanned;
    return isPlanned && this.#state !== 'gone' && this.#hasPrimary;
  }

  /** Like `delaysStop`, but waits, for `limit` at most. */
  async beforeStop(limit: Milliseconds, signal: AbortSignal): Promise<void> {
    const { member, shared } = this.#options;
    if (shared.report(member)?.state !== 'standby') return;
    await this.#waitWhile(() => this.delaysStop(true), limit, signal);
  }

  /** On the primary: asks a standby to send its readers away, and waits for that, for `limit` at most. */
  async drain(
    member: string,
    limit: Milliseconds,
    stillWanted: StillWanted,
    signal: AbortSignal,
  ): Promise<void> {
    const { shared, onChange } = this.#options;
    const state = (): ReaderState | undefined => shared.report(member)?.readers;
    // A member without a report would never answer.
    if (state() === undefined) return;
    this.#request = { member, stillWanted };
    onChange();
    const end = monotonic() + limit;
    await this.#waitWhile(() => state() === 'welcome', Math.min(limit, ANSWER_TIMEOUT), signal);
    await this.#waitWhile(() => state() === 'leaving', end - monotonic(), signal);
  }

  async run(signal: AbortSignal): Promise<void> {
    await Promise.all([this.#followPlans(signal), this.#expireRequests(signal)]);
  }

  async #followPlans(signal: AbortSignal): Promise<void> {
    const interval = (): Milliseconds | undefined =>
      this.#state === 'leaving' && !this.#isEarly ? COUNT_INTERVAL : undefined;
    await periodically({ interval, first: 'at once', wake: this.#wake }, signal, async () => {
      const state = await this.#next(signal);
      if (state === this.#state) return;
      this.#state = state;
      this.#changes.set(this.#changes.value + 1);
      this.#options.onChange();
    });
  }

  async #next(signal: AbortSignal): Promise<ReaderState> {
    const { member, shared, timeout, log } = this.#options;
    const state = this.#state;
    // Clients wait during a move, and every changed report costs them time.
    if (this.#isMoving && !this.#isStopPlanned) return state;
    const isAsked = shared.report(shared.trusted?.primary ?? '')?.drain === member;
    const { readers: isOpen, maintenance } = memberIn(shared.coordination?.spec, member);
    const isClosed = this.#isStopPlanned || !isOpen || maintenance;
    if (!isAsked && !isClosed) return this.#beforeTurn(signal);
    if (this.#isEarly) [this.#isEarly, this.#since] = [false, monotonic()];
    if (state === 'gone' || (state === 'none' && !isClosed)) return state;
    if (state !== 'leaving') this.#since = this.#seen = monotonic();
    const readers = await this.#count(signal);
    if (readers === undefined) return isClosed || state === 'leaving' ? 'gone' : 'none';
    const now = monotonic();
    if (readers.sessions > 0) this.#seen = now;
    const elapsed = Math.round(now - this.#since);
    // A promotion keeps sessions open, so a reader that comes late is not harmed.
    const isFree = readers.sessions === 0 && !isClosed;
    if (state !== 'leaving') {
      // The proxies are spared a reload.
      if (isFree) return 'none';
      log.info(
        events.nativeDrain,
        { sessions: readers.sessions },
        'readers are being sent away from this standby',
      );
      return 'leaving';
    }
    const fields = { sessions: readers.sessions, elapsed_ms: elapsed };
    if (isFree || haveLeft(readers, elapsed, now - this.#seen))
      log.info(events.nativeDrain, fields, 'the readers have left this standby');
    else if (elapsed < timeout) return 'leaving';
    else
      log.warn(events.nativeDrain, fields, 'drain-timeout has passed, so pgcm no longer waits for readers');
    return 'gone';
  }

  /** In a restart, a standby without readers spends its time without sessions before its turn. Readers stay until then. */
  async #beforeTurn(signal: AbortSignal): Promise<ReaderState> {
    const { member, shared } = this.#options;
    const isNext = restartsNext(shared.coordination, member);
    if (isNext && this.#isEarly) return 'leaving';
    this.#isEarly = isNext && (await this.#count(signal))?.sessions === 0;
    this.#seen = monotonic();
    return this.#isEarly ? 'leaving' : 'welcome';
  }

  /** A PostgreSQL that does not answer has no readers to wait for. */
  async #count(signal: AbortSignal): Promise<Readers | undefined> {
    try {
      return await this.#options.count(signal);
    } catch (error) {
      const text = 'pgcm could not count the readers of this standby, and does not wait for them';
      if (!signal.aborted) this.#options.log.info(events.nativeDrain, { error: describeError(error) }, text);
      return undefined;
    }
  }

  async #expireRequests(signal: AbortSignal): Promise<void> {
    await periodically({ interval: onBeat(superviseRounds.readers) }, signal, async () => {
      const request = this.#request;
      if (request === undefined || this.#isMoving) return;
      try {
        await request.stillWanted(signal);
      } catch {
        if (this.#request !== request) return;
        this.#request = undefined;
        this.#options.onChange();
      }
    });
  }

  async #waitWhile(holds: () => boolean, limit: Milliseconds, signal: AbortSignal): Promise<void> {
    const end = monotonic() + limit;
    while (holds() && monotonic() < end && !signal.aborted)
      await this.#changes.changed(end - monotonic(), signal);
  }

  get #isMoving(): boolean {
    return (this.#options.shared.coordination?.moves ?? []).length > 0;
  }

  get #hasPrimary(): boolean {
    const { shared } = this.#options;
    const record = shared.trusted;
    return record !== undefined && shared.report(record.primary)?.primaryOf === record.timeline;
  }
}
