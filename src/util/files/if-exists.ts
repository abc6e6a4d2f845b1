import { PgcmError } from '../../domain/errors.js';

/** Stands for ENOENT, with a message for the administrator. */
export class MissingFile extends PgcmError {
  constructor(path: string) {
    super('usage', `${path}: cannot be read: no such file or directory`);
  }
}

/** Returns the result of the file operation `work`, or undefined if it fails with ENOENT. Rethrows other errors. */
export async function ifExists<T>(work: Promise<T>): Promise<T | undefined> {
  return work.catch((error: unknown) => {
    if (error instanceof MissingFile) return undefined;
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return undefined;
    throw error;
  });
}
