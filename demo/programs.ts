/** Finds PostgreSQL, etcd and PgBouncer, or downloads them. Changes nothing outside of the cache folder. */
import { execFile } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync } from 'node:fs';
import { homedir, machine } from 'node:os';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { messageOf, PlaygroundError } from '../playground/errors.js';
import { releaseOfThisRoot } from '../playground/release.js';
import { packageFile } from '../src/util/files/package-root.js';

export interface Programs {
  /** The folder of PostgreSQL's programs. */
  readonly postgres: string;
  readonly etcd: string;
  readonly pgbouncer: string;
  /** The default is the build of this checkout. */
  readonly pgcm?: string;
  /** A value for LD_LIBRARY_PATH: the folders that contain the downloaded shared libraries. */
  readonly libraries: string;
}

/** The result of a search in PATH: the programs, or the lines that say what to install. */
export interface Search {
  readonly programs?: Omit<Programs, 'libraries'>;
  readonly problems: readonly string[];
}

/** What this file uses of preflight.mjs, which is not compiled. */
export interface DemoPreflight {
  readonly canDownload: () => boolean;
  readonly findInstalled: (folders?: readonly string[]) => Search;
}

const packages = ['postgresql', 'etcd-server', 'pgbouncer'];
const downloadDeadlineMs = 10 * 60_000;

/**
 * Prefers Debian's packages, because pgcm is tested with them. Where it cannot download them, it searches PATH.
 * @throws PlaygroundError that names what to install
 */
export async function findPrograms(tell: (line: string) => void, signal: AbortSignal): Promise<Programs> {
  const cache = join(process.env['XDG_CACHE_HOME'] || join(homedir(), '.cache'), 'pgcm-demo');
  const unpacked = join(cache, releaseOfThisRoot() || 'packages');
  const found = look(unpacked);
  if (found !== undefined) return found;
  const preflight = (await import(pathToFileURL(packageFile('demo', 'preflight.mjs')).href)) as DemoPreflight;
  const advice: string[] = [];
  if (preflight.canDownload()) {
    tell(`downloading PostgreSQL, etcd and PgBouncer to ${unpacked} (only once; nothing is installed)`);
    try {
      return await download(unpacked, signal);
    } catch (error) {
      signal.throwIfAborted();
      tell(`the download failed: ${/^E: .*/m.exec(messageOf(error))?.[0] ?? messageOf(error)}`);
      advice.push('Or run "sudo apt-get update", and let the demo try the download again.');
    }
  }
  const { programs, problems } = preflight.findInstalled();
  if (programs === undefined) throw new PlaygroundError([...problems, ...advice].join('\n'));
  tell(`using ${join(programs.postgres, 'postgres')}, ${programs.etcd} and ${programs.pgbouncer}`);
  return { ...programs, libraries: process.env['LD_LIBRARY_PATH'] ?? '' };
}

/**
 * Looks for each program where Debian puts it: on this machine first, then in the folder `unpacked`.
 * @returns undefined if a program is missing
 */
function look(unpacked: string): Programs | undefined {
  const find = (paths: readonly string[]): string | undefined =>
    ['/', unpacked].flatMap((root) => paths.map((path) => join(root, path))).find((path) => existsSync(path));
  const postgres = find([18, 17, 16, 15, 14].map((version) => `usr/lib/postgresql/${version}/bin/postgres`));
  const etcd = find(['usr/bin/etcd', 'usr/local/bin/etcd']);
  const pgbouncer = find(['usr/sbin/pgbouncer']);
  if (postgres === undefined || etcd === undefined || pgbouncer === undefined) return undefined;
  const libraries = ['usr/lib', 'lib'].map((folder) => join(unpacked, folder, `${machine()}-linux-gnu`));
  return { postgres: dirname(postgres), etcd, pgbouncer, libraries: libraries.join(':') };
}

/** Downloads the packages that this machine lacks, including dependencies, and unpacks them into `folder`. */
async function download(folder: string, signal: AbortSignal): Promise<Programs> {
  mkdirSync(dirname(folder), { recursive: true });
  const unfinished = mkdtempSync(`${folder}-`);
  const run = (file: string, args: readonly string[]) =>
    promisify(execFile)(file, args, {
      cwd: unfinished,
      env: { ...process.env, LC_ALL: 'C' },
      signal,
      timeout: downloadDeadlineMs,
    });
  try {
    const plan = await run('apt-get', ['install', '--simulate', '--no-install-recommends', ...packages]);
    // Skip LLVM, the largest package. PostgreSQL needs it only for JIT, which the demo turns off.
    const missing = [...plan.stdout.matchAll(/^Inst (?!libllvm)(\S+)/gm)].map(([, name = '']) => name);
    await run('apt-get', ['download', ...missing]);
    for (const file of readdirSync(unfinished)) await run('dpkg', ['--extract', file, 'root']);
    rmSync(folder, { recursive: true, force: true });
    renameSync(join(unfinished, 'root'), folder);
    const programs = look(folder);
    if (programs === undefined)
      throw new Error(`the packages ${packages.join(', ')} lack a binary, or are too old`);
    return programs;
  } finally {
    rmSync(unfinished, { recursive: true });
  }
}
