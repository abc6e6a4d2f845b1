import type { Playground } from '../../playground/client.js';

/** Consecutive runs on one playground. */
export interface Block {
  /** The number of each run, counted from 1 for each build. */
  readonly numbers: readonly number[];
  /** Whether the hosts run the build of `--against` instead of this checkout. */
  readonly isOtherBuild: boolean;
}

/** Measuring and reporting are separate, so that one report can cover the runs on several playgrounds. */
export interface Benchmark<Run, Report> {
  measure(playground: Playground, block: Block): Promise<Run[]>;
  report(runs: readonly Run[]): Report;
}

export function runNumbers(runs: number): number[] {
  return Array.from({ length: runs }, (_, index) => index + 1);
}

/** Calls `work` for one number after the other. */
export async function inTurn<T>(
  numbers: readonly number[],
  work: (number: number) => Promise<T>,
): Promise<T[]> {
  const results: T[] = [];
  for (const number of numbers) results.push(await work(number));
  return results;
}
