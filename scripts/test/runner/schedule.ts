// In which order test files run, how many at once, and in which shard.

export interface Job {
  readonly id: string;
  /** How many processors it keeps busy. Infinity means that it runs alone. */
  readonly processors: number;
  /** How long it is expected to take, if that is known. */
  readonly ms: number | undefined;
}

export interface Shard {
  /** From 1 to `count`. */
  readonly index: number;
  readonly count: number;
}

/** A new file may be slow, so it starts early. */
export const unknownMs = 300_000;

/** How much of the time of a machine with two processors the job takes up. */
export function work({ ms = unknownMs, processors }: Job): number {
  return (ms * Math.min(processors, 2)) / 2;
}

/** Longest first, so that no long file runs at the end while other processors idle. Files that run alone come last. */
export function inOrder<T extends Job>(jobs: readonly T[]): T[] {
  const isAlone = ({ processors }: T): number => Number(processors === Infinity);
  return jobs.toSorted(
    (a, b) => isAlone(a) - isAlone(b) || (b.ms ?? unknownMs) - (a.ms ?? unknownMs) || (a.id < b.id ? -1 : 1),
  );
}

/** Splits the jobs into shards of similar work. The result depends only on the jobs, so all machines agree. */
export function shardOf<T extends Job>(jobs: readonly T[], { index, count }: Shard): T[] {
  const shards = Array.from({ length: count }, () => ({ work: 0, jobs: [] as T[] }));
  for (const job of jobs.toSorted((a, b) => work(b) - work(a) || (a.id < b.id ? -1 : 1))) {
    const lightest = shards.reduce((a, b) => (b.work < a.work ? b : a));
    lightest.work += work(job);
    lightest.jobs.push(job);
  }
  return shards[index - 1]?.jobs ?? [];
}

/** Whenever processors become free, starts the first jobs that fit. After an abort, it only waits for those that run. */
export async function runJobs<T extends Job>(
  jobs: readonly T[],
  processors: number,
  run: (job: T) => Promise<void>,
  signal: AbortSignal,
): Promise<void> {
  const waiting = [...jobs];
  const running = new Map<T, Promise<unknown>>();
  const fits = (job: T): boolean => {
    const all = [...running.keys(), job];
    return all.length === 1 || all.reduce((sum, one) => sum + one.processors, 0) <= processors;
  };
  while (waiting.length > 0 && !signal.aborted) {
    const next = waiting.findIndex(fits);
    const [job] = next === -1 ? [] : waiting.splice(next, 1);
    if (job === undefined) await Promise.race(running.values());
    else
      running.set(
        job,
        run(job).finally(() => running.delete(job)),
      );
  }
  await Promise.all(running.values());
}
