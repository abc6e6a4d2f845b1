import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Server } from '../../domain/server.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import { BackgroundJob } from '../../util/tasks/background-job.js';
import type { SharedState } from '../shared.js';
import { superviseRounds } from '../../util/tasks/rounds.js';

export interface SlotKeeperOptions {
  readonly member: string;
  readonly shared: SharedState;
  readonly server: Pick<Server, 'keepSlots'>;
  readonly log: Log;
}

/**
 * Maintains a replication slot for each of the other members, so that the local PostgreSQL retains the WAL that they
 * still need. To update its slots, a standby has to query the primary, and that can take a while. The update runs in
 * the background so that it does not block the control loop, which has to detect a lost primary.
 */
export class SlotKeeper {
  readonly #options: SlotKeeperOptions;
  readonly #problems = new LogOnce();
  readonly #job = new BackgroundJob();
  #dueAt: Milliseconds = 0;
  #members = '';

  constructor(options: SlotKeeperOptions) {
    this.#options = options;
  }

  /** Starts an update of the slots if one is due, or if the list of members has changed. */
  keep(): void {
    const { shared, member, server, log } = this.#options;
    const record = shared.trusted;
    const others = (shared.coordination?.members ?? [])
      .map(({ name }) => name)
      .filter((name) => name !== member);
    // A new member cannot replicate without a slot, and an upgrade drops all slots. So both trigger an update at once.
    const key = [record?.system, ...others].join();
    const isDue = monotonic() >= this.#dueAt || key !== this.#members;
    if (record === undefined || !isDue || this.#job.isRunning) return;
    this.#dueAt = monotonic() + superviseRounds.slots;
    this.#members = key;
    const primary = record.primary === member ? undefined : shared.upstream(record.primary);
    this.#job.start((signal) =>
      this.#problems.attempt(
        'slots',
        () => server.keepSlots(others, primary, signal),
        (error) => log.warn(events.nativeError, { error }, 'the replication slots could not be updated'),
        // During a switchover, it is normal that the primary refuses connections.
        () => signal.aborted || (shared.coordination?.moves ?? []).length > 0,
      ),
    );
  }

  /**
   * Cancels a running update. Call this before any other operation on PostgreSQL, because operations must not overlap.
   */
  async end(): Promise<void> {
    await this.#job.end();
  }
}
