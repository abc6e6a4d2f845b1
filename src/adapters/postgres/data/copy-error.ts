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

/** The server's warning about a bad page. Every translation names the file, then the block, and then two checksums. */
const BAD_PAGE =
  /([\w./-]{0,150}\b(?:base|global|PG_\w+)\/[\w./]{1,40})[^\w./\n][^\d\n]{1,60}(\d+)\b.{0,120}?\b[\dA-F]{1,4}\b.{1,60}?\b[\dA-F]{1,4}\W*$/m;

/** The SQLSTATEs of the same causes as `PASSING`, for a server that translates its messages. */
const PASSING_STATE = /: {2}(08|53|57)[\dA-Z]{3}: /;

function badPageIn(output: string): string | undefined {
  const [, file, block] = BAD_PAGE.exec(output) ?? [];
  return file && `checksum verification failed in file "${file}", block ${block}`;
}

/** Explains why a base backup has failed. */
export function copyError(
  { name, address }: Upstream,
  result: ExecResult,
  reason: string = reasonIn(result),
): PgcmError {
  const failed = `the base backup of ${name} (${address}) failed`;
  // Only a warning names the file.
  const page = badPageIn(result.stderr);
  // The name of a file can have any word in it.
  if (PASSING_STATE.test(reason) || PASSING.test(reason.replace(/"[^"]*"/g, '')))
    return new PgcmError('unavailable', `${failed}: ${reason}`);
  return new FailedCopy(
    `${failed}: ${page === undefined ? reason : `${page}. See "A bad page" in docs/troubleshooting.md`}`,
    page,
  );
}
