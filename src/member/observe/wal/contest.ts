import type { Entitlement } from '../../../domain/replication/entitlement.js';
import type { MemberWal } from '../../../domain/replication/own-wal.js';
import { formatPosition } from '../../../domain/replication/wal-position.js';
import { formatDuration } from '../../../domain/spans.js';
import type { Milliseconds } from '../../../domain/time.js';
import { BackgroundJob } from '../../../util/tasks/background-job.js';
import { monotonic } from '../../../util/time/clock.js';
import { awaitedRivals, HEARING_LIMIT, type Rival } from '../../decide/rivals.js';
import type { SharedState } from '../../shared.js';

export interface WalContestOptions {
  readonly member: string;
  readonly shared: Pick<SharedState, 'report' | 'failedClaims' | 'hearsEtcd'>;
  readonly wal: Pick<MemberWal, 'endOf'>;
  readonly onChange: () => void;
}

export interface ContestEntry {
  /** Whether the primary was lost already when PostgreSQL was asked. Otherwise more commits may have come since. */
  readonly missesPrimary: boolean;
  readonly couldServe: boolean;
  /** Set once PostgreSQL has read all its WAL. A server that accepts no connections tells no position. */
  readonly end: { readonly run: string | undefined; readonly position: bigint | undefined } | undefined;
}

export interface ContestStanding {
  /** See `MemberReport.walEnd`. */
  readonly walEnd: bigint | undefined;
  /** For whom this member must wait if it may have lost WAL, as a text. Undefined if for nobody. */
  readonly awaited: string | undefined;
}

/** A sound start interrupts its reports of progress only between its steps. A member with more stretches keeps crashing, and beginning again. */
const MAX_STRETCHES = 5;

/** While there is no primary, the entitled members tell each other where their WAL ends. See decide/rivals.ts. */
export class WalContest {
  readonly #options: WalContestOptions;
  readonly #reading = new BackgroundJob();
  #read: { readonly key: string; readonly end: bigint | undefined } | undefined;
  /** All that the members have said of their WAL. */
  readonly #heard = new Set<string>();
  readonly #progress = new Map<string, { readonly isShown: boolean; readonly stretches: number }>();
  #quietSince: Milliseconds = monotonic();

  constructor(options: WalContestOptions) {
    this.#options = options;
  }

  look(record: Entitlement | undefined, entry: ContestEntry, signal: AbortSignal): ContestStanding {
    const { member, shared } = this.#options;
    if (!entry.missesPrimary || !shared.hearsEtcd) {
      this.#heard.clear();
      this.#progress.clear();
    }
    if (record?.entitled.has(member) !== true) return { walEnd: undefined, awaited: undefined };
    const walEnd = entry.missesPrimary ? this.#ownEnd(record, entry, signal) : undefined;
    const rivals = [...record.entitled.keys()].map((name) => this.#hear(name, record));
    const others = rivals.filter(({ name }) => name !== member);
    const awaited = awaitedRivals(walEnd ?? 0n, others, monotonic() - this.#quietSince);
    return { walEnd, awaited: awaited.map((one) => describe(one, walEnd)).join('. ') || undefined };
  }

  #hear(name: string, { timeline }: Entitlement): Rival {
    const { shared } = this.#options;
    const report = shared.report(name);
    const walEnd = report?.record === timeline ? report.walEnd : undefined;
    const news = [name, timeline, walEnd, this.#credible(name, report?.progress)].join();
    if (!this.#heard.has(news)) this.#quietSince = monotonic();
    this.#heard.add(news);
    return { name, walEnd, failedClaims: shared.failedClaims(name) };
  }

  /** A member withdraws its progress whenever its PostgreSQL starts again. */
  #credible(name: string, progress: string | undefined): string | undefined {
    const before = this.#progress.get(name) ?? { isShown: false, stretches: 0 };
    const isShown = progress !== undefined;
    const stretches = before.stretches + (isShown && !before.isShown ? 1 : 0);
    this.#progress.set(name, { isShown, stretches });
    return stretches > MAX_STRETCHES ? undefined : progress;
  }

  #ownEnd(record: Entitlement, { end, couldServe }: ContestEntry, signal: AbortSignal): bigint | undefined {
    const { wal, onChange } = this.#options;
    if (end === undefined) return undefined;
    if (!couldServe) return 0n;
    // After a claim, the position may include the WAL of a promotion that has failed.
    if (end.position !== undefined && record.highest === record.timeline) return end.position;
    const key = [end.run, end.position, record.timeline].join();
    if (this.#read?.key === key) return this.#read.end;
    this.#reading.start(
      () => wal.endOf(record.timeline, end.position, signal).catch(() => end.position),
      (found) => {
        if (!signal.aborted) this.#read = { key, end: found };
        onChange();
      },
    );
    return undefined;
  }
}

function describe({ name, walEnd }: Rival, own: bigint | undefined): string {
  if (walEnd === undefined)
    return `${name} may have more, and gets ${formatDuration(HEARING_LIMIT)} to report it, or as long as its replay takes`;
  const here = own === undefined ? 'is still reading its own' : `only up to ${formatPosition(own)}`;
  return `${name} has WAL up to ${formatPosition(walEnd)}, and this member ${here}`;
}
