/**
 * An expected failure, as opposed to a bug. The script prints `lines` on stderr, without a stack trace, and uses
 * `status` as its exit code.
 */
export class Problem extends Error {
  constructor(lines, status = 1) {
    super([lines].flat().join('\n'));
    this.lines = [lines].flat();
    this.status = status;
  }
}
