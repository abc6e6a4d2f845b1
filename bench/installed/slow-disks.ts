/** Runs a benchmark on hosts whose disks are slower than memory. */
import type { Playground } from '../../playground/client.js';
import { waitUntilHealthy } from '../cluster/cluster.js';
import { UsageError } from '../cli/program.js';
import { InstalledCluster } from './cluster.js';
import { fullSpeed, type DiskSpeed } from '../common/hardware.js';

/** Hosts that are not installed must have booted with losing disks. Only their database hosts have any. */
export async function setSpeed(playground: Playground, speed: DiskSpeed): Promise<void> {
  if (playground instanceof InstalledCluster) return playground.setSpeed(speed);
  for (const { name } of await playground.hosts('postgres')) await playground.setDisks(name, speed);
}

/** For a repair that is not measured. After a crash, PostgreSQL syncs each of its files, which would take minutes. */
export async function atFullSpeed(playground: Playground, repair: () => Promise<void>): Promise<void> {
  if (!(playground instanceof InstalledCluster) || playground.flushMs === 0) return repair();
  const { speed } = playground;
  await playground.setSpeed(fullSpeed);
  await repair();
  await playground.setSpeed(speed);
}

/** While `work` runs, the disks of all hosts have this speed. Hosts without losing disks get them, with a reboot. */
export async function withSlowDisks<T>(
  playground: Playground,
  speed: DiskSpeed,
  signal: AbortSignal,
  work: () => Promise<T>,
): Promise<T> {
  if (!(playground instanceof InstalledCluster))
    throw new UsageError(
      `--flush and --disks cloud need installed hosts, but '${playground.paths.name}' was not started with --installed`,
    );
  await playground.setSpeed(fullSpeed);
  await waitUntilHealthy(playground, signal);
  try {
    await playground.setSpeed(speed);
    return await work();
  } finally {
    await playground.setSpeed(fullSpeed);
  }
}
