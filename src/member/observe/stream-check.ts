import type { Entitlement } from '../../domain/replication/entitlement.js';
import { describeError } from '../../domain/errors.js';
import type { Comparison, Server, Upstream } from '../../domain/server.js';
import { formatPosition } from '../../domain/replication/wal-position.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { ArchiveWait } from '../act/archive-wait.js';
import type { View } from '../decide/decide.js';
import type { LocalView } from './local-view.js';
import type { SharedState } from '../shared.js';

export interface StreamCheckOptions {
  readonly shared: Pick<SharedState, 'upstream'>;
  readonly server: Pick<Server, 'compare' | 'compareReplay'>;
  /** Called after this member has compared its data with the data of the primary. */
  readonly onCompared: () => void;
}

/**
 * The grace period for a standby to start streaming. If the standby still does not stream after this time, pgcm
 * compares the standby's data with the primary's data.
 */
const STREAM_GRACE_PERIOD: Milliseconds = 1_000;
const COMPARE_EVERY: Milliseconds = 3_000;

/**
 * Checks whether this standby streams from the current primary. If not, compares the two servers to find out whether
 * the standby needs pg_rewind or a new base backup.
 */
export class StreamCheck {
  readonly #options: StreamCheckOptions;
  /**
   * The primary that this standby is configured to follow. Undefined if pgcm does not know it yet.
   * This only makes a standby follow a new primary at once. SettingsKeeper checks what PostgreSQL really uses.
   */
  follows: Upstream | undefined;
  /** Set for kept data that may have a timeline with the number of one of the primary's. */
  mayHaveTwin = false;
  /** When pgcm first saw that this standby was not streaming although the primary was up. */
  #silentSince: Milliseconds | undefined;
  #isComparing = false;
  /** Where the replay has last been stuck: so far, and before the last restart. */
  #stuckAt: bigint | undefined;
  #wasStuckAt: bigint | undefined;
  /** See `Server.compareReplay`. A final result ends the checks for this timeline. */
  #replay: { readonly timeline: number; dueAt: Milliseconds; result?: Comparison } | undefined;
  readonly archive = new ArchiveWait();
  #comparison:
    | { readonly at: Milliseconds; readonly timeline: number; readonly result: Comparison }
    | undefined;

  constructor(options: StreamCheckOptions) {
    this.#options = options;
  }

  /** Why this standby cannot stream from the primary, according to the last comparison. */
  get difference(): string {
    const result = this.#comparison?.result;
    if (this.mayHaveTwin) return 'its data has run outside the cluster';
    return result?.kind === 'differs' ? result.why : '';
  }

  /** Whether the standby needs a full copy of the primary, because pg_rewind cannot repair it. */
  get needsCopy(): boolean {
    const result = this.#comparison?.result;
    return this.mayHaveTwin || (result?.kind === 'differs' && result.needsCopy === true);
  }

  /** Set if this standby is merely behind, and the primary has removed the WAL after this position. */
  get lacksWalAfter(): bigint | undefined {
    const result = this.#comparison?.result;
    return this.mayHaveTwin || result?.kind === 'fits' ? undefined : result?.lacksWalAfter;
  }

  /** Why the last comparison was inconclusive. Undefined if it was conclusive, or if no comparison has run yet. */
  get whyUnknown(): string | undefined {
    const result = this.#comparison?.result;
    return result?.kind === 'unknown' ? result.why : undefined;
  }

  /**
   * Call this when PostgreSQL is down. When PostgreSQL is back, it gets a new grace period to start streaming
   * (STREAM_GRACE_PERIOD).
   */
  forget(): void {
    this.archive.forget();
    this.#wasStuckAt = this.#stuckAt;
    this.#replay = undefined;
    this.#silentSince = undefined;
  }

  look(
    { state, streams, received, recovery = 'none' }: LocalView,
    record: Entitlement | undefined,
    primary: View['primary'],
    signal: AbortSignal,
  ): View['stream'] {
    if ((state !== 'standby' && recovery === 'none') || record === undefined || primary !== 'works')
      return 'fits';
    const upstream = this.#options.shared.upstream(record.primary);
    if (upstream === undefined) return 'fits';
    if (!isSame(this.follows, upstream)) return 'elsewhere';
    // A standby that has diverged streams the end of its old timeline again and again.
    if ((streams && (received ?? record.timeline) >= record.timeline) || recovery === 'replays') {
      this.#silentSince = undefined;
      const result = streams ? this.#replayOn(upstream, record.timeline, signal) : undefined;
      this.#comparison =
        result?.kind === 'differs' ? { at: monotonic(), timeline: record.timeline, result } : undefined;
      return this.#streamOf(result);
    }
    const now = monotonic();
    this.#silentSince ??= now;
    if (now - this.#silentSince < STREAM_GRACE_PERIOD) return 'fits';
    // Ignore a comparison from before the last restart of PostgreSQL, because the data may have been repaired while
    // PostgreSQL was down. A restart resets #silentSince, so such a comparison is older than #silentSince.
    const last = this.#comparison;
    const known = last?.timeline === record.timeline && last.at >= this.#silentSince ? last : undefined;
    if (known === undefined || now - known.at > COMPARE_EVERY) {
      this.#compare(upstream, record.timeline, signal);
    }
    return this.#streamOf(known?.result);
  }

  #streamOf(result: Comparison | undefined): View['stream'] {
    if (result?.kind === 'fits' && result.stuckAt !== undefined) {
      this.#stuckAt = result.stuckAt;
      return 'stuck';
    }
    return result?.kind === 'differs' ? 'differs' : 'fits';
  }

  #replayOn(upstream: Upstream, timeline: number, signal: AbortSignal): Comparison | undefined {
    if (this.#replay?.timeline !== timeline) this.#replay = { timeline, dueAt: 0 };
    const [{ server, onCompared }, replay] = [this.#options, this.#replay];
    if (monotonic() < replay.dueAt) return replay.result;
    replay.dueAt = Infinity;
    const again = (): void => void (replay.dueAt = monotonic() + COMPARE_EVERY);
    server.compareReplay(upstream, timeline, signal).then((found) => {
      const result = (replay.result = this.#withoutSecondRestart(found));
      if (result.kind === 'unknown') again();
      else if (result.kind === 'differs' || result.stuckAt !== undefined) onCompared();
    }, again);
    return undefined;
  }

  #withoutSecondRestart(result: Comparison): Comparison {
    const at = this.#wasStuckAt;
    if (result.kind !== 'fits' || at === undefined || result.stuckAt !== at) return result;
    const why = `the WAL at ${formatPosition(at)} is damaged, also after a restart. Check the disks of both hosts. Then see: pgcm rebuild --help`;
    return { kind: 'unknown', why };
  }

  /** Compares in the background, so that a slow comparison does not delay the detection of a lost primary. */
  #compare(upstream: Upstream, timeline: number, signal: AbortSignal): void {
    if (this.#isComparing) return;
    this.#isComparing = true;
    const { server, onCompared } = this.#options;
    void server
      .compare(upstream, signal)
      .then((result) => this.#withoutSecondRestart(result))
      .catch((error: unknown): Comparison => ({ kind: 'unknown', why: describeError(error) }))
      .then((result) => {
        this.#isComparing = false;
        this.#comparison = { at: monotonic(), timeline, result: this.archive.judge(result) };
        onCompared();
      });
  }
}

function isSame(one: Upstream | undefined, other: Upstream): boolean {
  return one?.name === other.name && one.address === other.address && one.port === other.port;
}
