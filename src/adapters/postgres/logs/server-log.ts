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

/** The time of a file is coarser than that of a line. */
const MTIME_SLACK = 2_000;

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
  let [room, cutAt]: [number, number | undefined] = [MOST_LOG_BYTES, undefined];
  for (const file of (await filesOf(log).catch(failed("PostgreSQL's log"))) ?? []) {
    if (file.changed + MTIME_SLACK < span.since) break;
    if (room <= 0) cutAt ??= entries[0]?.at;
    // The postmaster's file and the collector's overlap in time, so a cut in one does not end the search.
    const since: number = cutAt ?? span.since;
    if (file.changed + MTIME_SLACK < since) break;
    const part = { since, until: span.until, most: Math.max(room, MOST_LOG_BYTES / 4) };
    const found = await entriesOf(file, part, clock, signal).catch(failed(file.path));
    entries = [...(found?.entries ?? []), ...entries];
    room -= found?.entries.reduce((sum, { text }) => sum + text.length, 0) ?? 0;
    cutAt = found?.cutAt ?? cutAt;
  }
  return excerptOf(entries, cutAt, problems);
}

async function entriesOf(
  { path, format, changed }: LogFile,
  part: LogSpan & { readonly most: number },
  clock: LogClock,
  signal: AbortSignal,
): Promise<Omit<LogExcerpt, 'problems'>> {
  const timeIn = (text: string): number | undefined =>
    format(text.slice(text.indexOf('\n') + 1), clock).find(({ at }) => at !== undefined)?.at;
  const { bytes, isFromStart, isCut } = await readWindow(path, { ...part, timeIn }, signal);
  // The other formats skip an incomplete first entry themselves.
  const read = format(bytes.toString(), clock).slice(isFromStart || format !== logFormats.stderr ? 0 : 1);
  const first = read.find(({ at }) => at !== undefined)?.at;
  if (first === undefined && read.some(({ text }) => /\p{Lu}{3} ?: {2}/u.test(text)))
    throw new Error('its lines have no times. Add %m to log_line_prefix');
  const start = first ?? Math.floor(changed);
  return {
    entries: dated(read, start).filter(({ at }) => at >= part.since && at <= part.until),
    cutAt: isCut && start >= part.since ? Math.min(part.until, start) : undefined,
  };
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
