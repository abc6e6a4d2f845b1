import { describeError, hasCode, PgcmError } from '../../../domain/errors.js';
import type { DataEvidence } from '../../../domain/permits/member-data.js';
import type { Entitlement } from '../../../domain/replication/entitlement.js';
import { isOutsideRecord, unsureSince } from '../../../domain/replication/known-past.js';
import { tailOn, timelineInDoubt, type KeptCommits } from '../../../domain/replication/lost-wal.js';
import type { MemberWal } from '../../../domain/replication/own-wal.js';
import { isHarmless, type LostCommits } from '../../../domain/replication/recovery.js';
import type { Upstream } from '../../../domain/server.js';
import { OwnPast, type Following } from './own-past.js';

/** The primary has refused or missed a comparison. That says nothing against this member. */
export class NotCompared extends PgcmError {}

function blamePrimary(error: unknown): never {
  if (!hasCode(error, 'unavailable', 'timed-out')) throw error;
  throw new NotCompared(error.code, error.message, { cause: error, retryable: error.retryable });
}

/**
 * Finds the commits of this member that a primary has lost. It notes them on disk, because the evidence does not last:
 * PostgreSQL recycles WAL, and an administrator can replace the record.
 */
export class OwnCommits {
  readonly #wal: MemberWal;
  readonly #member: string;
  readonly #past: OwnPast;
  /** Only this process creates the note, so its absence needs no second look. */
  #hasNone = false;
  /** Whether the last look has found the note. */
  #isKept = false;
  /** Only `#examinePast` sets the mark after this process has started. */
  #mayBeEarlierData = true;

  constructor(wal: MemberWal, member: string) {
    this.#wal = wal;
    this.#member = member;
    this.#past = new OwnPast(wal.past);
  }

  /** See `OwnPast.needsComparison`. Data that is kept has been compared, and follows nobody. */
  isUncompared(record: Entitlement | undefined): boolean {
    return !this.#isKept && this.#past.needsComparison(record);
  }

  /** pg_rewind trusts timeline numbers, so it cannot repair kept data that may have a twin. */
  async needsCopy(record: Entitlement | undefined): Promise<boolean> {
    if ((await this.kept()) === undefined) return false;
    return this.#past.needsComparison(record) || this.isEarlierData();
  }

