import { readdir, readFile, stat } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import { describeError } from '../../../domain/errors.js';
import {
  excerptOf,
  MOST_LOG_BYTES,
  type LogEntry,
  type LogExcerpt,
  type LogSpan,
} from '../../../domain/observation/logs.js';
import { ifExists } from '../../../util/files/if-exists.js';
import { readWindow } from './file-window.js';
import { dated, LogClock, logFormats, type LogFormat } from './formats.js';

export interface ServerLog {
  readonly dataDirectory: string;
  /** Where the postmaster's output goes. */
  readonly logFile: string;
  /** log_timezone and log_destination. Empty if the server does not answer. */
  readonly zone: string;
  readonly destination: string;
}

interface LogFile {
  readonly path: string;
  readonly format: LogFormat;
  readonly changed: number;
}

/** What PostgreSQL has logged in a span of time, also into rotated files. A failure is part of the result. */
export async function readServerLog(log: ServerLog, span: LogSpan, signal: AbortSignal): Promise<LogExcerpt> {
  const clock = new LogClock(log.zone);
  const problems: string[] = [];
  if (log.destination !== '' && !/stderr|csvlog|jsonlog/i.test(log.destination))
    problems.push(`PostgreSQL logs only to ${log.destination}. Add stderr to log_destination`);
  const failed =
    (path: string) =>
    (error: unknown): undefined =>
      void problems.push(`${path}: ${describeError(error)}`);
  let entries: readonly LogEntry[] = [];
  let room = MOST_LOG_BYTES;
  for (const { path, format, changed } of (await filesOf(log).catch(failed("PostgreSQL's log"))) ?? []) {
    // A file's time is coarser than that of a line.
    if (changed < span.since - 2_000) break;
    const timeIn = (text: string): number | undefined =>
      format(text.slice(text.indexOf('\n') + 1), clock).find(({ at }) => at !== undefined)?.at;
    const most = Math.max(room, MOST_LOG_BYTES / 4);
    const window = await readWindow(path, { ...span, timeIn, most }, signal).catch(failed(path));
    if (window === undefined) continue;
    const read = format(window.bytes.toString(), clock).slice(
      window.isFromStart || format !== logFormats.stderr ? 0 : 1,
    );
    const all = dated(read);
    if (all.length === 0 && read.length > 0) problems.push(`${path} has no times. Add %m to log_line_prefix`);
    const wanted = all.filter(({ at }) => at >= span.since && at <= span.until);
    entries = [...wanted, ...entries];
    room -= wanted.reduce((sum, { text }) => sum + text.length, 0);
    const first = all[0]?.at ?? changed;
    if ((window.isCut && first >= span.since) || room <= 0)
      return excerptOf(entries, Math.min(span.until, first), problems);
  }
  return excerptOf(entries, undefined, problems);
}

/** The newest comes first. */
async function filesOf({ dataDirectory, logFile }: ServerLog): Promise<readonly LogFile[]> {
  const current = (await ifExists(readFile(join(dataDirectory, 'current_logfiles'), 'utf8'))) ?? '';
  const [collector] = Object.entries(logFormats).flatMap(([name, format]) => {
    const path = new RegExp(`^${name} (.+)$`, 'm').exec(current)?.[1];
    return path === undefined ? [] : [{ path: resolve(dataDirectory, path), format }];
  });
  const found = [
    ...(await siblingsOf(logFile, RegExp.escape(basename(logFile)), logFormats.stderr)),
    ...(collector
      ? await siblingsOf(collector.path, shapeOf(basename(collector.path)), collector.format)
      : []),
  ];
  if (found.length === 0) throw new Error(`there is no file ${logFile}`);
  return [...new Map(found.map((file) => [file.path, file])).values()].sort((a, b) => b.changed - a.changed);
}

/** A pattern for all names that log_filename gives. */
function shapeOf(name: string): string {
  const parts = name.split(
    /(\d+|(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun|Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec)[a-z]*)/,
  );
  return parts.map((part, at) => (at % 2 === 0 ? RegExp.escape(part) : '(?:\\d+|[A-Z][a-z]+)')).join('');
}

/** The files with such a name, and what logrotate has made of them. */
async function siblingsOf(path: string, pattern: string, format: LogFormat): Promise<readonly LogFile[]> {
  const matching = new RegExp(`^${pattern}(?:[.-]\\d[\\d-]*)?(?:\\.gz)?$`);
  const names = ((await ifExists(readdir(dirname(path)))) ?? []).filter((name) => matching.test(name));
  const files: LogFile[] = [];
  for (const one of names.map((name) => join(dirname(path), name))) {
    const found = await ifExists(stat(one));
    if (found !== undefined) files.push({ path: one, format, changed: found.mtimeMs });
  }
  return files;
}
