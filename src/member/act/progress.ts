import { formatPosition } from '../../domain/replication/wal-position.js';
import type { Server } from '../../domain/server.js';
import { formatWholeSeconds } from '../../domain/spans.js';
import type { Milliseconds } from '../../domain/time.js';
import type { Mark } from '../../util/time/advancing.js';
import { monotonic } from '../../util/time/clock.js';
import type { LocalView } from '../observe/local-view.js';

/** Each new text costs a write to etcd, and wakes all members. */
const INTERVAL: Milliseconds = 5_000;

/** A text is withdrawn when the work has not advanced for this long. */
const SHOWN_FOR: Milliseconds = 30_000;

/** Words `MemberReport.progress`: a text that changes only when this member's work has advanced. */
export class ProgressText {
  readonly #server: Pick<Server, 'work'>;
  #began = monotonic();
  #readAt: Milliseconds = -Infinity;
  #mark: Mark;
  #shown: { readonly text: string; readonly at: Milliseconds } | undefined;

  constructor(server: Pick<Server, 'work'>) {
    this.#server = server;
  }

  get text(): string | undefined {
    return this.#shown && monotonic() - this.#shown.at < SHOWN_FOR ? this.#shown.text : undefined;
  }

  reset(): void {
    [this.#began, this.#mark, this.#shown] = [monotonic(), undefined, undefined];
  }

  /** Call this between the actions of the control loop. PostgreSQL replays WAL by itself. */
  async seeReplay({ state, recovery, streams, replayed }: LocalView): Promise<void> {
    if (recovery === 'replays') await this.seeWork();
    else if (state !== 'standby' || streams || replayed === undefined) this.reset();
    else if (this.#isDue()) this.#note(replayed, `WAL is replayed up to ${formatPosition(replayed)}`);
  }

  /** @returns whether the work has advanced */
  async seeWork(): Promise<boolean> {
    if (!this.#isDue()) return false;
    // A disk that hangs must not collect a question in each interval.
    this.#readAt = Infinity;
    const work = await this.#server.work().catch(() => undefined);
    this.#readAt = monotonic();
    if (work === undefined) return false;
    const where = work.walFile === undefined ? '' : `, at the WAL file ${work.walFile}`;
    return this.#note(
      work.mark,
      `still advancing after ${formatWholeSeconds(monotonic() - this.#began)}${where}`,
    );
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
