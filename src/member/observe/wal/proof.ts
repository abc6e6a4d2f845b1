import type { MemberWal } from '../../../domain/replication/own-wal.js';
import type { Milliseconds } from '../../../domain/time.js';
import { BackgroundJob } from '../../../util/tasks/background-job.js';
import { monotonic } from '../../../util/time/clock.js';
import type { SharedState } from '../../shared.js';

export interface WalProofOptions {
  readonly member: string;
  readonly shared: Pick<SharedState, 'trusted' | 'hearsEtcd' | 'upstream'>;
  readonly wal: Pick<MemberWal, 'flushedOn' | 'provenRun'>;
  readonly onChange: () => void;
}

export interface RunSighting {
  /** See `Server.run`. */
  readonly run: string | undefined;
  /** How far the WAL reaches, if PostgreSQL has answered. */
  readonly position: bigint | undefined;
  readonly isConfirmed: boolean;
  readonly streams: boolean;
}

const ASK_AGAIN: Milliseconds = 1_000;

/**
 * Knows whether the running PostgreSQL still has all WAL that this member has ever confirmed. After a start, that is
 * in doubt until one of these holds:
 * - The member is not entitled. The primary tests this very PostgreSQL before it entitles the member again.
 * - It has caught up with the primary, or is the primary.
 * - This process has stopped it on purpose, and it has come back with all that it had.
 */
export class WalProof {
  readonly #options: WalProofOptions;
  readonly #asking = new BackgroundJob();
  #askAt: Milliseconds = 0;
  #run: string | undefined;
  #isProven = false;
  /** A position that covers all that this member has confirmed. */
  #needed: bigint | undefined;
  #expectsStop = false;

  constructor(options: WalProofOptions) {
    this.#options = options;
  }

  get isProven(): boolean {
    return this.#isProven;
  }

  /** Call this before work that may stop PostgreSQL. It holds until the next look. */
  expectStop(): void {
    this.#expectsStop = true;
  }

  /** Call this at each look. */
  async see({ run, position, isConfirmed, streams }: RunSighting): Promise<void> {
    const { member, shared, wal } = this.#options;
    if (run !== this.#run) {
      if (this.#run !== undefined && !this.#expectsStop) this.#needed = undefined;
      this.#run = run;
      this.#isProven = run !== undefined && run === (await wal.provenRun.read().catch(() => undefined));
    }
    this.#expectsStop = false;
    if (run === undefined) return;
    const isOutside = shared.hearsEtcd && shared.trusted?.entitled.has(member) === false;
    const hasNeeded = position !== undefined && this.#needed !== undefined && position >= this.#needed;
    if (!this.#isProven && (isOutside || isConfirmed || hasNeeded)) {
      this.#isProven = true;
      // Without the file, only a new pgcm process has to find the proof again.
      wal.provenRun.write(run).catch(() => undefined);
    }
    if (this.#isProven) this.#needed = position;
    else if (streams && this.#needed === undefined) this.#askPrimary(run);
  }

  #askPrimary(run: string): void {
    const { shared, wal, onChange } = this.#options;
    const record = shared.trusted;
    const primary = record && shared.upstream(record.primary);
    if (record === undefined || primary === undefined || monotonic() < this.#askAt) return;
    this.#asking.start(
      (signal) => wal.flushedOn(primary, record.timeline, signal).catch(() => undefined),
      (flushed) => {
        this.#askAt = monotonic() + ASK_AGAIN;
        if (flushed === undefined || run !== this.#run) return;
        this.#needed ??= flushed;
        onChange();
      },
    );
  }
}
