import type { MemberReport } from '../../../domain/cluster/coordination.js';
import type { Milliseconds } from '../../../domain/time.js';

/** The question and the answer are two writes to etcd. Each needs two flushes, and may wait for as many of others. */
const FLUSHES_PER_ANSWER = 8;

const LONGEST_ANSWER: Milliseconds = 5_000;

/** How long a check through etcd takes on the members' disks. etcd is as fast as its majority. 0 on quick disks. */
export function answerTime(reports: readonly Pick<MemberReport, 'disks'>[]): Milliseconds {
  const flushes = reports
    .map(({ disks }) => disks?.find(({ holds }) => holds.includes('etcd'))?.usual ?? 0)
    .sort((one, other) => one - other);
  return Math.min(LONGEST_ANSWER, FLUSHES_PER_ANSWER * (flushes[Math.floor(flushes.length / 2)] ?? 0));
}

export interface SecondOpinionOptions {
  /** The name of this member. */
  readonly member: string;
  /** The status reports that the members have written to etcd. */
  readonly reports: () => readonly MemberReport[];
  /** The name of the current primary, according to etcd. */
  readonly primary: () => string | undefined;
  /** Whether the primary's host has stopped answering this member. */
  readonly isQuiet: () => boolean;
}

/**
 * If this member cannot reach the primary directly, perhaps only the network between the two hosts has failed. So this
 * class checks through etcd whether the primary is alive. Each member has a status report in etcd. This member starts a
 * liveness check by writing a new sequence number into its report. The primary answers by echoing that number in its
 * own report. A report disappears some seconds after its writer has died. So once the primary has answered, it counts
 * as alive as long as its report is in etcd.
 */
export class SecondOpinion {
  readonly #options: SecondOpinionOptions;
  #question = 0;
  #isChecking = false;

  constructor(options: SecondOpinionOptions) {
    this.#options = options;
  }

  /**
   * The sequence number of this member's latest liveness check, or 0 if there was none. The number stays in this
   * member's report after the check, because resetting it would cost another write to etcd.
   */
  get question(): number {
    const { isQuiet, reports } = this.#options;
    const wasChecking = this.#isChecking;
    this.#isChecking = isQuiet();
    if (this.#isChecking && !wasChecking) {
      this.#question = 1 + Math.max(0, ...reports().map(({ asks, answers }) => Math.max(asks, answers)));
    }
    return this.#question;
  }

  /** True if the primary is not reachable directly, but has answered through etcd and still has a report there. */
  get isAnswered(): boolean {
    const { question } = this;
    const name = this.#options.primary();
    const reports = this.#options.reports();
    return this.#isChecking && reports.some((report) => report.name === name && report.answers >= question);
  }

  /** True if the primary is not reachable directly, and has not answered through etcd either. */
  get isUnanswered(): boolean {
    return !this.isAnswered && this.#isChecking;
  }

  /**
   * The highest sequence number among the liveness checks of the other members. If this member is the primary, it
   * replies by copying this number into its own report.
   */
  get answer(): number {
    const { member, reports } = this.#options;
    return Math.max(0, ...reports().map(({ name, asks }) => (name === member ? 0 : asks)));
  }
}
