import { readFile, writeFile } from 'node:fs/promises';
import { hostname } from 'node:os';
import { quote } from '../../domain/address.js';
import { PgcmError } from '../../domain/errors.js';
import { FORMAT, newerFormatError } from '../../domain/formats.js';
import type { Milliseconds } from '../../domain/time.js';
import { runWithDeadline } from '../time/deadline.js';
import { ifExists } from './if-exists.js';
import { statePath } from './state-paths.js';

const TIMEOUT: Milliseconds = 30_000;

/**
 * Checks that this build may use the files in a state directory. Call this before you read or write any of them. If the
 * marker is missing or empty, the directory has format 1.
 * @throws PgcmError `unsupported` if a newer pgcm has stored the files, or `invalid-answer` if the marker is damaged
 */
export async function requireKnownFormat(folder: string): Promise<void> {
  const file = statePath(folder, 'format');
  const found = await runWithDeadline(`reading ${file}`, TIMEOUT, new AbortController().signal, () =>
    ifExists(readFile(file, 'utf8')),
  );
  const text = found?.trim() ?? '';
  if (!/^\d*$/.test(text)) {
    throw new PgcmError(
      'invalid-answer',
      `${file} on ${hostname()} contains ${quote(text)} instead of a format version. If no newer pgcm has run on this host, run: rm ${file}`,
    );
  }
  if (Number(text) > FORMAT) throw newerFormatError(`the files in ${folder}`, Number(text), hostname());
}

/**
 * Writes the marker into an existing state directory, unless it has one. Never fails: a full disk must not stop pgcm,
 * and a missing marker also means format 1.
 */
export async function markFormat(folder: string): Promise<void> {
  const file = statePath(folder, 'format');
  await runWithDeadline(`writing ${file}`, TIMEOUT, new AbortController().signal, () =>
    writeFile(file, `${FORMAT}\n`, { flag: 'wx', mode: 0o644 }),
  ).catch(() => undefined);
}
