import { textOfLog } from '../../../util/text/postgres-texts.js';
import { piecesOf } from '../output/log-pieces.js';

/**
 * Finds in PostgreSQL's log why the server has ended. The result goes to etcd, so it never comes from a line that quotes
 * a statement, even if that statement looks like a line of the log.
 */

interface Entry {
  /** From log_line_prefix. */
  readonly prefix: string;
  /** Empty for the output before the log is set up, such as an error of the dynamic linker. */
  readonly severity: string;
  /** Its first line. */
  readonly message: string;
  readonly whole: string;
}

const LINE =
  /^(.*?)\b(DEBUG\d?|LOG|INFO|NOTICE|WARNING|ERROR|FATAL|PANIC|DETAIL|HINT|QUERY|CONTEXT|LOCATION|STATEMENT): +(.*)$/s;

/** In another language, a statement cannot be told from an error. So such lines are left out. */
const FOREIGN = /\p{Lu}{3,} ?: {2}/u;

function entriesOf(text: string): readonly Entry[] {
  // Of a client's backend, only a PANIC concerns the server. No statement can raise one.
  const pieces = piecesOf(text).filter(
    ({ text: whole, writer, mayBeForged }) =>
      !mayBeForged && (writer === 'server' || (writer === 'client' && LINE.exec(whole)?.[2] === 'PANIC')),
  );
  const lines = pieces.map((piece) => piece.text).filter((whole) => /^(?!\t).*\S/.test(whole));
  return lines.map((whole) => {
    const [line = ''] = whole.split('\n', 1);
    const [, prefix = '', severity = '', message = line] = LINE.exec(line) ?? [];
    return FOREIGN.test(severity === '' ? line : prefix)
      ? { prefix: '', severity: 'foreign', message: '', whole }
      : { prefix, severity, message: message.trim(), whole };
  });
}

const isLog =
  (pattern: RegExp) =>
  ({ severity, message }: Entry): boolean =>
    severity === 'LOG' && pattern.test(message);

/** These only end one client, the archiver or the WAL receiver. They often follow the error that has ended the server. */
const OF_OTHERS =
  /^(the database system is|archive command|terminating (connection|walreceiver|autovacuum|background worker|logical)|could not (connect to the primary|receive data from WAL|start WAL streaming|send data to)|connection to client lost|streaming replication receiver|no pg_hba\.conf entry|\w+ authentication failed|sorry, too many|(role|database) ".*" does not exist)/;

/** Lines that PostgreSQL logs before "configuration file contains errors", which alone would not help. */
const CONFIGURATION_ERROR =
  /^(syntax error|unrecognized configuration parameter|invalid value for parameter|could not open configuration|\S+ (\w+ )?is outside the valid range|parameter ".*" requires)/;

const STARTUP_ENDED = /^startup process \(PID (\d+)\) (exited|was terminated)/;

function errorIn(entries: readonly Entry[]): string | undefined {
  const isFatal = ({ severity, message }: Entry): boolean =>
    (severity === 'FATAL' || severity === 'PANIC') && !OF_OTHERS.test(message);
  const pid = STARTUP_ENDED.exec(entries.findLast(isLog(STARTUP_ENDED))?.message ?? '')?.[1];
  const ofStartup = entries.findLastIndex((one) => isFatal(one) && one.prefix.includes(`[${pid ?? 'none'}]`));
  const at = ofStartup >= 0 ? ofStartup : entries.findLastIndex(isFatal);
  const [error, next] = [entries[at], entries[at + 1]];
  if (error === undefined) return undefined;
  const detail = next?.severity === 'DETAIL' ? next : undefined;
  const cause = error.message.includes('contains errors') ? entries.find(isLog(CONFIGURATION_ERROR)) : detail;
  return `${error.severity}:  ${error.message}${cause === undefined ? '' : `: ${cause.message}`}`;
}

/** What the postmaster itself says when a start fails without a FATAL message. */
const GAVE_UP =
  /^(startup process|aborting startup|shutting down|database system is shut down|could not |invalid )/;

/** The error that has ended a start, with its details. Empty if the text has none. */
export function lastError(text: string): string {
  const entries = entriesOf(text);
  const other = entries.findLast(({ severity }) => severity === '') ?? entries.find(isLog(GAVE_UP));
  return errorIn(entries) ?? other?.message ?? '';
}

/** The postmaster logs one of these lines when it begins to run, and when it is asked to stop. */
const ORDERLY = /^(starting PostgreSQL|database system is ready to accept|received \w+ shutdown request)/;
const CRASH = /^[\w ]+(?:"[^"]*")? \(PID \d+\) (was terminated by|exited with exit code [2-9])/;

/** Why the server has died since its last start. Undefined if it runs, or was asked to stop. */
export function lastDeath(text: string): string | undefined {
  const all = entriesOf(text);
  const since = all.findLastIndex(isLog(ORDERLY));
  const last = all.slice(since + 1);
  const crash = last.find((one) => one.severity === 'PANIC' || isLog(CRASH)(one));
  if (crash !== undefined) return crash.severity === 'PANIC' ? `PANIC:  ${crash.message}` : crash.message;
  const ended = last.find(isLog(STARTUP_ENDED));
  if (ended === undefined) return undefined;
  // The postmaster may announce "ready" just after the replay has failed.
  return (
    errorIn(last) ??
    errorIn(all.slice(Math.max(0, all.findLastIndex(isLog(/^starting PostgreSQL/))))) ??
    ended.message
  );
}

/** The errors of a WAL receiver that quote no connection string, which can have a password. */
const OF_RECEIVER =
  /^(could not (connect to the primary|start WAL streaming|receive (data from WAL|database system identifier|timeline history))|streaming replication receiver|terminating walreceiver due to timeout|database system identifier differs|highest timeline \d+ of the primary)/;

const BEGINS_ANEW = /^(starting PostgreSQL|(re)?started (streaming WAL|WAL streaming)|selected new timeline)/;

/** The last error of the WAL receiver. Undefined if it has streamed without one since, or PostgreSQL was started again. */
export function lastReceiverError(text: string): string | undefined {
  const all = entriesOf(text);
  return all
    .slice(all.findLastIndex(isLog(BEGINS_ANEW)) + 1)
    .findLast(({ severity, message }) => severity === 'FATAL' && OF_RECEIVER.test(message))?.message;
}

export interface WorkerError {
  /** These two may quote a row, so they must not be shown. */
  readonly message: string;
  readonly context: string;
  readonly shown: string;
}

const WORKER_FAILED = /^background worker "logical replication[\w ]*" \(PID (\d+)\) exited/;

/** The errors that have ended workers of logical replication. */
export function workerErrors(text: string): readonly WorkerError[] {
  const entries = entriesOf(text);
  return entries.flatMap((entry, at) => {
    const pid = entry.severity === 'LOG' ? WORKER_FAILED.exec(entry.message)?.[1] : undefined;
    if (pid === undefined) return [];
    const own = entries.slice(0, at).filter(({ prefix }) => prefix.split(/\D/).includes(pid));
    const error = own.findLastIndex((one) => one.severity === 'ERROR');
    if (error < 0) return [];
    const context = own.slice(error).find((one) => one.severity === 'CONTEXT')?.whole ?? '';
    const message = own[error]?.message ?? '';
    return { message, context, shown: textOfLog(message, context) };
  });
}
