import { readdir, readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { PgcmError } from '../../../domain/errors.js';
import { exec, type ExecResult, type ExecOptions } from '../../../util/exec.js';
import type { ServerOptions } from '../options.js';
import { KILL_LIMIT, killProcesses, DATA_DIRECTORY_VARIABLE } from './processes.js';
import { fileCache } from '../../../util/files/file-cache.js';
import { succeeds } from '../../../util/outcomes.js';
import { usualBinDirs } from '../../../domain/platform/platforms.js';

/** In postgres-bin-dir, this stands for the major version. */
export const VERSION_PLACEHOLDER = '%v';

/**
 * Returns the path of a PostgreSQL program, such as pg_rewind, for the major version of the data directory. If there is
 * no data directory yet, uses the newest installed version.
 */
export async function programOf(
  options: Pick<ServerOptions, 'binDir' | 'dataDirectory'>,
  name: string,
  wanted?: number,
): Promise<string> {
  const { binDir, dataDirectory } = options;
  if (binDir !== '' && !binDir.includes(VERSION_PLACEHOLDER)) return join(binDir, name);
  const version =
    wanted?.toString() ?? (await fileCache.read(join(dataDirectory, 'PG_VERSION')).then(String, () => ''));
  const installed = await installedVersions(binDir === '' ? usualBinDirs(VERSION_PLACEHOLDER) : [binDir]);
  const found =
    version === '' ? installed[0] : installed.find((one) => one.version === Number.parseInt(version, 10));
  if (found !== undefined) return join(found.folder, name);
  // PG_VERSION may be damaged, and a rebuild needs the programs all the same.
  const witnessed = wanted === undefined ? await versionOfDatabases(dataDirectory) : undefined;
  if (witnessed !== undefined) return programOf(options, name, Number(witnessed));
  throw new PgcmError(
    'refused',
    `PostgreSQL ${version.trim()} is not installed in the usual directories: install it, or set postgres-bin-dir`,
  );
}

/** The major version in the copy of PG_VERSION that each database has. */
export async function versionOfDatabases(dataDirectory: string): Promise<string | undefined> {
  const base = join(dataDirectory, 'base');
  for (const database of await readdir(base).catch(() => [])) {
    const text = await readFile(join(base, database, 'PG_VERSION'), 'utf8').catch(() => '');
    if (/^\d+\n$/.test(text)) return text.trim();
  }
  return undefined;
}

interface Installed {
  readonly version: number;
  readonly folder: string;
}

/** The newest version comes first. A folder alone does not count, because the packages of the client create it too. */
export async function installedVersions(places: readonly string[]): Promise<readonly Installed[]> {
  const found: Installed[] = [];
  for (const place of places) {
    const above = place.slice(0, place.lastIndexOf('/', place.indexOf(VERSION_PLACEHOLDER)) + 1);
    for (const number of new Set((await readdir(above).catch(() => [])).join('/').match(/\d+/g))) {
      const folder = place.replaceAll(VERSION_PLACEHOLDER, number);
      if (await succeeds(stat(join(folder, 'postgres')))) found.push({ version: Number(number), folder });
    }
  }
  return found.sort((a, b) => b.version - a.version);
}

export interface RunOptions {
  readonly signal: AbortSignal;
  readonly timeout: ExecOptions['timeout'];
  /** The standard input. */
  readonly input?: string;
  /** Called with each chunk that the program writes to stderr. */
  readonly onError?: (text: string) => void;
}

/**
 * Runs a program, such as pg_rewind, that changes the data directory while PostgreSQL is stopped. Does not throw if the
 * program fails: the result contains the exit status. The program and its children do not outlive this call, even if
 * the call is aborted. But if pgcm itself is killed, the program keeps running. The next pgcm process then kills the
 * program before touching the data directory.
 * @throws PgcmError in the same cases as `exec`
 */
export async function runOnData(
  options: ServerOptions,
  name: string,
  args: readonly string[],
  { signal, ...more }: RunOptions,
): Promise<ExecResult> {
  const program = await programOf(options, name);
  // Without LC_ALL=C, PostgreSQL would translate its messages, and `reasonIn` would not find the error line.
  const environment = ['LC_ALL=C', `${DATA_DIRECTORY_VARIABLE}=${options.dataDirectory}`];
  try {
    return await exec('env', [...environment, program, ...args], {
      ...more,
      signal,
      // Keep the arguments out of error messages: they contain long connection strings.
      what: `${name} for ${options.dataDirectory}`,
      // Allow a lot of output: pg_basebackup prints its progress every second, and may run for days.
      maxOutput: 256 * 1024 * 1024,
    });
  } catch (error) {
    // `exec` kills the program, but waits only briefly for it to exit. Make sure that the program is really gone.
    await killProcesses(options.dataDirectory, KILL_LIMIT, new AbortController().signal);
    throw error;
  }
}

/**
 * Returns the output line that says why a PostgreSQL program failed. The reason is not always on the last line, because
 * the program may print more while it cleans up.
 */
export function reasonIn({ stdout, stderr, status }: ExecResult): string {
  const lines = `${stdout}\n${stderr}`.split('\n').filter((line) => line.trim() !== '');
  const line = lines.find((one) => /\b(error|FATAL|PANIC): /.test(one)) ?? lines.at(-1);
  return line?.trim().slice(0, 400) ?? `it printed nothing and exited with status ${status}`;
}
