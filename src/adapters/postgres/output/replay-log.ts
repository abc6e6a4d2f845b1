import { parsePosition } from '../../../domain/replication/wal-position.js';

/** Reads the log of a server that replays WAL from an archive. */

/** The segments that it has fetched, in their order. */
export const restoredSegments = (log: string): readonly string[] =>
  log.match(/(?<=restored log file ")[\dA-F]{24}/g) ?? [];

/** Undefined until the replay has ended. */
export const lastReplayedRecord = (log: string): bigint | undefined =>
  parsePosition(/redo done at (\S+)/.exec(log)?.[1] ?? '');

/** Undefined unless this start has replayed a commit. */
export const lastReplayedCommitTime = (log: string): string | undefined =>
  /last completed transaction was at log time (.*)/.exec(log)?.[1];

/** The CREATE TABLESPACE at which the replay has failed. */
export function failedTablespace(log: string): { readonly oid: string; readonly path: string } | undefined {
  const [, oid = '', path] =
    /FATAL: [^]*?WAL redo at \S+ for Tablespace\/CREATE: (\d+) "(.*)"$/m.exec(log) ?? [];
  return path === undefined ? undefined : { oid, path };
}

const EVENTS = {
  // PostgreSQL logs its version after it has preloaded the libraries, and before it begins the replay.
  'libraries-loaded': /LOG: +starting PostgreSQL/,
  'fetch-failed': /FATAL: +could not restore file/,
  'stopped-at-target': /shutdown at recovery target/,
  'target-missed': /recovery ended before configured recovery target/,
  // PostgreSQL pauses by itself if the source has raised a limit. It then only needs a restart.
  'limits-too-low': /WARNING: {2}hot standby is not possible/,
};

export const hasLogged = (log: string, event: keyof typeof EVENTS): boolean => EVENTS[event].test(log);

/** PostgreSQL does not log the end of a pause, so pgcm appends this line. */
export const RESUMED = 'pgcm: the replay was resumed';

export const endsPaused = (log: string): boolean =>
  log.lastIndexOf('HINT:  Execute pg_wal_replay_resume() to continue') >
  Math.max(log.lastIndexOf(RESUMED), log.lastIndexOf('restored log file'));

const FAILURE =
  /^(?:ERROR: |.*LOG: +(?:could not open|unrecognized|invalid (?:value|auth)|syntax)|.*(?:FATAL|PANIC): ).*/m;

/** Why the server has ended, in its own words. */
export const firstFailure = (log: string): string =>
  (FAILURE.exec(log)?.[0] ?? log.trim().split('\n').at(-1) ?? '')
    .replace(/^.*?(LOG|FATAL): +/, '')
    .slice(0, 400);
