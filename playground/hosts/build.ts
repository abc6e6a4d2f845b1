import { createHash } from 'node:crypto';
import { existsSync, readdirSync, renameSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { packagesForLocalNode } from '../host-node.js';
import { buildError, lockCache, runBuildScript } from '../layer.js';
import { cacheRoot, makePrivate, type PlaygroundPaths } from '../paths.js';
import type { Release } from '../release.js';

/** Part of the cache key. Increase it to force a new build after you have changed what hosts-build.sh installs. */
const recipe = 1;

/** The playground's hosts can install these packages and their dependencies without network access. */
const packages = [
  ...['postgresql', 'pgbouncer', 'etcd-server', 'etcd-client', 'openssl', 'keepalived', 'lintian'],
  ...['pgbackrest', 'bubblewrap', 'nftables', 'awscli', 'rclone'],
  ...packagesForLocalNode(),
];

const deadlineMs = 30 * 60_000;
/**
 * How many builds stay in the cache for each Debian release. The previous build is kept because another playground
 * might still be using it.
 */
const kept = 2;

/** Debian packages that are installed on the hosts from the start. */
export interface Preinstalled {
  /** Each name has its own cache folder, so that the builds do not evict each other. */
  readonly name: string;
  readonly packages: readonly string[];
}

export interface BuildContext {
  readonly environment: NodeJS.ProcessEnv;
  readonly paths: PlaygroundPaths;
  readonly log: (line: string) => void;
  readonly signal: AbortSignal;
}

export interface BuildRequest extends BuildContext {
  readonly release: Release;
  readonly preinstalled?: Preinstalled | undefined;
}

export interface CachedBuild {
  /** Debian's code name. */
  readonly release: string;
  /** The folder in the release's cache. */
  readonly name: string;
  /** In playground/sh. It begins with the arguments of hosts-build.sh, up to RELEASE, and makes DIRECTORY/result. */
  readonly script: string;
  readonly args: readonly string[];
  /** All that the result depends on. */
  readonly key: readonly string[];
  readonly timeoutMs?: number;
}

/**
 * Returns the folder with the Debian root file system that the hosts boot from. If this file system is not cached,
 * hosts-build.sh builds it first. The build needs network access.
 */
export function ensureBuild(request: BuildRequest): Promise<string> {
  const { release, preinstalled } = request;
  const installed = preinstalled?.packages ?? [];
  return cachedBuild(request, {
    release: release.name,
    name: preinstalled?.name ?? '',
    script: 'hosts-build.sh',
    args: [installed.join(','), ...packages],
    key: [String(recipe), ...packages, ...installed],
  });
}

/** @returns the folder with the script's result. Runs the script only if that folder is not in the cache. */
export async function cachedBuild(context: BuildContext, build: CachedBuild): Promise<string> {
  const { environment, paths, log, signal } = context;
  const { release, timeoutMs = deadlineMs } = build;
  const cache = join(cacheRoot(environment), 'hosts', release, build.name);
  const key = createHash('sha256').update(build.key.join('\n')).digest('hex').slice(0, 16);
  const finished = join(cache, 'builds', key);
  for (const folder of ['archives', 'builds']) makePrivate(join(cache, folder));
  const lock = await lockCache(cache, paths, log, signal);
  try {
    if (existsSync(finished)) return finished;
    log(`installing Debian ${release} for the hosts into ${cache} (only once)`);
    const building = join(cache, 'building');
    rmSync(building, { recursive: true, force: true });
    makePrivate(building);
    const logFile = join(cache, 'build.log');
    const status = await runBuildScript(
      build.script,
      ['--mount', '--pid', '--ipc', '--uts'],
      [building, join(cache, 'archives'), release, ...build.args],
      { paths, log, signal: AbortSignal.any([signal, lock.lost]), timeoutMs, logFile },
    );
    if (status !== 0) throw buildError(`the installation of Debian ${release} failed`, logFile);
    renameSync(join(building, 'result'), finished);
    rmSync(building, { recursive: true });
    removeOld(join(cache, 'builds'));
    return finished;
  } finally {
    lock.release();
  }
}

function removeOld(folder: string): void {
  const newestFirst = readdirSync(folder)
    .map((entry) => join(folder, entry))
    .sort((one, other) => statSync(other).mtimeMs - statSync(one).mtimeMs);
  for (const path of newestFirst.slice(kept)) rmSync(path, { recursive: true });
}
