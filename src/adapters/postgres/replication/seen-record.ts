import { readFile } from 'node:fs/promises';
import { quote } from '../../../domain/address.js';
import type { SeenRecord } from '../../../domain/replication/entitlement.js';
import { describeError, PgcmError } from '../../../domain/errors.js';
import type { Limit } from '../../../domain/time.js';
import { runWithDeadline } from '../../../util/time/deadline.js';
import { makeFolder, overwriteDurably } from '../files.js';
import { statePath } from '../../../util/files/state-paths.js';

/**
 * Creates a reader for the state file `highest`. The reader returns undefined if the file is missing or empty.
 *
 * The entitlement record in etcd lists the members that may be promoted. The record's version consists of a timeline
 * and a counter. In the file `highest`, each member stores the highest version that it has seen. If etcd later returns
 * a lower version, pgcm knows that etcd was restored from a backup. The file has one line: PostgreSQL's system
 * identifier, the timeline and the counter.
 * @throws PgcmError with the code `unavailable` (unreadable file) or `invalid-answer` (malformed content)
 */
export function seenRecord(
  stateDirectory: string,
  within: Limit,
): (signal: AbortSignal) => Promise<SeenRecord | undefined> {
  const file = statePath(stateDirectory, 'highest');
  return (signal) => read(file, within, signal);
}

/** Stores the version of the newest entitlement record that this member has seen. See `seenRecord`. */
export async function storeSeenRecord(
  stateDirectory: string,
  { system, timeline, counter }: SeenRecord,
): Promise<void> {
  await makeFolder(stateDirectory);
  await overwriteDurably(statePath(stateDirectory, 'highest'), `${system} ${timeline} ${counter}\n`);
}

async function read(file: string, within: Limit, signal: AbortSignal): Promise<SeenRecord | undefined> {
  const text = await runWithDeadline(`reading ${file}`, within, signal, () => contentOf(file));
  if (text.trim() === '') return undefined;
  const match = /^(\d{1,20}) (\d{1,10}) (\d{1,15})$/.exec(text.trim());
  if (match === null) {
    throw new PgcmError(
      'invalid-answer',
      `${file} contains ${quote(text)} instead of a system identifier, a timeline and a counter`,
    );
  }
  return { system: match[1] ?? '', timeline: Number(match[2]), counter: Number(match[3]) };
}

async function contentOf(file: string): Promise<string> {
  try {
    return await readFile(file, 'utf8');
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return '';
    throw new PgcmError('unavailable', `cannot read ${file}: ${describeError(error)}. Run pgcm as root`, {
      cause: error,
      retryable: false,
    });
  }
}
