import { events, type EventName } from './events.js';

/** The fields of a log line, in addition to `ts`, `event` and `msg`. */
export type Fields = Readonly<
  Record<string, string | number | boolean | bigint | readonly string[] | undefined>
>;

/** A structured logger. `event` is a fixed name that programs can match, and `msg` is a text for people. */
export interface Log {
  info(event: EventName, fields?: Fields, msg?: string): void;
  warn(event: EventName, fields?: Fields, msg?: string): void;
  error(event: EventName, fields?: Fields, msg?: string): void;
  /** Returns a log that adds these fields to every line. */
  with(fields: Fields): Log;
}

const [DEFAULT_MANAGER_NAME = ''] = events.clusterManagerError.split('.');

/**
 * Some event names contain the name of the default cluster manager. Returns a log that uses the name of the current
 * cluster manager instead. For example, a native cluster logs `events.clusterManagerError` as `native.error`.
 */
export function managerLog(log: Log, manager: () => string | undefined): Log {
  const named = (event: EventName): EventName =>
    event
      .split('.')
      .map((part) => (part === DEFAULT_MANAGER_NAME ? (manager() ?? part) : part))
      .join('.') as EventName;
  return {
    info: (event, fields, text) => log.info(named(event), fields, text),
    warn: (event, fields, text) => log.warn(named(event), fields, text),
    error: (event, fields, text) => log.error(named(event), fields, text),
    with: (fields) => managerLog(log.with(fields), manager),
  };
}

/** A log that discards everything, for commands that print errors themselves. */
export const silentLog: Log = {
  info: () => undefined,
  warn: () => undefined,
  error: () => undefined,
  with: () => silentLog,
};
