import { Playground, type UpOptions } from '../../playground/client.js';
import { messageOf } from '../../playground/errors.js';
import { Hosts } from '../../playground/hosts/hosts.js';
import { requireDiskDevices } from '../../playground/world/losing-disk.js';
import { bootInstalled, type InstalledOptions } from '../installed/boot.js';
import { InstalledCluster } from '../installed/cluster.js';
import { withSlowDisks } from '../installed/slow-disks.js';
import type { DiskSpeed } from '../common/hardware.js';

export interface PlaygroundChoice {
  readonly name: string;
  /** Options for a new playground. By default, its hosts run a cluster with Pacemaker and pgcm. */
  readonly up?: Pick<
    UpOptions,
    'cluster' | 'agent' | 'apps' | 'until' | 'instead' | 'release' | 'repository' | 'disks' | 'isOnDisk'
  >;
  /** If set, the hosts are installed as the README says, with the package of this checkout or of `commit`. */
  readonly installed?: Pick<InstalledOptions, 'commit' | 'isOnDisk'> | undefined;
  /** How fast the disks are while the benchmark runs. Only on installed hosts. */
  readonly speed?: DiskSpeed | undefined;
  /** If true, use a playground that is already running, and do not remove it afterwards. */
  readonly running: boolean;
  /** Keep the new playground if the `work` callback succeeds. */
  readonly keep: boolean;
  readonly log: (line: string) => void;
  readonly signal: AbortSignal;
}

/**
 * Creates a playground (a test cluster on this machine), runs `work` with it, and removes the playground. With `keep`,
 * the playground is removed only if `work` throws. With `running`, an existing playground is used and never removed.
 */
export async function withPlayground<T>(
  { name, up, installed, speed, running, keep, log, signal }: PlaygroundChoice,
  work: (playground: Playground) => Promise<T>,
): Promise<T> {
  if (speed !== undefined) requireDiskDevices();
  const workOn = (playground: Playground): Promise<T> =>
    speed === undefined ? work(playground) : withSlowDisks(playground, speed, signal, () => work(playground));
  if (running) {
    const hosts = Hosts.find(name);
    return workOn(hosts === undefined ? Playground.attach(name) : await InstalledCluster.on(hosts));
  }
  const playground =
    installed === undefined
      ? await Playground.up({ ...up, name, log, signal })
      : await bootInstalled({
          name,
          release: up?.release,
          ...installed,
          hasLosingDisks: speed !== undefined,
          log,
          signal,
        });
  let result: T;
  try {
    result = await workOn(playground);
  } catch (error) {
    log(`removing playground '${name}'`);
    // Rethrow the error from `work`. If the removal fails too, only log that second error.
    await playground
      .down()
      .catch((failure: unknown) => log(`cannot remove playground '${name}': ${messageOf(failure)}`));
    throw error;
  }
  if (!keep) {
    log(`removing playground '${name}'`);
    await playground.down();
  }
  return result;
}

/** Returns a function that prints lines with the elapsed seconds in front. */
export function stopwatch(print: (line: string) => void): (line: string) => void {
  const start = performance.now();
  return (line) => print(`${((performance.now() - start) / 1000).toFixed(1).padStart(6)} s  ${line}`);
}
