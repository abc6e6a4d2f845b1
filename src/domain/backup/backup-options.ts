import { quote } from '../address.js';
import { PgcmError } from '../errors.js';

export type ToolOptions = Readonly<Record<string, string>>;

/**
 * The options of pgBackRest that an administrator may set. None has a secret, names a path, or decides what is kept or
 * restored. A list of forbidden options would let those of a later pgBackRest through.
 */
const TUNABLE: readonly string[] = [
  'archive-copy',
  'archive-timeout',
  'buffer-size',
  'checksum-page',
  'checksum-page-error',
  'compress-level',
  'compress-level-network',
  'compress-type',
  'db-timeout',
  'io-timeout',
  'log-level-file',
  'log-subprocess',
  'manifest-save-threshold',
  'priority',
  'process-max',
  'protocol-timeout',
  'repo1-block',
  'repo1-bundle',
  'repo1-bundle-limit',
  'repo1-bundle-size',
  'repo1-s3-kms-key-id',
  'repo1-s3-requester-pays',
  'repo1-s3-uri-style',
  'repo1-storage-tag',
  'repo1-storage-upload-chunk-size',
  'resume',
  'sck-keep-alive',
  'start-fast',
  'tcp-keep-alive-count',
  'tcp-keep-alive-idle',
  'tcp-keep-alive-interval',
];

/** A value that is safe in an ini file and on a terminal. */
export const TOOL_VALUE = /^[\w.:/=@+-]{1,200}$/;

const wrong = (why: string): PgcmError => new PgcmError('usage', `--pgbackrest-option: ${why}`);

/**
 * @param changes each is NAME=VALUE, or NAME= to remove an option
 * @throws PgcmError `usage`. It never quotes a value, which may be a secret.
 */
export function withToolOptions(
  before: ToolOptions | undefined,
  changes: readonly string[],
): ToolOptions | undefined {
  const options = new Map(Object.entries(before ?? {}));
  for (const change of changes) {
    const [, name, value = ''] = /^([^=]+)=(.*)$/s.exec(change) ?? [];
    if (name === undefined) throw wrong('write NAME=VALUE to set an option, or NAME= to remove it');
    if (value === '' && options.delete(name)) continue;
    if (!TUNABLE.includes(name))
      throw wrong(
        `${quote(name)} cannot be set. pgcm passes on only options that have no secret and cannot endanger a restore: ${TUNABLE.join(', ')}`,
      );
    if (value === '') continue;
    if (!TOOL_VALUE.test(value))
      throw wrong(`the value of ${name} must be one word of letters, digits and _.:/=@+-`);
    // pgBackRest accepts timeouts with which no backup can succeed.
    if (name.endsWith('-timeout') && !/^[1-9]\d+$/.test(value))
      throw wrong(`${name} must be a whole number of seconds, and at least 10`);
    options.set(name, value);
  }
  return options.size === 0 ? undefined : Object.fromEntries(options);
}

export const describeToolOptions = (options: ToolOptions = {}): string =>
  Object.entries(options)
    .map(([name, value]) => `${name}=${value}`)
    .sort()
    .join(' ');
