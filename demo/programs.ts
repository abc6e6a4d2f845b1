/** Finds PostgreSQL, etcd and PgBouncer, or downloads them. Changes nothing outside of the cache folder. */
import { execFile } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync } from 'node:fs';
import { homedir, machine } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { messageOf, PlaygroundError } from '../playground/errors.js';
import { releaseOfThisRoot } from '../playground/release.js';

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

const packages = ['postgresql', 'etcd-server', 'pgbouncer'];
const downloadDeadlineMs = 10 * 60_000;

/** @throws PlaygroundError if a program is missing, and cannot be downloaded */
export async function findPrograms(tell: (line: string) => void, signal: AbortSignal): Promise<Programs> {
  const cache = join(process.env['XDG_CACHE_HOME'] || join(homedir(), '.cache'), 'pgcm-demo');
  const unpacked = join(cache, releaseOfThisRoot());
  const found = look(unpacked);
  if (found !== undefined) return found;
  tell(`downloading PostgreSQL, etcd and PgBouncer to ${unpacked} (only once; nothing is installed)`);
  mkdirSync(cache, { recursive: true });
  await download(unpacked, signal);
  const downloaded = look(unpacked);
  if (downloaded !== undefined) return downloaded;
  throw new PlaygroundError(
    `a program is still missing after the download to ${unpacked}. Install ${packages.join(', ')}`,
  );
}

/**
 * Looks for each program on this machine first, then in the folder `unpacked`.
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
async function download(folder: string, signal: AbortSignal): Promise<void> {
  const unfinished = mkdtempSync(`${folder}-`);
  const run = (file: string, args: readonly string[]) =>
    promisify(execFile)(file, args, {
      ...{ cwd: unfinished, env: { ...process.env, LC_ALL: 'C' }, signal, timeout: downloadDeadlineMs },
    });
  try {
    const plan = await run('apt-get', ['install', '--simulate', '--no-install-recommends', ...packages]);
    // Skip LLVM, the largest package. PostgreSQL needs it only for JIT, which the demo turns off.
    const missing = [...plan.stdout.matchAll(/^Inst (?!libllvm)(\S+)/gm)].map(([, name = '']) => name);
    await run('apt-get', ['download', ...missing]);
    for (const file of readdirSync(unfinished)) await run('dpkg', ['--extract', file, 'root']);
    rmSync(folder, { recursive: true, force: true });
    renameSync(join(unfinished, 'root'), folder);
  } catch (error) {
    signal.throwIfAborted();
    const why = /^E: .*/m.exec(messageOf(error))?.[0] ?? messageOf(error);
    throw new PlaygroundError(
      `cannot download the packages ${packages.join(', ')}: ${why}\n` +
        'Run "sudo apt-get update", and then start the demo again',
    );
  } finally {
    rmSync(unfinished, { recursive: true });
  }
}
