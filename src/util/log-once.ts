/** Remembers which problems were logged, so that a lasting problem is logged once and not at every retry. */
export class LogOnce {
  readonly #logged = new Map<string, Set<string>>();

  /**
   * Whether to log this problem. True only the first time for each subject and reason, until `settle()` resets the
   * subject.
   */
  isNew(subject: string, reason: string): boolean {
    const reasons = this.#logged.get(subject) ?? new Set();
    this.#logged.set(subject, reasons);
    if (reasons.has(reason)) return false;
    reasons.add(reason);
    return true;
  }

  /** Call this when the subject works. @returns whether it had a problem before */
  settle(subject: string): boolean {
    return this.#logged.delete(subject);
  }
}
