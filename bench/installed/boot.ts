/** Boots the README's cluster. Each package is installed only once, because a comparison boots it many times. */
import { createHash } from 'node:crypto';
import {
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  utimesSync,
} from 'node:fs';
import { join } from 'node:path';
import { Hosts } from '../../playground/hosts/hosts.js';
import {
  bootReadmeHosts,
  createCluster,
  debianPackage,
  readmeHosts,
  saveCluster,
} from '../../playground/hosts/installed.js';
import { releasedPackage } from '../../playground/hosts/released-package.js';
import { cacheRoot, makePrivate } from '../../playground/paths.js';
import { chooseRelease } from '../../playground/release.js';
import { requireSizedBuffers, waitUntilHealthy } from '../cluster/cluster.js';
import { InstalledCluster } from './cluster.js';
import { sharedBuffers } from '../common/hardware.js';

export interface InstalledOptions {
  readonly name: string;
  readonly release: string | undefined;
  /** The commit whose package is installed. The default is this checkout. */
  readonly commit?: string | undefined;
  /** See `HostsOptions`. */
  readonly isOnDisk?: boolean;
  /** Whether the hosts boot with disks that can be slow. Adding them later costs a reboot. */
  readonly hasLosingDisks?: boolean;
  readonly log: (line: string) => void;
  readonly signal: AbortSignal;
}

/** How many sets of disks stay in the cache: one for each side of a comparison, on both releases. */
const KEPT = 4;

export async function bootInstalled(options: InstalledOptions): Promise<InstalledCluster> {
  const disks = await disksOf(options);
  options.log('booting the installed hosts');
  const hosts = await Hosts.create(options);
  try {
    await Promise.all(
      Object.entries(readmeHosts).map(([host, address]) => hosts.loadOnly(host, address, join(disks, host))),
    );
    const names = Object.keys(readmeHosts);
    if (options.hasLosingDisks === true) for (const host of names) await hosts.makeLosingDisks(host);
    // Together, because etcd starts only with a majority.
    await Promise.all(names.map((host) => hosts.start(host)));
    const cluster = await untilHealthy(hosts, options.signal);
    await requireSizedBuffers(cluster);
    return cluster;
  } catch (error) {
    await hosts.end();
    throw error;
  }
}

async function untilHealthy(hosts: Hosts, signal: AbortSignal): Promise<InstalledCluster> {
  const cluster = await InstalledCluster.on(hosts);
  await waitUntilHealthy(cluster, signal);
  return cluster;
}

async function disksOf(options: InstalledOptions): Promise<string> {
  const { commit, release, log, signal } = options;
  const file = commit === undefined ? await debianPackage() : await releasedPackage(commit);
  const cache = join(cacheRoot(process.env), 'bench-disks');
  const hash = createHash('sha256').update(readFileSync(file)).digest('hex').slice(0, 16);
  const folder = join(cache, `${chooseRelease(release, process.env).name}-${hash}-${sharedBuffers}`);
  if (existsSync(folder)) {
    // The cache keeps the disks that were used last.
    utimesSync(folder, new Date(), new Date());
    return folder;
  }
  makePrivate(cache);
  removeOld(cache);
  const unfinished = mkdtempSync(join(cache, 'building-'));
  const hosts = await bootReadmeHosts({
    ...options,
    isOnDisk: false,
    file,
    isInstalled: true,
    keepsDebiansPgbouncer: false,
  });
  try {
    await createCluster(hosts, (line) => log(line.replace(/PGCM_TOKEN=\S+ /, '')));
    await untilHealthy(hosts, signal);
    // This takes effect when the saved hosts boot.
    await hosts.check('pg01', `pgcm config set shared_buffers=${sharedBuffers}`);
    await saveCluster(hosts, unfinished);
  } finally {
    await hosts.end();
  }
  renameSync(unfinished, folder);
  return folder;
}

function removeOld(cache: string): void {
  const newestFirst = readdirSync(cache)
    .map((entry) => join(cache, entry))
    .sort((one, other) => statSync(other).mtimeMs - statSync(one).mtimeMs);
  for (const path of newestFirst.slice(KEPT - 1)) rmSync(path, { recursive: true });
}
