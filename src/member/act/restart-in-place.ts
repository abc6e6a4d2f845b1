import { PgcmError } from '../../domain/errors.js';
import {
  requireRecord,
  withEntitled,
  type Entitlement,
  type EntitlementReading,
  type EntitlementStore,
} from '../../domain/replication/entitlement.js';
import { standbysOf } from '../../domain/replication/entitlement-plan.js';
import type { TimelineSwitch } from '../../domain/replication/wal-position.js';
import type { StoppedPrimary } from '../../domain/server.js';
import type { Milliseconds } from '../../domain/time.js';
import { withTimeout } from '../../util/time/deadline.js';
import { until } from '../../util/time/until.js';
import type { SharedState } from '../shared.js';
import { attempt } from './leave-record.js';

export interface RestartInPlaceOptions {
  readonly member: string;
  readonly shared: Pick<SharedState, 'trusted' | 'upstream'>;
  readonly postgres: StoppedPrimary;
  readonly store: Pick<EntitlementStore, 'read' | 'write'>;
  readonly onWritten: (reading: EntitlementReading) => void;
}

/** Clients wait for this answer. A standby that misses it is entitled again once it streams. */
const ANSWER_LIMIT: Milliseconds = 2_000;

/** Covers an election in etcd. */
const WRITE = { every: 200, limit: 10_000 } satisfies Record<string, Milliseconds>;

/**
 * Starts a primary again on its timeline, after an ordered restart. The usual way through a standby and a promotion
 * would empty the unlogged tables. test/model/in-place.ts checks these steps.
 */
export class RestartInPlace {
  readonly #options: RestartInPlaceOptions;
  /**
   * The shutdown checkpoint. It is kept only in memory: after a crash, the disk may have been rolled back, and would then
   * give the timeline a second history.
   */
  #shutdown: TimelineSwitch | undefined;

  constructor(options: RestartInPlaceOptions) {
    this.#options = options;
  }

  /** Call this after the primary has been stopped. */
  async noteShutdown(signal: AbortSignal): Promise<void> {
    this.#shutdown = await this.#options.postgres.cleanShutdown(signal);
  }

  /** Call this when PostgreSQL runs, or is about to be started in another way. */
  forget(): void {
    this.#shutdown = undefined;
  }

  get isPossible(): boolean {
    return this.#isStillPrimary(this.#options.shared.trusted);
  }

  /** Starts nothing if that has become impossible. PostgreSQL then starts as a standby. */
  async resume(signal: AbortSignal): Promise<void> {
    const { postgres } = this.#options;
    const found = await postgres.cleanShutdown(signal);
    if (found === undefined || found.position !== this.#shutdown?.position) {
      this.forget();
      return;
    }
    const polling = { what: 'writing the record', ...WRITE };
    if (!(await until(() => this.#fence(found.position, signal), polling, signal))) {
      const text = `PostgreSQL of ${this.#options.member} was not started again, because etcd accepts no write`;
      throw new PgcmError('unavailable', `${text}. See: pgcm status`);
    }
    if (this.isPossible) await postgres.start(signal);
  }

  /**
   * A start makes commits visible that have waited for a standby in vain. So the standbys that lack WAL leave the record
   * first. The write also fails any earlier one that is still on its way.
   * @returns false if it has to be repeated
   */
  async #fence(checkpoint: bigint, signal: AbortSignal): Promise<boolean> {
    const { member, store, onWritten } = this.#options;
    const reading = await attempt(() => store.read(signal));
    if (reading === undefined) return false;
    const { record, revision } = requireRecord(reading);
    if (!this.#isStillPrimary(record)) {
      this.forget();
      return true;
    }
    // A donor offers no WAL beyond a shutdown checkpoint. So a member that falls back behind it must not be promoted.
    const entitled = new Map(record.entitled.keys().map((name) => [name, checkpoint]));
    await Promise.all(
      standbysOf(record, member).map(async (name) => {
        if (!(await this.#hasWal(name, checkpoint, signal))) entitled.delete(name);
      }),
    );
    const next = withEntitled(record, entitled);
    const outcome = await attempt(() => store.write(next, revision, signal));
    if (outcome?.kind !== 'made') return false;
    onWritten({ kind: 'record', record: next, revision: outcome.revision });
    return true;
  }

  async #hasWal(standby: string, position: bigint, signal: AbortSignal): Promise<boolean> {
    const { shared, postgres } = this.#options;
    const upstream = shared.upstream(standby);
    const asking = upstream && postgres.receivedBy(upstream, withTimeout(signal, ANSWER_LIMIT));
    const received = await asking?.catch(() => signal.throwIfAborted());
    return received !== undefined && received >= position;
  }

  #isStillPrimary(record: Entitlement | undefined): boolean {
    return (
      record?.primary === this.#options.member &&
      record.timeline === this.#shutdown?.timeline &&
      record.claim === undefined
    );
  }
}
