import { PgcmError } from '../../../domain/errors.js';
import { FailedCopy } from '../../../domain/replication/failed-copy.js';
import type { Upstream } from '../../../domain/server.js';
import type { ExecResult } from '../../../util/exec.js';
import { reasonIn } from '../process/programs.js';

/** The primary or the network was lost, or something was in short supply. That can end by itself. */
const PASSING = new RegExp(
  [
    'connection|could not (connect|send|receive)|SSL|timeout',
    'the database system is|terminated (unexpectedly|by signal|before)|stream:$',
    'No space left|slots are in use|out of memory|Too many open files',
  ].join('|'),
  'i',
);

/** Explains why a base backup has failed. */
export function copyError(
  { name, address }: Upstream,
  result: ExecResult,
  reason: string = reasonIn(result),
): PgcmError {
  const failed = `copying the data of ${name} (${address}) failed`;
  // Only a warning names the file.
  const [page] = /checksum verification failed in file "[^"\n]{1,200}", block \d+/.exec(result.stderr) ?? [];
  // The name of a file can have any word in it.
  if (PASSING.test(reason.replace(/"[^"]*"/g, '')))
    return new PgcmError('unavailable', `${failed}: ${reason}`);
  return new FailedCopy(
    `${failed}: ${page === undefined ? reason : `${page}. See "A bad page" in docs/troubleshooting.md`}`,
    page,
  );
}
