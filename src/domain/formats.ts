import { PgcmError } from './errors.js';

/**
 * The format version of everything that this build stores. Data without a version has format 1. Adding a field needs no
 * new version, because a build keeps the fields that it does not know. See docs/reference/records.md.
 */
export const FORMAT = 1;

/** Only two records have this format: the entitlement record after a major upgrade, and an encrypted repository. */
export const NEWEST_FORMAT = 2;

/** Only a repository with a key file has this format. */
export const KEY_FILE_FORMAT = 3;

/**
 * The error for data that a later release has stored. Such data is not damaged, so it must never be repaired or
 * replaced.
 * @param what the key or folder that holds the data
 * @param host the host on which this build runs
 */
export function newerFormatError(what: string, format: number, host: string, known = FORMAT): PgcmError {
  return new PgcmError(
    'unsupported',
    `a newer pgcm has stored ${what} in format ${format}. pgcm on ${host} knows only format ${known}, and leaves ` +
      `this data unchanged. Upgrade pgcm on ${host}`,
  );
}
