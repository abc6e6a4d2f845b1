import { oneLine } from './one-line.js';

/**
 * The codes of PgcmError. Callers check the error code to decide what to do. The message is for the administrator:
 * it says what was attempted, on which host, what the result was, and what to do next.
 */
export type ErrorCode =
  | 'usage' // the command line, the environment or the TOML file is wrong
  | 'refused' // a check found a risk (such as data loss or a long wait), or another program refused a request
  | 'timed-out' // a deadline passed
  | 'aborted' // the caller aborted the call
  | 'unavailable' // a dependency cannot be reached or does not answer
  | 'invalid-answer' // a dependency sent an invalid answer
  | 'conflict' // another process holds or has changed something, such as a lock
  | 'in-doubt' // it is not known whether a write was applied
  | 'no-quorum'
  | 'no-primary'
  | 'two-primaries'
  | 'no-sync-standby'
  | 'lock-held'
  | 'lock-lost'
  | 'bad-address' // not a usable address
  | 'bad-template'
  | 'port-in-use'
  | 'unauthenticated' // the caller has no valid token or certificate
  | 'forbidden' // the caller is not allowed to do this
  | 'unsupported' // the server does not support this request, for example because its version is too old
  | 'internal';

export interface ErrorOptions {
  readonly cause?: unknown;
  /** Whether a retry might succeed without manual intervention. */
  readonly retryable?: boolean;
}

export class PgcmError extends Error {
  readonly code: ErrorCode;
  readonly retryable: boolean;

  constructor(code: ErrorCode, message: string, options: ErrorOptions = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.name = 'PgcmError';
    this.code = code;
    this.retryable = options.retryable ?? (code === 'unavailable' || code === 'timed-out');
  }
}

/**
 * The message of an error and its causes: `a: b: c`. The message may contain text from other programs, and may be
 * printed on a terminal. So line breaks and control characters are replaced by spaces.
 */
export function describeError(error: unknown): string {
  const parts: string[] = [];
  let current: unknown = error;
  // The depth is limited, because the chain of causes could be circular.
  for (let depth = 0; depth < 5 && current !== undefined && current !== null; depth += 1) {
    const text = current instanceof Error ? errorText(current) : printable(current);
    if (text !== '' && !parts.some((part) => part.includes(text))) parts.push(text);
    current = current instanceof Error ? current.cause : undefined;
  }
  return oneLine(parts.join(': ')).trim();
}

function errorText(error: Error): string {
  if (error.message !== '') return error.message;
  // If a host name has several addresses and connecting fails, Node.js throws an AggregateError with an empty message.
  // Use the messages of the errors that it contains.
  const all: readonly unknown[] = error instanceof AggregateError ? error.errors : [];
  const texts = all.map((one) => (one instanceof Error ? one.message : printable(one)));
  return [...new Set(texts)].join(', ') || error.name;
}

function printable(value: unknown): string {
  if (typeof value === 'string') return value;
  try {
    // JSON.stringify returns undefined for functions and symbols, although its type says otherwise.
    const json = JSON.stringify(value) as string | undefined;
    return json ?? typeof value;
  } catch {
    // JSON.stringify throws if the value is a circular structure or a bigint.
    return typeof value;
  }
}

export function hasCode(error: unknown, ...codes: readonly ErrorCode[]): error is PgcmError {
  return error instanceof PgcmError && codes.includes(error.code);
}
