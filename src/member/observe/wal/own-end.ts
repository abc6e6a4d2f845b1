import type { MemberReport } from '../../../domain/cluster/coordination.js';
import type { Entitlement } from '../../../domain/replication/entitlement.js';
import type { MemberWal } from '../../../domain/replication/own-wal.js';
import { formatPosition } from '../../../domain/replication/wal-position.js';
import type { Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';
import { BackgroundJob } from '../../../util/tasks/background-job.js';
import { withLinkedSignal } from '../../../util/time/deadline.js';
import { MOST_FAILED_CLAIMS } from '../../decide/rivals.js';
import type { SharedState } from '../../shared.js';

export interface OwnEndOptions {
  readonly member: string;
  readonly shared: Pick<SharedState, 'report' | 'failedClaims'>;
  readonly wal: Pick<MemberWal, 'endOf' | 'reachOf' | 'offer'>;
  readonly onChange: () => void;
}

/** A PostgreSQL in recovery. If it accepts no connections, it tells no positions. */
export interface ReplaySighting {
  /** See `Server.run`. */
  readonly run: string | undefined;
  /** Whether it has got to the end of the files with which it started. */
  readonly hasReadAll: boolean;
  /** How far it has received or replayed WAL. This may be in the middle of a record. */
  readonly position: bigint | undefined;
  readonly replayed: bigint | undefined;
}

export interface WalHolder {
  readonly replay: ReplaySighting | undefined;
  /** Whether it could take the role if it were entitled, at least after its replay. */
  readonly couldServe: boolean;
  /** False if its WAL may not be the cluster's. */
  readonly mayOffer: boolean;
}

export type WalFigures = Pick<MemberReport, 'walEnd' | 'walOffer' | 'walOfferFrom' | 'progress'>;

/** Well below the time for which the others wait for a member that says nothing new. */
const PROGRESS_INTERVAL: Milliseconds = 3_000;

/** The greatest `walEnd` of a member that could take the role, or 0. */
export function longestWal(shared: OwnEndOptions['shared'], { entitled }: Entitlement): bigint {
  return [...entitled.keys()]
    .filter((name) => shared.failedClaims(name) < MOST_FAILED_CLAIMS)
    .map((name) => shared.report(name)?.walEnd ?? 0n)
    .reduce((most, end) => (end > most ? end : most), 0n);
}

/** Finds this member's last complete record while there is no primary. It reads the files, and waits for no replay. */
export class OwnEnd {
  readonly #options: OwnEndOptions;
  readonly #reading = new BackgroundJob();
  #read: { readonly key: string; readonly end: bigint | undefined } | undefined;
  /** It does not rise during a fetch, so that the offer needs no new reading. */
  #offeredFrom: bigint | undefined;
  #progress: string | undefined;

  constructor(options: OwnEndOptions) {
    this.#options = options;
  }

  /** Call this while there is a primary. */
  forget(): void {
    this.#read = this.#offeredFrom = undefined;
    void this.#reading.end();
  }

  look(record: Entitlement, holder: WalHolder, signal: AbortSignal): WalFigures {
    const figures = this.#figures(record, holder, signal);
    return this.#progress === undefined ? figures : { ...figures, progress: this.#progress };
  }

  #figures(record: Entitlement, holder: WalHolder, signal: AbortSignal): WalFigures {
    const { replay, couldServe } = holder;
    if (!record.entitled.has(this.#options.member)) return this.#offer(record, holder, signal);
    if (replay === undefined) return {};
    if (couldServe) return { walEnd: this.#end(record, replay, signal) };
    return { walEnd: 0n, ...this.#offer(record, holder, signal) };
  }

  #end({ timeline, highest }: Entitlement, replay: ReplaySighting, signal: AbortSignal): bigint | undefined {
    const { wal } = this.#options;
    const { run, hasReadAll, position, replayed = position } = replay;
    const known = hasReadAll ? position : undefined;
    const isFinal = hasReadAll && position === replayed;
    // After a claim, the position may include the WAL of a promotion that has failed.
    if (isFinal && known !== undefined && highest === timeline) return known;
    return this.#readOnce(['end', run, timeline, isFinal, known], signal, (on, onProgress) =>
      (isFinal
        ? wal.endOf(timeline, known, on, onProgress)
        : wal.reachOf(timeline, replayed, on, onProgress)
      ).catch(() => known),
    );
  }

  #offer(record: Entitlement, { replay, mayOffer }: WalHolder, signal: AbortSignal): WalFigures {
    const { shared, wal } = this.#options;
    const best = longestWal(shared, record);
    // In an ordinary failover, nobody compares. Reading and reporting would only compete with the promotion.
    if (best === 0n && this.#offeredFrom === undefined) return {};
    if (replay === undefined || !mayOffer) return { walOffer: 0n };
    const { run, hasReadAll, position } = replay;
    // A server that accepts no connections sends no WAL either.
    if (hasReadAll && position === undefined) return { walOffer: 0n };
    // Nobody fetches from a member that is behind, so its WAL needs no check until a candidate lowers its figure.
    if (hasReadAll && best >= (position ?? 0n)) return { walOffer: position, walOfferFrom: best };
    this.#offeredFrom ??= best;
    // What has stopped the last reading may lie before the end of a better candidate.
    const isOvertaken = best > (this.#read?.end ?? best);
    if (best > 0n && (best < this.#offeredFrom || isOvertaken)) this.#offeredFrom = best;
    const after = { timeline: record.timeline, position: this.#offeredFrom };
    const walOffer = this.#readOnce(
      ['offer', run, after.timeline, after.position],
      signal,
      (on, onProgress) => wal.offer(after, position, on, onProgress).catch(() => 0n),
    );
    return walOffer === undefined ? {} : { walOffer, walOfferFrom: after.position };
  }

  /** @returns undefined until `read` has ended for these inputs */
  #readOnce(
    inputs: readonly (string | number | bigint | boolean | undefined)[],
    signal: AbortSignal,
    read: (signal: AbortSignal, onProgress: (position: bigint) => void) => Promise<bigint | undefined>,
  ): bigint | undefined {
    const key = inputs.join();
    if (this.#read?.key === key) return this.#read.end;
    let shownAt = monotonic();
    const show = (position: bigint): void => {
      if (monotonic() - shownAt < PROGRESS_INTERVAL) return;
      [this.#progress, shownAt] = [`WAL is read up to ${formatPosition(position)}`, monotonic()];
    };
    this.#reading.start(
      (ended) => withLinkedSignal(signal, ended, (on) => read(on, show)),
      (end, wasAborted) => {
        this.#progress = undefined;
        if (wasAborted || signal.aborted) return;
        this.#read = { key, end };
        this.#options.onChange();
      },
    );
    return undefined;
  }
}
