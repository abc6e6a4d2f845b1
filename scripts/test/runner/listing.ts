// What `--list` prints.
import { duration } from './results.js';
import { inOrder, unknownMs, work, type Job } from './schedule.js';

export interface Listed extends Job {
  readonly subject?: string | undefined;
  /** Whether a run would take its result from the journal. */
  readonly isDone?: boolean;
}

export function listing(files: readonly Listed[]): string {
  const lines = inOrder(files).map(({ id, ms, subject, isDone }) => {
    const time = ms === undefined ? '?' : duration(ms);
    return `${time.padStart(9)}  ${id}${subject === undefined ? '' : ` [${subject}]`}${isDone ? ' (has a result)' : ''}`;
  });
  const left = files.filter(({ isDone }) => !isDone);
  const times = left.map(({ ms = unknownMs }) => ms);
  const onTwo = Math.max(sum(left.map(work)), ...times);
  if (left.some(({ ms }) => ms === undefined)) lines.push(`Each ? counts as ${duration(unknownMs)}.`);
  lines.push(
    `Files to run: ${left.length} of ${files.length}. Their durations add up to ${duration(sum(times))}. ` +
      `Expect about ${duration(onTwo)} on two processors.`,
  );
  return `${lines.join('\n')}\n`;
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((a, b) => a + b, 0);
}
