/** What one run of a test file gave. */
export interface Result {
  readonly passed: number;
  /** The name of each failed test, and why it failed. */
  readonly failed: readonly string[];
  /** The names of the skipped tests. */
  readonly skipped: readonly string[];
  /** Other problems, such as a timeout. Each counts as a failure. */
  readonly complaints: readonly string[];
  readonly ms: number;
}

export const noResult: Result = { passed: 0, failed: [], skipped: [], complaints: [], ms: 0 };

export type Print = (text: string) => void;

export function total(results: readonly Result[]): Result {
  return {
    passed: results.reduce((sum, { passed }) => sum + passed, 0),
    failed: results.flatMap(({ failed }) => failed),
    skipped: results.flatMap(({ skipped }) => skipped),
    complaints: results.flatMap(({ complaints }) => complaints),
    ms: results.reduce((sum, { ms }) => sum + ms, 0),
  };
}

export function failuresOf({ failed, complaints }: Result): readonly string[] {
  return [...failed, ...complaints];
}

export function hasFailed(result: Result): boolean {
  return failuresOf(result).length > 0;
}

/** How many tests were run or skipped. */
export function countOf(result: Result): number {
  return result.passed + failuresOf(result).length + result.skipped.length;
}

export function countLine(result: Result): string {
  return `${result.passed} passed, ${failuresOf(result).length} failed, ${result.skipped.length} skipped`;
}

export function duration(ms: number): string {
  return ms < 600_000 ? `${(ms / 1000).toFixed(1)} s` : `${(ms / 60_000).toFixed(1)} min`;
}
