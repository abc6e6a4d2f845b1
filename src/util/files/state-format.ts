import { lstat } from 'node:fs/promises';
import { hostname } from 'node:os';
import { FORMAT, newerFormatError } from '../../domain/formats.js';
import type { Milliseconds } from '../../domain/time.js';
import { runWithDeadline } from '../time/deadline.js';
import { ifExists } from './if-exists.js';
import { statePath } from './state-paths.js';
import { asText, readState } from './state-reader.js';
import { writeDurably } from './durable-write.js';

const TIMEOUT: Milliseconds = 30_000;

const digits = asText(/^\d*$/, 'a format version');

/** Earlier releases did not flush the marker, so a power failure could leave zeros in it. */
const version = (text: string): string => digits(text.replace(/^\0+$/, ''));

/**
 * Checks that this build may use the files in a state directory. Call this before you read or write any of them. If the
 * marker is missing or empty, the directory has format 1.
 * @throws PgcmError `unsupported` if a newer pgcm has stored the files, or `invalid-answer` if the marker is damaged
 */
export async function requireKnownFormat(folder: string): Promise<void> {
  const file = statePath(folder, 'format');
  const text = await runWithDeadline(`reading ${file}`, TIMEOUT, new AbortController().signal, () =>
    readState(file, 'format', version),
  );
  if (Number(text) > FORMAT) throw newerFormatError(`the files in ${folder}`, Number(text), hostname());
}

/**
 * Writes the marker into an existing state directory, unless it has one. Never fails: a full disk must not stop pgcm,
 * and a missing marker also means format 1.
 */
export async function markFormat(folder: string): Promise<void> {
  const file = statePath(folder, 'format');
  await runWithDeadline(`writing ${file}`, TIMEOUT, new AbortController().signal, async () => {
    if ((await ifExists(lstat(file))) === undefined)
      await writeDurably(file, `${FORMAT}\n`, { setAccess: (marker) => marker.chmod(0o644) });
  }).catch(() => undefined);
}
