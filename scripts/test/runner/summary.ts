import { countLine, countOf, duration, failuresOf, hasFailed, total, type Result } from './results.js';

export interface Row {
  readonly id: string;
  readonly stage: string;
  readonly result: Result | undefined;
  readonly isEarlier: boolean;
}

/** Parts that this machine cannot run. Each reason is a sentence. */
export interface LeftOut {
  readonly parts: readonly string[];
  readonly reasons: readonly string[];
}

export function describeLeftOut(leftOut: readonly LeftOut[] = []): readonly string[] {
  return leftOut.flatMap(({ parts, reasons }) => [
    `Left out on this machine: ${parts.join(', ')}.`,
    ...reasons.map((reason) => `  ${reason}`),
  ]);
}

export interface Circumstances {
  readonly leftOut?: readonly LeftOut[] | undefined;
  readonly ms: number;
  readonly allowsSkipped: boolean;
  /** The signal that stopped the run. */
  readonly stoppedBy: string | undefined;
  readonly pattern: RegExp | undefined;
}

/** The last line of the text is the count. */
export function summary(
  rows: readonly Row[],
  { ms, allowsSkipped, stoppedBy, pattern, leftOut }: Circumstances,
): { readonly text: string; readonly isPassed: boolean } {
  const done = rows.flatMap(({ result, ...row }) => (result === undefined ? [] : [{ ...row, result }]));
  const sum = (some: typeof done): Result => total(some.map(({ result }) => result));
  const all = sum(done);
  const stages = [...new Set(done.map(({ stage }) => stage))];
  const widest = Math.max(0, ...stages.map(({ length }) => length));
  const slowest = done.toSorted((a, b) => b.result.ms - a.result.ms).slice(0, done.length < 2 ? 0 : 10);
  const earlier = done.filter(({ isEarlier }) => isEarlier).length;
  const problems = [
    ...(all.skipped.length > 0 && !allowsSkipped
      ? [
          'Tests were skipped, so the exit status is 1. To allow that outside gate and integrations, set PGCM_ALLOW_SKIPPED=1.',
        ]
      : []),
    ...(pattern !== undefined && countOf(sum(done.filter(({ stage }) => stage !== 'lint'))) === 0
      ? [`No test matches /${pattern.source}/.`]
      : []),
    ...(stoppedBy === undefined
      ? []
      : [`The run was stopped by ${stoppedBy}. Files without a result: ${rows.length - done.length}.`]),
  ];
  const lines = [
    ...(slowest.length === 0 ? [] : ['', 'The slowest files:']),
    ...slowest.map(({ id, result }) => `${duration(result.ms).padStart(9)}  ${id}`),
    '',
    ...stages.map((name) => {
      const result = sum(done.filter(({ stage }) => stage === name));
      return `${name.padEnd(widest + 2)}${countLine(result)} (${duration(result.ms)} in all)`;
    }),
    ...done.flatMap(({ id, result }) => failuresOf(result).map((what) => `✖ ${id}: ${what}`)),
    ...done.flatMap(({ id, result }) => result.skipped.map((what) => `skipped: ${id}: ${what}`)),
    ...describeLeftOut(leftOut),
    ...problems,
    `This run took ${duration(ms)}.${earlier === 0 ? '' : ` Results from earlier runs: ${earlier} of ${rows.length}.`}`,
    countLine(all),
  ];
  return { text: `${lines.join('\n')}\n`, isPassed: !hasFailed(all) && problems.length === 0 };
}
