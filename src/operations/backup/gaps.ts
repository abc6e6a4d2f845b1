import type { TimeRange } from '../../domain/backup/backup.js';
import {
  missingOn,
  reachOf,
  segmentOn,
  type TimelineSpan,
  type Reach,
  type ReplayPath,
  type Segment,
} from '../../domain/backup/backup-ranges.js';
import { describeError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { parentIn } from '../../adapters/postgres/wal/histories.js';
import {
  historyName,
  parseTimelineHistory,
  walFileName,
} from '../../adapters/postgres/wal/timeline-history.js';
import { monotonic } from '../../util/time/clock.js';
import { ArchiveIndex } from '../../adapters/pgbackrest/archive-index.js';
import type { Contents } from '../../adapters/pgbackrest/contents.js';
import type { PgBackRest } from '../../adapters/pgbackrest/pgbackrest.js';
import { endedByPromotion } from '../../adapters/postgres/output/data-state.js';

/** A former primary archives the WAL that it has left. It gets this long for each segment. */
const PREDECESSOR_TIME: Milliseconds = 30_000;

/** A look ends after it has filled gaps for this long, so that requests are answered meanwhile. */
const FILL_TIME: Milliseconds = 10_000;

/** How many segments before a gap are searched for the last commit. */
const SEARCHED_SEGMENTS = 8;

/** The WAL of the primary on which this runs. */
export interface OwnWal {
  readonly timeline: number;
  /** The text of the timeline's history file. */
  readonly history: string;
  readonly segmentSize: number;
  /** Archives a segment or a history file. @returns false if the primary does not have all of it */
  push(name: string, signal: AbortSignal): Promise<boolean>;
  /** The time of the last commit in an archived segment. */
  lastCommit(name: string, signal: AbortSignal): Promise<number | undefined>;
}

export interface Coverage {
  /** Undefined until the whole archive has been read. */
  readonly ranges: readonly TimeRange[] | undefined;
  /** The first missing file between the newest backup and the present. */
  readonly gap: string | undefined;
  /** The label of the newest backup in the cluster's own history that can be restored. */
  readonly newest: string | undefined;
  /** False if another look should follow soon. */
  readonly isSettled: boolean;
  /** Why a gap could not be filled, or ''. */
  readonly problem: string;
}

type Source = Pick<PgBackRest, 'list' | 'history'>;
type Found = Pick<Contents, 'backups' | 'archives'>;

/** Finds the gaps in the archive, and fills them with what the primary still has. */
export class GapWatch {
  readonly #tool: Source;
  readonly #wal: OwnWal;
  readonly #now: () => Milliseconds;
  readonly #index: ArchiveIndex;
  readonly #line: TimelineSpan;
  readonly #leftLines = new Map<number, TimelineSpan>();
  readonly #commits = new Map<string, number | undefined>();
  #awaited: { readonly number: number; readonly since: Milliseconds } | undefined;

  constructor(tool: Source, wal: OwnWal, now: () => Milliseconds = monotonic) {
    this.#tool = tool;
    this.#wal = wal;
    this.#now = now;
    this.#index = new ArchiveIndex(tool, wal.segmentSize);
    this.#line = lineOf(wal.timeline, wal.history);
  }

  distrust(): void {
    this.#index.distrust();
  }

  /**
   * @param archived the position up to which PostgreSQL had archived everything before this call. Later segments arrive
   * in any order.
   * @param isBehind whether there is a backlog. Then the last segment is older than its file.
   */
  async look(found: Found, archived: bigint, signal: AbortSignal, isBehind = false): Promise<Coverage> {
    const frontier = Number(archived / BigInt(this.#wal.segmentSize));
    let own = await this.#survey(found, signal);
    let [problem, isFilling] = ['', false];
    try {
      const end = this.#now() + FILL_TIME;
      const filled = [
        await this.#fillHistories(found, signal),
        await this.#fillSegments(own, frontier, end, signal),
      ];
      isFilling = this.#now() >= end;
      if (filled.includes(true)) own = await this.#survey(found, signal);
    } catch (error) {
      signal.throwIfAborted();
      problem = describeError(error);
    }
    const stop = own.stops.slice(-1).find(({ number }) => number < frontier);
    const isAwaited = stop !== undefined && (isFilling || this.#mayArrive(stop));
    const { timeline } = this.#line;
    const lostHistory =
      timeline === 1 || this.#index.histories.has(timeline) ? undefined : historyName(timeline);
    return {
      ranges: this.#index.isComplete
        ? await this.#ranges(this.#line, found, isBehind ? Infinity : frontier, signal)
        : undefined,
      gap: stop === undefined || isAwaited ? lostHistory : this.#nameOf(stop),
      newest: own.newest,
      isSettled: this.#index.isComplete && !isAwaited && !isFilling,
      problem,
    };
  }

  async #survey(found: Found, signal: AbortSignal): Promise<Reach> {
    const { timeline = 0, begin = 0n } = found.backups.at(-1) ?? {};
    await this.#index.nextRound(
      found.archives,
      walFileName(timeline, begin, BigInt(this.#wal.segmentSize)),
      signal,
    );
    return this.#reach(this.#line, found, signal);
  }

  /** Only a fresh listing proves that a segment is missing. */
  async #reach(line: TimelineSpan, { backups }: Found, signal: AbortSignal): Promise<Reach> {
    const index = this.#index;
    const segmentSize = BigInt(this.#wal.segmentSize);
    const beginnings = new Map([...index.histories].map(([timeline, { storedAt }]) => [timeline, storedAt]));
    for (;;) {
      const reach = reachOf(line, { segmentSize, backups, beginnings, runs: index.runs });
      const missing = reach.stops.map((stop) => this.#nameOf(stop));
      if (!(await index.refresh(missing, signal))) return reach;
    }
  }

  /** The ranges of a line, after those of the lines that restores have left. */
  async #ranges(
    line: TimelineSpan,
    found: Found,
    frontier: number,
    signal: AbortSignal,
  ): Promise<readonly TimeRange[]> {
    const { left = 0, replays } = await this.#reach(line, found, signal);
    let before: TimelineSpan | undefined;
    for (let timeline = left; timeline > 0 && before === undefined; timeline -= 1)
      before = await this.#leftLine(timeline, signal);
    const ranges = before === undefined ? [] : [...(await this.#ranges(before, found, Infinity, signal))];
    for (const replay of replays) {
      const to = replay.last + 1 < frontier ? await this.#endOf(line, replay, signal) : replay.to;
      ranges.push({
        from: new Date(replay.from).toISOString(),
        to: new Date(Math.max(replay.from, to)).toISOString(),
      });
    }
    return ranges;
  }

  /** The segment before a gap was often stored long after it was written. And a restore needs a commit after its time. */
  async #endOf(
    line: TimelineSpan,
    { from, to, first, last }: ReplayPath,
    signal: AbortSignal,
  ): Promise<number> {
    for (let number = last; number > last - SEARCHED_SEGMENTS; number -= 1) {
      if (number < first) return from;
      const name = this.#nameOf(segmentOn(line, BigInt(this.#wal.segmentSize), number));
      // A segment that cannot be read shortens the range, but must not hold up the backup that closes the gap.
      if (!this.#commits.has(name))
        await this.#wal.lastCommit(name, signal).then(
          (time) => this.#commits.set(name, time),
          () => signal.throwIfAborted(),
        );
      const commit = this.#commits.get(name);
      if (commit !== undefined) return commit - 1;
    }
    return to;
  }

  /** @returns undefined if no restore can follow this timeline, because the archive lacks its history */
  async #leftLine(timeline: number, signal: AbortSignal): Promise<TimelineSpan | undefined> {
    if (timeline === 1) return lineOf(1, '');
    const archive = this.#index.histories.get(timeline)?.archive;
    if (archive === undefined) return undefined;
    if (!this.#leftLines.has(timeline)) {
      const text = (await this.#tool.history(archive, historyName(timeline), signal)) ?? '';
      if (parentIn(text) !== undefined) this.#leftLines.set(timeline, lineOf(timeline, text));
    }
    return this.#leftLines.get(timeline);
  }

  /** A timeline can be older than the repository. The history files from before the oldest backup expire. */
  async #fillHistories({ backups }: Found, signal: AbortSignal): Promise<boolean> {
    const { timeline: own, forks } = this.#line;
    const ancestors = forks
      .map(({ timeline }) => timeline)
      .filter((one) => one >= (backups[0]?.timeline ?? own));
    let hasFilled = false;
    for (const timeline of [own, ...ancestors].filter((one) => one > 1 && !this.#index.histories.has(one)))
      if (await this.#wal.push(historyName(timeline), signal)) hasFilled = true;
    return hasFilled;
  }

  /** A lost primary takes the segments with it that it had not archived yet. But its successor has received them too. */
  async #fillSegments(
    { stops }: Reach,
    frontier: number,
    end: Milliseconds,
    signal: AbortSignal,
  ): Promise<boolean> {
    const { runs } = this.#index;
    const segmentSize = BigInt(this.#wal.segmentSize);
    let [hasFilled, limit] = [false, frontier];
    for (const stop of stops.toReversed()) {
      for (const segment of missingOn(this.#line, { runs, segmentSize }, stop.number, limit)) {
        if (this.#now() >= end || !(await this.#wal.push(this.#nameOf(segment), signal))) break;
        hasFilled = true;
      }
      limit = Math.min(limit, stop.number);
    }
    return hasFilled;
  }

  #mayArrive({ timeline, number }: Segment): boolean {
    if (timeline === this.#line.timeline) return false;
    if (this.#awaited?.number !== number) this.#awaited = { number, since: this.#now() };
    return this.#now() - this.#awaited.since < PREDECESSOR_TIME;
  }

  #nameOf({ timeline, number }: Segment): string {
    const size = BigInt(this.#wal.segmentSize);
    return walFileName(timeline, BigInt(number) * size, size);
  }
}

function lineOf(timeline: number, history: string): TimelineSpan {
  const promoted = endedByPromotion(history);
  const forks = parseTimelineHistory(history, timeline, historyName(timeline));
  return {
    timeline,
    forks: forks.map((fork) => ({ ...fork, isRestore: !promoted.includes(fork.timeline) })),
  };
}
