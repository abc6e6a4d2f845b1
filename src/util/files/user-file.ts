import { open, stat } from 'node:fs/promises';
import { describeError, PgcmError } from '../../domain/errors.js';
import type { Limit, Milliseconds } from '../../domain/time.js';
import { SharedQuestions } from '../tasks/shared-questions.js';
import { runWithDeadline } from '../time/deadline.js';
import { editable, FOREIGN_BYTE } from './editable-text.js';
import { MissingFile } from './if-exists.js';
import { formatSize } from '../text/sizes.js';
import { fileCache } from './file-cache.js';
import { openGuarded, type Chooser } from './guarded-paths.js';

/** The size limit of pgcm's configuration file, and of password files and token files. */
export const SMALL_FILE = 1_024 ** 2;
/** The size limit of templates, PEM files, and the configuration files of other programs. */
export const LARGE_FILE = 16 * 1_024 ** 2;

/** Without a timeout, a read from a network mount could hang forever. */
const TIMEOUT: Milliseconds = 10_000;

/** What the shell has opened for pgcm may be a pipe, or a file without a name. */
const OWN_DESCRIPTOR = /^\/(dev\/(null|stdin|fd\/\d+)|proc\/(self|\d+)\/fd\/\d+)$/;

const CHUNK = 64 * 1_024;

/** A read from a disk that hangs keeps one of the few threads of Node.js. Its retries must not take the others. */
const reads = new SharedQuestions();

/** This user may not read the file. */
export class DeniedFile extends PgcmError {}

export interface ReadLimits {
  /** SMALL_FILE or LARGE_FILE. */
  readonly limit: number;
  readonly signal?: AbortSignal;
  readonly timeout?: Limit;
  /** The users who have named the file. Root reads it only if they could. */
  readonly namedBy?: readonly Chooser[];
}

/**
 * Reads a file that an administrator has named or written. Follows symbolic links, as `openGuarded` does. To allow a missing file, wrap the
 * call in ifExists().
 * @throws PgcmError `usage` if the file cannot be read, is too large or is no regular file. The message begins with
 * the path.
 */
export async function readUserBytes(path: string, limits: ReadLimits): Promise<Buffer> {
  const { limit, signal = new AbortController().signal, timeout = TIMEOUT, namedBy = [] } = limits;
  let bytes: Buffer | undefined;
  try {
    bytes = await runWithDeadline(`reading ${path}`, timeout, signal, (within) =>
      namedBy.length > 0
        ? readChunks(path, limit, within, namedBy)
        : reads.ask(`reading up to ${limit} bytes of ${path}`, within, (on) => readUpTo(path, limit, on)),
    );
  } catch (error) {
    if (signal.aborted) throw error;
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') throw new MissingFile(path);
    const Failure = (error as NodeJS.ErrnoException).code === 'EACCES' ? DeniedFile : PgcmError;
    throw new Failure('usage', `${path}: cannot be read: ${plainReason(error)}`);
  }
  if (bytes !== undefined) return bytes;
  const why = `is larger than ${formatSize(limit)}, which is the limit for such a file`;
  throw new PgcmError('usage', `${path}: ${why}. Check that this is the right file`);
}

/**
 * Like readUserBytes(), for text in UTF-8, or in UTF-16 with a byte order mark. The result has no byte order mark, and
 * its lines end with \n. To change a file, use editable() instead.
 * @throws PgcmError `usage` also if the file has another encoding
 */
export async function readUserText(path: string, limits: ReadLimits): Promise<string> {
  return plainText(await readUserBytes(path, limits), path);
}

/** Decodes the content of the file `path` as readUserText() does. */
export function plainText(bytes: Buffer, path: string): string {
  const text = editable(bytes).text.replace(/\r\n?/g, '\n');
  refuseBinary(text, path);
  const foreign = text.search(FOREIGN_BYTE);
  if (foreign < 0) return text;
  const why = `line ${lineAt(text, foreign)} has a character in another encoding, such as Latin-1`;
  throw new PgcmError('usage', `${path}: is not UTF-8 text: ${why}. Save the file as UTF-8`);
}

/** @throws PgcmError `usage` if the text contains a NUL character, as binary files and UTF-16 without a mark do */
export function refuseBinary(text: string, path: string): void {
  const at = text.indexOf('\0');
  if (at < 0) return;
  const why = `line ${lineAt(text, at)} has a NUL byte, as in UTF-16 or in a binary file`;
  throw new PgcmError('usage', `${path}: is not UTF-8 text: ${why}. Save the file as UTF-8`);
}

/** The number of the line that contains `offset`, counted from 1. */
export function lineAt(text: string, offset: number): number {
  let line = 1;
  for (let at = text.indexOf('\n'); at >= 0 && at < offset; at = text.indexOf('\n', at + 1)) line += 1;
  return line;
}

/**
 * Opening a named pipe blocks until another program writes to it. Until then, not even process.exit can end pgcm. A
 * pipe from the shell, as in `<(command)`, is allowed, because it is already open.
 * @returns undefined if the file has more than `limit` bytes
 */
async function readUpTo(path: string, limit: number, signal: AbortSignal): Promise<Buffer | undefined> {
  const found = await stat(path);
  const fromShell = found.isFIFO() && /^\/(dev|proc)\//.test(path);
  if (!found.isFile() && !fromShell && path !== '/dev/null')
    throw new Error(found.isDirectory() ? 'this is a directory' : 'this is not a regular file');
  if (found.size > limit) return undefined;
  return fileCache.readWith(path, found, () => readChunks(path, limit, signal));
}

async function readChunks(
  path: string,
  limit: number,
  signal: AbortSignal,
  namedBy: readonly Chooser[] = [],
): Promise<Buffer | undefined> {
  const isOwn = namedBy.length === 0 && OWN_DESCRIPTOR.test(path);
  const file = await (isOwn ? open(path, 'r') : openGuarded(path, namedBy));
  try {
    // The size of a pipe is unknown, and a file may grow.
    const chunks: Buffer[] = [];
    for (let size = 0; size <= limit;) {
      signal.throwIfAborted();
      const { buffer, bytesRead } = await file.read(Buffer.alloc(CHUNK), 0, CHUNK, null);
      if (bytesRead === 0) return Buffer.concat(chunks);
      chunks.push(Buffer.from(buffer.subarray(0, bytesRead)));
      size += bytesRead;
    }
    return undefined;
  } finally {
    await file.close();
  }
}

/** Removes the error code and the path from an error such as `ENOENT: no such file or directory, open '/x'`. */
function plainReason(error: unknown): string {
  return describeError(error).replace(/^E[A-Z]+: (.*?), \w+( '.*')?$/, '$1');
}