  /** See `OwnPast.see`. */
  see(record: Entitlement, following: Following): void {
    if (!this.#isKept) this.#past.see(record, this.#member, following);
  }

  /**
   * Whether PostgreSQL must start without a source, if no primary can be compared with.
   * @param source the member that it would follow
   */
  async mayMeetTwin(
    record: Entitlement | undefined,
    source: Upstream | undefined,
    signal: AbortSignal,
  ): Promise<boolean> {
    await this.#past.recall();
    const timeline = await this.#wal.timeline(signal).catch(() => 0);
    signal.throwIfAborted();
    await this.#past.seeStopped(record, this.#member, timeline);
    if (this.#past.needsComparison(record)) return true;
    // Without etcd, this member would not hear of an adoption, and its source may have gone over to the adopted timeline.
    if (record !== undefined || source === undefined) return false;
    return this.#wal.past.isTwinOf(source, signal).catch(() => false);
  }

  /** The note, which `pgcm rejoin` may have changed. */
  async kept(): Promise<KeptCommits | undefined> {
    // Look now, so that a new primary need not ask its disk in `forget`.
    if (!this.#hasNone) await Promise.all([this.isEarlierData(), this.#past.recall()]);
    const kept = this.#hasNone ? undefined : await this.#wal.kept.read();
    this.#hasNone = kept === undefined;
    this.#isKept = !this.#hasNone;
    return kept;
  }

  /**
   * Compares the files of the stopped PostgreSQL with the primary, if the record leaves a doubt.
   * @throws NotCompared if the primary does not answer
   */
  async examine(
    record: Entitlement,
    primary: Upstream,
    hasDiverged: boolean,
    signal: AbortSignal,
  ): Promise<DataEvidence> {
    const known = await this.kept();
    if (known !== undefined) return { kind: 'kept', commits: known };
    let timeline: number;
    try {
      timeline = await this.#wal.timeline(signal);
    } catch (error) {
      if (hasCode(error, 'aborted', 'timed-out')) throw error;
      const past = this.#past.of(record);
      const isOutside = this.#past.needsComparison(record) || isOutsideRecord(past, record);
      const reached = isOutside || (await this.isEarlierData()) ? undefined : (past?.timeline ?? 1);
      return { kind: 'unreadable', why: describeError(error), reached };
    }
    const foreign = await this.#examinePast(record, primary, timeline, signal);
    if (foreign !== undefined) return this.#keep(foreign);
    const isUnknown = await this.isEarlierData();
    const tail = tailOn(record, timeline);
    const isTailChecked = tail !== undefined && !(await this.#wal.hasRecordIn(tail, signal));
    const doubted = isUnknown ? timeline : timelineInDoubt(record, timeline, hasDiverged, isTailChecked);
    const missing =
      doubted === undefined
        ? undefined
        : await this.#wal
            .commitsMissingOn(primary, doubted, signal, isUnknown && !hasDiverged)
            .catch(blamePrimary);
    if (missing === undefined || isHarmless(missing)) {
      await this.#unmark();
      return { kind: 'read', timeline, hasDiverged, missing, ...(isTailChecked && { isTailChecked }) };
    }
    return this.#keep(missing);
  }

  /** @returns what the data has on timelines that are not the cluster's, if it must not follow the primary as it is */
  async #examinePast(
    record: Entitlement,
    primary: Upstream,
    timeline: number,
    signal: AbortSignal,
  ): Promise<LostCommits | undefined> {
    await this.#past.seeStopped(record, this.#member, timeline);
    const known = this.#past.of(record);
    const [since, mustCount] = [unsureSince(known, record), isOutsideRecord(known, record)];
    const { twin, missing } =
      timeline < since && !mustCount
        ? {}
        : await this.#wal.past.compare(primary, since, mustCount, signal).catch(blamePrimary);
    if (twin !== undefined) {
      this.#mayBeEarlierData = true;
      await this.#wal.past.isolate(twin);
    }
    if (missing !== undefined && (twin !== undefined || !isHarmless(missing))) return missing;
    if (this.#past.needsComparison(record)) this.#past.settle(record, known?.timeline ?? timeline);
    return undefined;
  }

  /** Call this before unreadable data is replaced. If it may have a twin, its WAL must not reach the archive. */
  async isolateUncompared(record: Entitlement): Promise<void> {
    if (!this.#past.needsComparison(record)) return;
    this.#mayBeEarlierData = true;
    await this.#wal.past.isolate(unsureSince(this.#past.of(record), record));
  }

  /** Harmless data with a twin gets a note too, so that it follows nobody until a copy has replaced it. */
  async #keep(missing: LostCommits): Promise<DataEvidence> {
    const commits = { ...missing, isGivenUp: isHarmless(missing) };
    this.#hasNone = false;
    await this.#wal.kept.write(commits);
    this.#isKept = true;
    return { kind: 'kept', commits };
  }

  /**
   * Call this when the data has been replaced, or has become that of the cluster.
   * @param source the record whose primary the new data is from
   */
  async forget(source?: Entitlement): Promise<void> {
    const kept = await this.kept();
    if (source !== undefined) this.#past.settle(source, source.timeline);
    if (kept !== undefined) await this.#wal.kept.write(undefined);
    this.#isKept = false;
    await this.#unmark();
  }

  /** Whether PostgreSQL could follow the primary past commits that nobody has counted: from an archive, or on other data. */
  async couldStartSkipCommits(record: Entitlement | undefined, signal: AbortSignal): Promise<boolean> {
    return this.isUncompared(record) || (await this.isEarlierData()) || this.#wal.hasRestoreCommand(signal);
  }

  /** Its timelines may have the numbers of the cluster's, and PostgreSQL could then stream onto other data without an error. */
  async isEarlierData(): Promise<boolean> {
    this.#mayBeEarlierData &&= await this.#wal.earlierData.isMarked();
    return this.#mayBeEarlierData;
  }

  async #unmark(): Promise<void> {
    if (await this.isEarlierData()) await this.#wal.earlierData.unmark();
  }
}
