import { isDeepStrictEqual } from 'node:util';
import type { Entitlement } from '../../../domain/replication/entitlement.js';
import {
  adoptedApart,
  pastIn,
  strangeClaim,
  type KnownPast,
} from '../../../domain/replication/known-past.js';
import type { PastFiles } from '../../../domain/replication/own-wal.js';
import type { Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';

/** A change is stored after this long, so that the fsync does not compete with a promotion. */
const SETTLE_TIME: Milliseconds = 1_000;

export interface Following {
  /** The member is the record's primary, or streams the record's timeline. */
  readonly isOnTimeline: boolean;
  /** PostgreSQL runs as a standby that pgcm has started. */
  readonly isGuided: boolean;
}

/** Tracks whether the timeline numbers in this member's data are known to mean the cluster's timelines. See known-past.ts. */
export class OwnPast {
  readonly #files: Pick<PastFiles, 'read' | 'write' | 'hasStandbySignal'>;
  #isRead = false;
  #known: KnownPast | undefined;
  /** When `#known` is to be stored. */
  #dueAt: Milliseconds = Infinity;
  #writing: Promise<void> = Promise.resolve();

  constructor(files: Pick<PastFiles, 'read' | 'write' | 'hasStandbySignal'>) {
    this.#files = files;
  }

  async recall(): Promise<void> {
    if (!this.#isRead) this.#known = await this.#files.read();
    this.#isRead = true;
  }

  /** The timelines begin anew after a major upgrade, so a note about another system does not count. */
  of(record: Entitlement | undefined): KnownPast | undefined {
    return record === undefined || record.system === this.#known?.system ? this.#known : undefined;
  }

  /** If so, neither a stream nor the archive may add WAL to the data, and its WAL must not enter the archive. */
  needsComparison(record: Entitlement | undefined): boolean {
    const known = this.of(record);
    if (!this.#isRead || known?.beyond !== undefined) return true;
    if (record === undefined) return false;
    return (
      adoptedApart(known?.adoptions, record.adoptions) < Infinity || strangeClaim(known, record) !== undefined
    );
  }

  /**
   * Notes that the stopped data has left the known timeline. Call this before each start, which recreates standby.signal.
   * @param timeline the newest timeline of the data
   */
  async seeStopped(record: Entitlement | undefined, member: string, timeline: number): Promise<void> {
    const known = this.of(record);
    if (known === undefined || timeline <= known.timeline || known.beyond === 'promoted') return;
    if (record?.timeline === timeline && record.entitled.has(member)) return;
    const isByHand = timeline > (record?.highest ?? Infinity) || !(await this.#files.hasStandbySignal());
    if (!isByHand && timeline <= (known.target ?? 0))
      this.#storeLater({ ...known, timeline, primary: undefined });
    else await this.#store({ ...known, beyond: isByHand ? 'promoted' : 'reached' });
  }

  see(record: Entitlement, member: string, { isOnTimeline, isGuided }: Following): void {
    const known = this.of(record);
    const isEntitled = record.entitled.has(member) && strangeClaim(known, record) === undefined;
    let next = this.#known;
    if (isOnTimeline && (record.primary === member || isEntitled || !this.needsComparison(record)))
      next = pastIn(record);
    else if (isEntitled) next = { ...known, ...pastIn(record, known?.timeline) };
    if (
      isGuided &&
      next?.system === record.system &&
      next.timeline < record.timeline &&
      !this.needsComparison(record)
    )
      next = { ...next, target: record.timeline };
    if (!isDeepStrictEqual(next, this.#known))
      [this.#known, this.#dueAt] = [next, Math.min(this.#dueAt, monotonic() + SETTLE_TIME)];
    if (next !== undefined && record.claim === undefined && monotonic() >= this.#dueAt)
      this.#storeLater(next);
  }

  /** Call this when the data has no twin of the record's timelines. @param timeline the last that is known to be the cluster's */
  settle(record: Entitlement, timeline: number): void {
    const next = pastIn(record, timeline);
    if (!isDeepStrictEqual(next, this.#known)) this.#storeLater(next);
  }

  /** An outdated file only causes another comparison. So a full or slow disk need not hold up the control loop. */
  #storeLater(past: KnownPast): void {
    this.#store(past).catch(() => (this.#dueAt = monotonic() + SETTLE_TIME));
  }

  #store(past: KnownPast): Promise<void> {
    [this.#known, this.#dueAt] = [past, Infinity];
    this.#writing = this.#writing.catch(() => undefined).then(() => this.#files.write(past));
    return this.#writing;
  }
}
