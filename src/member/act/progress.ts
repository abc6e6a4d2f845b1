import { formatPosition } from '../../domain/replication/wal-position.js';
import type { ServerWork } from '../../domain/server.js';
import { formatWholeSeconds } from '../../domain/spans.js';
import type { Milliseconds } from '../../domain/time.js';
import type { Mark } from '../../util/time/advancing.js';
import { monotonic } from '../../util/time/clock.js';
import type { LocalView } from '../observe/local-view.js';
import type { RepairStep } from '../../domain/cluster/coordination.js';
import { progressLine, Steps, type OnProgress } from '../../util/tasks/progress.js';
import type { ReplayPlace } from '../../adapters/postgres/wal/replay-span.js';

/** Each new text costs a write to etcd, and wakes all members. */
const INTERVAL: Milliseconds = 5_000;

/** A text is withdrawn when the work has not advanced for this long. */
const SHOWN_FOR: Milliseconds = 30_000;

interface Worker {
  work(): Promise<ServerWork & { readonly replay?: ReplayPlace }>;
}

/** Words `MemberReport.progress`, a text that changes only when this member's work has advanced, and `step`. */
export class ProgressText {
  readonly #server: Worker;
  #began = monotonic();
  #readAt: Milliseconds = -Infinity;
  #mark: Mark;
  #shown: { readonly text: string; readonly at: Milliseconds } | undefined;
  /** The last look at a replay, and where the first one found it. */
  #replay: (ReplayPlace & { readonly from: bigint }) | undefined;
  readonly #steps: Steps;
  #step: { readonly text: string; readonly still: Milliseconds } | undefined;
  readonly onProgress: OnProgress;

  /** @param onStep is called when `step` has a new text */
  constructor(server: Worker, onStep: () => void = () => undefined) {
    this.#server = server;
    this.#steps = new Steps((progress, still) => {
      this.#step = { text: progressLine(progress), still };
      onStep();
    });
    this.onProgress = this.#steps.onProgress;
  }

  /** @param isRetry a step that begins again and again must not pass for one that advances */
  step(isRetry: boolean): RepairStep | undefined {
    if (this.#step === undefined) return undefined;
    const { text, still } = this.#step;
    return { text, advances: this.text !== undefined || (!isRetry && still < SHOWN_FOR) };
  }

  endSteps(): void {
    this.#steps.end();
    this.#step = undefined;
  }

  get text(): string | undefined {
    return this.#shown && monotonic() - this.#shown.at < SHOWN_FOR ? this.#shown.text : undefined;
  }

  reset(): void {
    [this.#began, this.#mark, this.#shown] = [monotonic(), undefined, undefined];
    this.#replay = undefined;
    this.endSteps();
  }

  /** Call this between the actions of the control loop. PostgreSQL replays WAL by itself. */
  async seeReplay({ state, recovery, streams, replayed }: LocalView): Promise<void> {
    if (recovery === 'replays') await this.seeWork();
    else if (state !== 'standby' || streams || replayed === undefined) this.reset();
    else if (this.#isDue() && this.#note(replayed, `WAL is replayed up to ${formatPosition(replayed)}`))
      await this.#look();
    // A short replay is not worth a report.
    if (this.text === undefined) this.endSteps();
    else {
      const { at, from = 0n, end = 0n } = this.#replay ?? {};
      this.onProgress(
        'replaying the WAL',
        at === undefined ? undefined : { done: Number(at - from), total: Number(end - from) },
      );
    }
  }

  /** @returns whether the work has advanced */
  async seeWork(): Promise<boolean> {
    if (!this.#isDue()) return false;
    const work = await this.#look();
    if (work === undefined) return false;
    const where = work.walFile === undefined ? '' : `, at the WAL file ${work.walFile}`;
    return this.#note(
      work.mark,
      `still advancing after ${formatWholeSeconds(monotonic() - this.#began)}${where}`,
    );
  }

  async #look(): Promise<ServerWork | undefined> {
    // A disk that hangs must not collect a question in each interval.
    this.#readAt = Infinity;
    const work = await this.#server.work().catch(() => undefined);
    this.#readAt = monotonic();
    const { replay } = work ?? {};
    if (replay !== undefined) {
      const from = this.#replay?.from ?? replay.at;
      this.#replay = { ...replay, from: from < replay.at ? from : replay.at };
    }
    return work;
  }

  #isDue(): boolean {
    if (monotonic() - this.#readAt < INTERVAL) return false;
    this.#readAt = monotonic();
    return true;
  }

  #note(mark: Mark, text: string): boolean {
    const hasAdvanced = this.#mark !== undefined && mark !== this.#mark;
    this.#mark = mark;
    if (hasAdvanced) this.#shown = { text, at: monotonic() };
    return hasAdvanced;
  }
}
