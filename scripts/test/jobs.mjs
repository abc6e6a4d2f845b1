// Runs the jobs of `npm test` in parallel. A stage, such as the contract tests, begins while the last test files of the
// previous stage still run. So the processors are always busy.

/** The capacity of the machine, in arbitrary units. A job waits until its `share` of this capacity is free. */
export const WHOLE_MACHINE = 12;

/**
 * @typedef {object} Job
 * @property {number} share - The part of the machine's capacity that the job may use.
 * @property {() => Promise<T>} run
 * @template T
 */

/**
 * Starts the jobs in their order.
 * @returns the results in the order of the jobs. After an abort, the remaining jobs are skipped, and their results are
 * undefined
 */
export async function runJobs(jobs, signal) {
  const results = new Array(jobs.length).fill(undefined);
  const running = new Set();
  let free = WHOLE_MACHINE;
  for (const [index, { share, run }] of jobs.entries()) {
    while (free < share) await Promise.race(running);
    if (signal.aborted) break;
    free -= share;
    const job = run().then((result) => {
      results[index] = result;
      free += share;
      running.delete(job);
    });
    running.add(job);
  }
  await Promise.all(running);
  return results;
}
