import { constants, open } from 'node:fs/promises';
import { describeError } from '../../domain/errors.js';

/** Linux's O_TMPFILE. Such a file has no name, so no backup sees it, and no crash leaves it behind. */
const UNNAMED = 0o20000000 | constants.O_DIRECTORY | constants.O_WRONLY;

/** The file system has no unnamed files. */
const UNSUPPORTED: readonly unknown[] = ['ENOTSUP', 'EOPNOTSUPP', 'EISDIR'];

/** Writes a file in this folder. @returns why that has failed, or undefined */
export async function whyNotWritable(folder: string): Promise<string | undefined> {
  try {
    const file = await open(folder, UNNAMED, 0o600);
    // A write to a full disk can end early without an error. writeFile goes on until it gets one.
    await file.writeFile(Buffer.alloc(8_192, 1)).finally(() => file.close());
    return undefined;
  } catch (error) {
    const code = error instanceof Error && 'code' in error ? error.code : undefined;
    if (UNSUPPORTED.includes(code)) return undefined;
    return `pgcm cannot write a file in ${folder}: ${describeError(error).replace(/, (open|write)\b.*/, '')}`;
  }
}
