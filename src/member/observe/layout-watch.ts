import { describeError } from '../../domain/errors.js';
import type { LayoutLimit } from '../../domain/checks/layout.js';
import type { Milliseconds } from '../../domain/time.js';
import { runWithDeadline } from '../../util/time/deadline.js';
import type { HostSize } from '../../domain/operations/sizing.js';
import type { MemberReport } from '../../domain/cluster/coordination.js';
import { superviseRounds } from '../../util/tasks/rounds.js';
import type { Chore } from '../../util/tasks/chores.js';

export interface Disks {
  /** What the member's disks and host rule out. */
  limits(signal: AbortSignal): Promise<readonly LayoutLimit[]>;
  size?(): Promise<HostSize>;
  /** Finishes a replacement of the data that a crash has interrupted. */
  finish(): Promise<void>;
}

export type HostLimits = Pick<MemberReport, 'limits' | 'size'>;

const LIMIT: Milliseconds = 10_000;

/** Reports the limits long before a command needs to know them. */
export class LayoutWatch implements Chore {
  readonly name = 'looking at the disks';
  readonly every = superviseRounds.layout;
  readonly #disks: Disks;
  readonly #onLimits: (found: HostLimits) => void;

  constructor(disks: Disks, onLimits: (found: HostLimits) => void) {
    this.#disks = disks;
    this.#onLimits = onLimits;
  }

  begin(signal: AbortSignal): Promise<void> {
    return this.look(signal);
  }

  async look(signal: AbortSignal): Promise<void> {
    try {
      this.#onLimits(
        await runWithDeadline(this.name, LIMIT, signal, async (on) => ({
          limits: await this.#disks.limits(on),
          size: await this.#disks.size?.(),
        })),
      );
    } catch (error) {
      if (!signal.aborted)
        this.#onLimits({
          limits: [{ prevents: [], text: `pgcm could not look at the disks: ${describeError(error)}` }],
        });
    }
  }
}
