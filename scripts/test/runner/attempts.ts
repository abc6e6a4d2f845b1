// Decides which files run, repeats those that fail, and judges each file by all of its results.
import { isPass, type Journal, type Keyed } from './journal.js';
import { failuresOf, hasFailed, type Result } from './results.js';
import { inOrder, runJobs, type Job } from './schedule.js';

export interface Attempt {
  readonly result: Result;
  /** False if the result says nothing about the key: only some tests ran, or the checkout was edited meanwhile. */
  readonly isWhole: boolean;
}

export interface AttemptOptions<T> {
  readonly journal: Journal;
  /** Whether the results in the journal count. */
  readonly resumes: boolean;
  /** Whether a file that has failed once runs again. That only tells a flaky file from a broken one: both fail. */
  readonly repeats: boolean;
  readonly processors: number;
  readonly run: (file: T) => Promise<Attempt>;
  readonly signal: AbortSignal;
}

export interface Verdict<T> {
  readonly file: T;
  /** Missing if the run was stopped before the file had a result. */
  readonly result: Result | undefined;
  /** Whether the result is from an earlier run. */
  readonly isEarlier: boolean;
}

export async function attemptAll<T extends Job & Keyed>(
  files: readonly T[],
  { journal, resumes, repeats, processors, run, signal }: AttemptOptions<T>,
): Promise<readonly Verdict<T>[]> {
  const earlier = (file: T): readonly Result[] => (resumes ? journal.results(file) : []);
  const jobs = files.map((file) => ({ ...file, file, results: [...earlier(file)], hasRun: false }));
  const attempt = async (job: (typeof jobs)[number]): Promise<void> => {
    const { result, isWhole } = await run(job.file);
    if (signal.aborted) return;
    job.results.push(result);
    job.hasRun = true;
    if (isWhole) journal.add(job, result);
  };
  await runJobs(inOrder(jobs.filter(({ results }) => !results.some(isPass))), processors, attempt, signal);
  const failedOnce = jobs.filter(({ results }) => repeats && results.length === 1 && results.some(hasFailed));
  await runJobs(inOrder(failedOnce), processors, attempt, signal);
  return jobs.map(({ file, results, hasRun }) => ({ file, result: judged(results), isEarlier: !hasRun }));
}

function judged(results: readonly Result[]): Result | undefined {
  const [failure, success] = [results.findLast(hasFailed), results.findLast((one) => !hasFailed(one))];
  if (failure === undefined || success === undefined) return failure ?? success;
  const how = `FLAKY, it passed ${results.filter((one) => !hasFailed(one)).length} of ${results.length} times`;
  return { ...success, complaints: failuresOf(failure).map((what) => `${how}: ${what}`) };
}
