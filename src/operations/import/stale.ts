import { PgcmError } from '../../domain/errors.js';

/** Something has changed since its comparison. The two sides may still be equal, but a pause has no time to find out. */
export class StaleComparison extends PgcmError {
  readonly change: string;

  constructor(change: string) {
    super('refused', `${change}. Stop the job or migration that keeps doing this, and repeat the command`);
    this.change = change;
  }
}

function ifStale(error: unknown): StaleComparison {
  if (error instanceof StaleComparison) return error;
  throw error;
}

/** Like Promise.all. A stale comparison waits for the other work, so that none of it runs into the next attempt. */
export async function allOrStale<T>(work: readonly Promise<T>[]): Promise<readonly T[] | StaleComparison> {
  await Promise.all(work.map((one) => one.catch(ifStale)));
  return Promise.all(work).catch(ifStale);
}
