import type { MemberReport } from '../../domain/coordination.js';

export interface SecondOpinionOptions {
  /** The name of this member. */
  readonly member: string;
  /** The reports of all members in etcd. */
  readonly reports: () => readonly MemberReport[];
  /** The name of the current primary, according to etcd. */
  readonly primary: () => string | undefined;
  /** The host of the primary has not answered for a moment. */
  readonly isQuiet: () => boolean;
}

/**
 * If this member cannot reach the host of the primary, perhaps only the network between these two hosts has failed. So
 * this member asks through etcd whether the primary is alive. Each member has a status report in etcd. To ask, this
 * member writes a new number into its own report. To answer, the primary copies this number into its own report. After
 * that, the primary counts as alive as long as its report is in etcd.
 */
export class SecondOpinion {
  readonly #options: SecondOpinionOptions;
  #question = 0;
  #isOpen = false;

  constructor(options: SecondOpinionOptions) {
    this.#options = options;
  }

  /**
   * The number of this member's latest liveness check, or 0 if there was none. The number is never reset, which saves a
   * write to etcd.
   */
  get question(): number {
    const { isQuiet, reports } = this.#options;
    const wasOpen = this.#isOpen;
    this.#isOpen = isQuiet();
    if (this.#isOpen && !wasOpen) {
      this.#question = 1 + Math.max(0, ...reports().map(({ asks, answers }) => Math.max(asks, answers)));
    }
    return this.#question;
  }

  /** The primary is not reachable directly, but it has answered through etcd, and its report is still there. */
  get isAnswered(): boolean {
    const { question } = this;
    const name = this.#options.primary();
    const reports = this.#options.reports();
    return this.#isOpen && reports.some((report) => report.name === name && report.answers >= question);
  }

  /** The primary is not reachable directly, and has not answered through etcd either. */
  get isUnanswered(): boolean {
    return !this.isAnswered && this.#isOpen;
  }

  /** The number of the latest liveness check of any other member. The primary replies by copying it to its report. */
  get answer(): number {
    const { member, reports } = this.#options;
    return Math.max(0, ...reports().map(({ name, asks }) => (name === member ? 0 : asks)));
  }
}
