import { PgcmError } from '../../domain/errors.js';
import {
  requireRecord,
  withEntitled,
  type EntitlementReading,
  type EntitlementStore,
} from '../../domain/replication/entitlement.js';
import { standbysOf } from '../../domain/replication/entitlement-plan.js';
import type { TimelineSwitch } from '../../domain/replication/wal-position.js';
import type { StoppedPrimary } from '../../domain/server.js';
import type { Milliseconds } from '../../domain/time.js';
import { withTimeout } from '../../util/time/deadline.js';
import { until } from '../../util/time/until.js';
import type { View } from '../decide/decide.js';
import type { SharedState } from '../shared.js';
import { attempt } from './leave-record.js';

export interface RestartInPlaceOptions {
  readonly member: string;
  readonly shared: Pick<SharedState, 'record' | 'trusted' | 'isClaimed' | 'see' | 'upstream'>;
  readonly postgres: StoppedPrimary;
  readonly store: Pick<EntitlementStore, 'read' | 'write'>;
  readonly onWritten: (reading: EntitlementReading) => void;
}

/** Clients wait for this answer. A standby that misses it is entitled again once it streams. */
const ANSWER_LIMIT: Milliseconds = 2_000;

/** Covers an election in etcd. */
const WRITE = { every: 200, limit: 10_000 } satisfies Record<string, Milliseconds>;

const IN_RESTART: readonly View['local'][] = ['stopping', 'remains', 'stopped', 'starting'];

/**
 * Starts a primary again on its timeline, after an ordered restart. The usual way through a standby and a promotion
 * would empty the unlogged tables. test/model/in-place.ts checks these steps.
 */
export class RestartInPlace {
  readonly #options: RestartInPlaceOptions;
  /** See `StoppedPrimary.note`. With a full disk, only this process knows it. */
  #before: TimelineSwitch | undefined;
  #isRecalled = false;
  #hasFailed = false;

  constructor(options: RestartInPlaceOptions) {
    this.#options = options;
  }

  /** Call this before the primary is stopped, because pgcm may not outlive the shutdown. */
  async expectShutdown(signal: AbortSignal): Promise<void> {
    await this.#note(await this.#options.postgres.lastCheckpoint(signal));
  }

  /** Call this at each look. @returns whether a stopped PostgreSQL must not start as a standby */
  async mayResume(local: View['local']): Promise<boolean> {
    if (!this.#isRecalled) this.#before = await this.#options.postgres.note.read();
    this.#isRecalled = true;
    if (!IN_RESTART.includes(local)) await this.#forget();
    return this.#before !== undefined && (this.#options.shared.record === undefined || this.#isStillPrimary);
  }

  /** Starts nothing if that has become impossible, or while a standby has a valid claim. */
  async resume(signal: AbortSignal): Promise<void> {
    const { postgres } = this.#options;
    const [found, before] = [await postgres.cleanShutdown(signal), this.#before];
    if (found === undefined || found.timeline !== before?.timeline || found.position <= before.position)
      return this.#forget();
    const polling = { what: 'writing the record', ...WRITE };
    if (!(await until(() => this.#fence(found, signal), polling, signal))) {
      const text = `PostgreSQL of ${this.#options.member} was not started again, because etcd accepts no write`;
      throw new PgcmError('unavailable', `${text}. See: pgcm status`);
    }
    if (!this.#isStillPrimary || this.#options.shared.trusted?.claim !== undefined) return;
    this.#hasFailed = true;
    await postgres.start(signal);
    await this.#forget();
  }

  async #forget(): Promise<void> {
    if (this.#before !== undefined) await this.#note(undefined);
  }

  async #note(before: TimelineSwitch | undefined): Promise<void> {
    [this.#before, this.#hasFailed] = [before, false];
    await this.#options.postgres.note.write(before).catch(() => undefined);
  }

  /**
   * A start makes commits visible that have waited for a standby in vain. So the standbys that lack WAL leave the record
   * first. The write also fails any earlier one that is still on its way, and the promotion of an expired claim.
   * @returns false if it has to be repeated
   */
  async #fence(shutdown: TimelineSwitch, signal: AbortSignal): Promise<boolean> {
    const { member, shared, store, onWritten } = this.#options;
    const reading = await attempt(() => store.read(signal));
    if (reading === undefined) return false;
    shared.see(reading);
    if (!this.#isStillPrimary || shared.isClaimed) return true;
    const { record, revision } = requireRecord(reading);
    // A donor offers no WAL beyond a shutdown checkpoint. So a member that falls back behind it must not be promoted.
    const entitled = new Map(record.entitled.keys().map((name) => [name, shutdown.position]));
    await Promise.all(
      standbysOf(record, member).map(async (name) => {
        if (!(await this.#hasWal(name, shutdown, signal))) entitled.delete(name);
      }),
    );
    const next = withEntitled(record, entitled);
    const outcome = await attempt(() => store.write(next, revision, signal));
    if (outcome?.kind !== 'made') return false;
    onWritten({ kind: 'record', record: next, revision: outcome.revision });
    return true;
  }

  async #hasWal(
    standby: string,
    { timeline, position }: TimelineSwitch,
    signal: AbortSignal,
  ): Promise<boolean> {
    const { shared, postgres } = this.#options;
    const upstream = shared.upstream(standby);
    const asking = upstream && postgres.receivedBy(upstream, timeline, withTimeout(signal, ANSWER_LIMIT));
    const received = await asking?.catch(() => signal.throwIfAborted());
    return received !== undefined && received >= position;
  }

  /** A primary that does not start yields to any claim. Its write could remove the only standby that can take over. */
  get #isStillPrimary(): boolean {
    const { member, shared } = this.#options;
    const { primary, timeline, claim } = shared.trusted ?? {};
    return primary === member && timeline === this.#before?.timeline && !(this.#hasFailed && claim);
  }
}
