import { describeError, hasCode, PgcmError } from '../../../domain/errors.js';
import type { DataEvidence } from '../../../domain/permits/member-data.js';
import type { Entitlement } from '../../../domain/replication/entitlement.js';
import { tailOn, timelineInDoubt, type KeptCommits } from '../../../domain/replication/lost-wal.js';
import type { MemberWal } from '../../../domain/replication/own-wal.js';
import { isHarmless } from '../../../domain/replication/recovery.js';
import type { Upstream } from '../../../domain/server.js';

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
  /** Only this process creates the note, so its absence needs no second look. */
  #hasNone = false;
  /** The mark is set before this process first starts. */
  #mayBeEarlierData = true;

  constructor(wal: MemberWal) {
    this.#wal = wal;
  }

  /** The note, which `pgcm rejoin` may have changed. */
  async kept(): Promise<KeptCommits | undefined> {
    // Look now, so that a new primary need not ask its disk in `forget`.
    if (!this.#hasNone) await this.isEarlierData();
    const kept = this.#hasNone ? undefined : await this.#wal.kept.read();
    this.#hasNone = kept === undefined;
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
      return { kind: 'unreadable', why: describeError(error) };
    }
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
    const commits = { ...missing, isGivenUp: false };
    this.#hasNone = false;
    await this.#wal.kept.write(commits);
    return { kind: 'kept', commits };
  }

  /** Call this when the data has been replaced, or has become that of the cluster. */
  async forget(): Promise<void> {
    if ((await this.kept()) !== undefined) await this.#wal.kept.write(undefined);
    await this.#unmark();
  }

  /** Whether PostgreSQL could follow the primary past commits that nobody has counted: from an archive, or on earlier data. */
  async couldStartSkipCommits(signal: AbortSignal): Promise<boolean> {
    return (await this.isEarlierData()) || this.#wal.hasRestoreCommand(signal);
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
