import { pino, type DestinationStream, type Logger } from 'pino';
import type { EventName } from '../../domain/events.js';
import type { Fields, Log } from '../../domain/log.js';

export interface LogOptions {
  /** Writes one line, which ends in a newline. */
  readonly write: (line: string) => void;
  readonly format: 'logfmt' | 'json';
}

/**
 * Creates the log of pgcm. Each event is one line with `ts`, `level`, `event`, `msg` and the fields of the event. The
 * caller chooses the format: logfmt for people, or JSON for programs.
 */
export function createLog({ write, format }: LogOptions): Log {
  const stream: DestinationStream = {
    write: format === 'json' ? write : (line) => write(`${toLogfmt(JSON.parse(line))}\n`),
  };
  const logger = pino(
    {
      base: null,
      messageKey: 'msg',
      timestamp: () => `,"ts":"${new Date().toISOString()}"`,
      formatters: { level: (label) => ({ level: label }) },
    },
    stream,
  );
  return wrap(logger, {});
}

/**
 * Returns a Log that adds the `common` fields to every event. A pino child logger is not suitable: if `common` and the
 * event had the same field, the child logger would write that field twice.
 */
function wrap(logger: Logger, common: Fields): Log {
  const at =
    (level: 'info' | 'warn' | 'error') =>
    (event: EventName, fields: Fields = {}, msg?: string): void =>
      logger[level]({ event, ...toJsonFields({ ...common, ...fields }) }, msg);
  return {
    info: at('info'),
    warn: at('warn'),
    error: at('error'),
    with: (fields) => wrap(logger, { ...common, ...fields }),
  };
}

/** Converts bigint values, because JSON has no bigint. Leaves out undefined fields. */
function toJsonFields(fields: Fields): Record<string, unknown> {
  return Object.fromEntries(
    Object.entries(fields)
      .filter(([, value]) => value !== undefined)
      .map(([key, value]) => [key, typeof value === 'bigint' ? toJsonValue(value) : value]),
  );
}

/** Converts the value to a number. Values above 2^53 become strings, because a JSON number would lose precision. */
function toJsonValue(value: bigint): number | string {
  return Number.isSafeInteger(Number(value)) ? Number(value) : String(value);
}

/** Formats a log record as `ts=... event=... key="some text"`, always on one line. */
export function toLogfmt(record: unknown): string {
  if (typeof record !== 'object' || record === null) return String(record);
  const { ts, level, event, ...rest } = record as Record<string, unknown>;
  // Leave out `level=info`, so that the other levels stand out.
  const shown = { ts, ...(level === 'info' ? {} : { level }), event, ...rest };
  return Object.entries(shown)
    .filter(([, value]) => value !== undefined)
    .map(([key, value]) => `${key}=${logfmtValue(value)}`)
    .join(' ');
}

function logfmtValue(value: unknown): string {
  const text = typeof value === 'string' ? value : JSON.stringify(value);
  // A value that needs quotes is written as a JSON string. JSON.stringify does not escape the control characters from
  // U+007F to U+009F, so they are escaped here.
  return /^[^\s"=\\\p{Cc}]+$/u.test(text)
    ? text
    : JSON.stringify(text).replace(
        /[\u007f-\u009f]/g,
        (c) => `\\u${c.charCodeAt(0).toString(16).padStart(4, '0')}`,
      );
}
