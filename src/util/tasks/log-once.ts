import { describeError } from '../../domain/errors.js';

/** Remembers which problems were logged, so that a lasting problem is logged once and not at every retry. */
export class LogOnce {
  readonly #logged = new Map<string, Set<string>>();

  /**
   * Whether to log this problem. Returns true once for each pair of `subject` and `reason`. After `settle(subject)`,
   * the same problem counts as new again.
   */
  isNew(subject: string, reason: string): boolean {
    const reasons = this.#logged.get(subject) ?? new Set();
    this.#logged.set(subject, reasons);
    if (reasons.has(reason)) return false;
    reasons.add(reason);
    return true;
  }

  /** Forgets the problems of `subject`. Call this after a success. @returns whether there were any problems */
  settle(subject: string): boolean {
    return this.#logged.delete(subject);
  }

  /**
   * Runs `work`. A success settles `subject`. An error goes to `report` if it is new.
   * @param isExpected is asked after an error. An expected error is neither reported nor remembered.
   * @returns the error, if `work` has failed
   */
  async attempt(
    subject: string,
    work: () => Promise<unknown>,
    report: (error: string) => void,
    isExpected: () => boolean = () => false,
  ): Promise<string | undefined> {
    try {
      await work();
      this.settle(subject);
      return undefined;
    } catch (thrown) {
      const error = describeError(thrown);
      if (!isExpected() && this.isNew(subject, error)) report(error);
      return error;
    }
  }
}
