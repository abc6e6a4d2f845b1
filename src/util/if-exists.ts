/** Returns the result of `work`, or undefined if the file or folder does not exist. Throws all other errors. */
export async function ifExists<T>(work: Promise<T>): Promise<T | undefined> {
  return work.catch((error: unknown) => {
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return undefined;
    throw error;
  });
}
