import type { SeenRecord } from '../../../domain/replication/entitlement.js';
import { describeError, PgcmError } from '../../../domain/errors.js';
import type { Limit } from '../../../domain/time.js';
import { runWithDeadline } from '../../../util/time/deadline.js';
import { makeFolder, overwriteDurably } from '../files.js';
import { statePath } from '../../../util/files/state-paths.js';
import { asText, readState } from '../../../util/files/state-reader.js';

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
  return (signal) => runWithDeadline(`reading ${file}`, within, signal, () => readSeenRecord(stateDirectory));
}

/** Stores the version of the newest entitlement record that this member has seen. See `seenRecord`. */
export async function storeSeenRecord(
  stateDirectory: string,
  { system, timeline, counter }: SeenRecord,
): Promise<void> {
  await makeFolder(stateDirectory);
  await overwriteDurably(statePath(stateDirectory, 'highest'), `${system} ${timeline} ${counter}\n`);
}

const line = asText(/^(\d{1,20} \d{1,10} \d{1,15})?$/, 'a system identifier, a timeline and a counter');

/** Like `seenRecord`, without a time limit. */
export async function readSeenRecord(stateDirectory: string): Promise<SeenRecord | undefined> {
  const file = statePath(stateDirectory, 'highest');
  const text = await readState(file, 'highest', line).catch((error: unknown) => {
    if (error instanceof PgcmError) throw error;
    throw new PgcmError('unavailable', `cannot read ${file}: ${describeError(error)}. Run pgcm as root`, {
      cause: error,
      retryable: false,
    });
  });
  const [system = '', timeline, counter] = text?.split(' ') ?? [];
  return system === '' ? undefined : { system, timeline: Number(timeline), counter: Number(counter) };
}
