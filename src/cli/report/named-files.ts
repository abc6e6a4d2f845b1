import { stat, type FileHandle } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { settingsOf } from '../../adapters/pgbouncer/endpoints/derive.js';
import { hasCode, PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { exec } from '../../util/exec.js';
import { folderOwner, openGuarded, type Chooser } from '../../util/files/guarded-paths.js';
import { ifExists } from '../../util/files/if-exists.js';
import { LARGE_FILE } from '../../util/files/user-file.js';
import { runWithDeadline } from '../../util/time/deadline.js';

/** Reads the files of other programs for a report. Root packs no file for a user who could not read it. */

const LIMIT: Milliseconds = 30_000;
const LOG_BYTES = 1_024 ** 2;

/** On Debian, and in PostgreSQL's own RPM packages. */
const BOUNCER_USERS = ['postgres', 'pgbouncer'] as const;

interface Settings {
  readonly text: string;
  /** The users who can change the text. */
  readonly authors: readonly Chooser[];
}

/** A configuration file, with the rights of its folder's owner. */
export async function settingsFile(path: string, signal: AbortSignal): Promise<Settings | undefined> {
  return reading(path, signal, async () => {
    const owner = await folderOwner(path);
    return withFile(path, owner, async (file) => ({
      text: await lastLines(file, LARGE_FILE),
      authors: [...new Set([...owner, await file.stat()].map(({ uid }) => uid))].map((uid) => ({
        uid,
        role: `can name any file in ${path}`,
      })),
    }));
  });
}

/** The last whole lines of a log file. */
export function tail(
  path: string,
  signal: AbortSignal,
  namedBy: readonly Chooser[] = [],
): Promise<string | undefined> {
  return reading(path, signal, () => withFile(path, namedBy, (file) => lastLines(file, LOG_BYTES)));
}

/** The log of PostgreSQL's logging collector. */
export async function collectorLog(data: string, signal: AbortSignal): Promise<string | undefined> {
  const current = await settingsFile(join(data, 'current_logfiles'), signal);
  const file = /^stderr (.+)$/m.exec(current?.text ?? '')?.[1];
  return file && tail(resolve(data, file), signal, current?.authors);
}

/** @param otherwise reads the log of a PgBouncer that has no `logfile` */
export async function bouncerLog(
  ini: string,
  signal: AbortSignal,
  otherwise: () => Promise<string>,
): Promise<string | undefined> {
  const settings = await settingsFile(ini, signal);
  const { logfile = '' } = settingsOf(settings?.text ?? '');
  if (logfile === '') return otherwise();
  return tail(logfile, signal, settings?.authors).catch(async (error: unknown) => {
    if (!hasCode(error, 'refused')) throw error;
    // pgcm proxy writes pgbouncer.ini, but may not read the log, which belongs to PgBouncer's user.
    const { uid } = await stat(logfile);
    const { stdout: owner } = await exec('id', ['-nu', String(uid)], { signal, timeout: LIMIT });
    if (!BOUNCER_USERS.some((name) => name === owner.trim())) throw error;
    return tail(logfile, signal, [{ uid, role: 'runs PgBouncer' }]);
  });
}

function reading<T>(path: string, signal: AbortSignal, read: () => Promise<T>): Promise<T | undefined> {
  return runWithDeadline(`reading ${path}`, LIMIT, signal, () => ifExists(read()));
}

async function withFile<T>(
  path: string,
  namedBy: readonly Chooser[],
  read: (file: FileHandle) => Promise<T>,
): Promise<T> {
  if (!(await stat(path)).isFile()) throw new PgcmError('refused', `${path} is not a regular file`);
  const file = await openGuarded(path, namedBy);
  return read(file).finally(() => file.close());
}

async function lastLines(file: FileHandle, most: number): Promise<string> {
  const { size } = await file.stat();
  const from = Math.max(0, size - most);
  const { buffer, bytesRead } = await file.read(Buffer.alloc(size - from), 0, size - from, from);
  const text = buffer.toString('utf8', 0, bytesRead);
  return from === 0 ? text : text.replace(/^[^\n]*\n?/, '');
}
