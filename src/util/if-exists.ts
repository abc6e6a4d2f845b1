/** Returns the result of the file operation `work`, or undefined if it fails with ENOENT. Rethrows other errors. */
export async function ifExists<T>(work: Promise<T>): Promise<T | undefined> {
  return work.catch((error: unknown) => {
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return undefined;
    throw error;
  });
}
