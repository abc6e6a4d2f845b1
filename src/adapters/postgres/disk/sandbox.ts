import { readdir, readlink } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { PgcmError } from '../../../domain/errors.js';
import type { Milliseconds } from '../../../domain/time.js';
import { exec } from '../../../util/exec.js';
import { isWithin } from '../../../util/files/folders.js';
import type { ServerOptions } from '../options.js';
import { exists, PLACE_NAME, resolved, LOST_AND_FOUND } from './layout.js';
import { preciousFolders } from './side-folders.js';
import { platform } from '../../../util/this-platform.js';

/**
 * A server on a copy runs as the same user as the live one, and follows every path in its WAL, links and settings. So it
 * runs in a mount namespace, made by bubblewrap, in which all files are read-only except for its own.
 */

export interface Sandbox {
  readonly writable: readonly string[];
  /** For each of these paths, the program sees another folder or file, and may write to it. */
  readonly redirects?: ReadonlyMap<string, string>;
  /** The kept data on which the program runs, if any. */
  readonly kept?: string;
}

/** The live server's shared memory is in /dev/shm, which is read-only too. */
export const SANDBOX_SETTINGS = { dynamic_shared_memory_type: 'sysv' } as const;

const START = ['bwrap', '--unshare-user', '--unshare-ipc'];
const ALL_READ_ONLY = ['--ro-bind', '/', '/'];
const DEVICES = ['/dev/null', '/dev/zero', '/dev/urandom'].flatMap((path) => ['--dev-bind', path, path]);
const PROBE_LIMIT: Milliseconds = 30_000;

/** @returns why this host cannot confine a server, with advice, or undefined */
export async function whyNoSandbox(signal: AbortSignal): Promise<string | undefined> {
  const args = [...START, ...ALL_READ_ONLY, ...DEVICES, '--chdir', '/', 'true'];
  const { status, stderr } = await exec('env', args, { signal, timeout: PROBE_LIMIT, what: 'bwrap' });
  if (status === 0) return undefined;
  return status === 127
    ? `bubblewrap is not installed. Run there: ${platform.commands.install('bubblewrap')}`
    : `bubblewrap fails (${stderr.trim().slice(0, 70)}). See "The sandbox" in docs/backups.md`;
}

/** @throws PgcmError `refused` */
export async function requireSandbox({ member }: ServerOptions, signal: AbortSignal): Promise<void> {
  const why = await whyNoSandbox(signal);
  if (why !== undefined)
    throw new PgcmError(
      'refused',
      `pgcm cannot keep a second server on ${member} away from live data, because ${why}`,
    );
}

/**
 * The words to put before a command line.
 * @param options those of the live member
 * @throws PgcmError `refused` if a writable folder contains data of that member
 */
export async function sandboxWords(options: ServerOptions, sandbox: Sandbox): Promise<readonly string[]> {
  const pairs = [...sandbox.writable.map((path) => [path, path] as const), ...(sandbox.redirects ?? [])];
  const precious = await preciousFolders(options, sandbox.kept);
  // A later entry for a path replaces an earlier one.
  const [shown, bound] = [new Map<string, Words>([['/', ALL_READ_ONLY]]), new Map<string, Words>()];
  const rebuilt = new Map<string, Words>();
  for (const pair of pairs) {
    const [path, source] = [await resolved(pair[0]), await resolved(pair[1])];
    const exposed = precious.find((one) => isWithin(one, source));
    if (exposed !== undefined)
      throw new PgcmError(
        'refused',
        `${options.member} has data in ${exposed}, so no other server may use ${source}`,
      );
    bound.set(path, ['--bind', source, path]);
    if (path === source) continue;
    // A read-only folder takes no new mount point. So it is replaced by one in memory, with the same entries.
    let above = path;
    while (!(await exists(above))) above = dirname(above);
    if (above !== path) rebuilt.set(above, above === '/' ? [] : ['--tmpfs', above]);
    for (const [entry, words] of await entriesOf(above)) shown.set(entry, words);
  }
  const mounts = [...new Map([...shown, ...rebuilt, ...bound])].sort(([a], [b]) => a.length - b.length);
  return [...START, ...mounts.flatMap(([, words]) => words), ...DEVICES, '--'];
}

type Words = readonly string[];

/** Shows what a mount on `folder` would hide, except for tablespaces. The repository may be there, for example. */
async function entriesOf(folder: string): Promise<ReadonlyMap<string, Words>> {
  const found = new Map<string, Words>();
  for (const entry of await readdir(folder, { withFileTypes: true }).catch(() => [])) {
    if (/^PG_\d/.test(entry.name) || PLACE_NAME.test(entry.name) || entry.name === LOST_AND_FOUND) continue;
    const path = join(folder, entry.name);
    found.set(
      path,
      entry.isSymbolicLink() ? ['--symlink', await readlink(path), path] : ['--ro-bind-try', path, path],
    );
  }
  return found;
}
