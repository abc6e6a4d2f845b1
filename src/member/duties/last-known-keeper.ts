import { isDeepStrictEqual } from 'node:util';
import { describeError, hasCode } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { LastKnown, LastKnownStore } from '../../domain/replication/last-known.js';
import type { Log } from '../../domain/log.js';
import { memberIn } from '../../domain/operations/spec.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import type { Service } from '../../util/tasks/service-group.js';
import { WakeUp } from '../../util/tasks/wake-up.js';
import type { SharedState } from '../shared.js';

/**
 * A change of the record is stored once the record has stood still for this long. So the fsync does not compete with a
 * promotion, during which clients wait.
 */
const SETTLE_TIME: Milliseconds = 1_000;

export interface LastKnownKeeperOptions {
  readonly shared: Pick<SharedState, 'trusted' | 'seen' | 'coordination' | 'upstream' | 'isClaimed'>;
  readonly member?: string;
  readonly store: LastKnownStore;
  readonly log: Log;
}

/** Keeps a copy of the cluster's state on the local disk. See `LastKnown`. */
export class LastKnownKeeper implements Service {
  readonly name = 'storing the state of the cluster';
  readonly #options: LastKnownKeeperOptions;
  readonly #wake = new WakeUp();
  readonly #problems = new LogOnce();
  #stored: LastKnown | undefined;

  constructor(options: LastKnownKeeperOptions) {
    this.#options = options;
  }

  /**
   * Reads the stored state. A member can run without it, so an unusable file is only logged.
   * @throws PgcmError `timed-out`, so that the caller tries again: a slow disk must not end maintenance mode
   */
  async recall(signal: AbortSignal): Promise<LastKnown | undefined> {
    try {
      this.#stored = await this.#options.store.read(signal);
    } catch (error) {
      if (hasCode(error, 'timed-out')) throw error;
      this.#warn(error, signal);
    }
    return this.#stored;
  }

  /** Call this when something has changed in etcd. */
  wake(): void {
    this.#wake.now();
  }

  async run(signal: AbortSignal): Promise<void> {
    let before: LastKnown | undefined;
    let changedAt: Milliseconds = 0;
    while (!signal.aborted) {
      const known = this.#current();
      if (!isDeepStrictEqual(known, before)) [before, changedAt] = [known, monotonic()];
      const isPending = known !== undefined && !isDeepStrictEqual(known, this.#stored);
      const hasSettled = monotonic() - changedAt >= SETTLE_TIME && !this.#options.shared.isClaimed;
      // An administrator may stop etcd and pgcm right after `pgcm maintenance on`.
      if (isPending && (hasSettled || known.maintenance !== this.#stored?.maintenance)) {
        await this.#write(known, signal);
      }
      await this.#wake.wait(isPending ? SETTLE_TIME : undefined, signal);
    }
  }

  #current(): LastKnown | undefined {
    const { shared } = this.#options;
    const { trusted: record, seen, coordination } = shared;
    if (coordination === undefined || seen === undefined) return undefined;
    const maintenance =
      coordination.maintenance || memberIn(coordination.spec, this.#options.member ?? '').maintenance;
    if (record === undefined) {
      // Maintenance mode also applies while the record is lost or outdated.
      const nothing = { system: seen.system, counter: 0, highest: 0, primary: undefined, entitled: [] };
      return { ...(this.#stored ?? nothing), maintenance };
    }
    const { system, counter, highest, claim } = record;
    const primary = claim === undefined ? shared.upstream(record.primary) : undefined;
    return { system, counter, highest, primary, entitled: [...record.entitled.keys()], maintenance };
  }

  async #write(known: LastKnown, signal: AbortSignal): Promise<void> {
    try {
      await this.#options.store.write(known, signal);
      this.#stored = known;
      this.#problems.settle('file');
    } catch (error) {
      this.#warn(error, signal);
    }
  }

  #warn(thrown: unknown, signal: AbortSignal): void {
    const error = describeError(thrown);
    if (signal.aborted || !this.#problems.isNew('file', error)) return;
    const text = 'if pgcm starts while etcd is down, it may not know the primary or the maintenance mode';
    this.#options.log.warn(events.nativeError, { error }, text);
  }
}
