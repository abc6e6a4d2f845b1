/** `--flush`: runs a benchmark on hosts whose disks are slow. */
import type { Playground } from '../../playground/client.js';
import { waitUntilHealthy } from '../cluster/cluster.js';
import { UsageError } from '../cli/program.js';
import { InstalledCluster } from './cluster.js';

/** Hosts that are not installed must have booted with losing disks. Only their database hosts have any. */
export async function setFlush(playground: Playground, flushMs: number): Promise<void> {
  if (playground instanceof InstalledCluster) return playground.setFlush(flushMs);
  for (const { name } of await playground.hosts('postgres'))
    await playground.setDisks(name, { kind: 'slow', flushMs });
}

/** For a repair that is not measured. After a crash, PostgreSQL syncs each of its files, which would take minutes. */
export async function atFullSpeed(playground: Playground, repair: () => Promise<void>): Promise<void> {
  if (!(playground instanceof InstalledCluster) || playground.flushMs === 0) return repair();
  const { flushMs } = playground;
  await playground.setFlush(0);
  await repair();
  await playground.setFlush(flushMs);
}

/** While `work` runs, each flush on each host takes `flushMs`. Hosts without losing disks get them, with a reboot. */
export async function withSlowDisks<T>(
  playground: Playground,
  flushMs: number,
  signal: AbortSignal,
  work: () => Promise<T>,
): Promise<T> {
  if (!(playground instanceof InstalledCluster))
    throw new UsageError(
      `--flush needs installed hosts, but '${playground.paths.name}' was not started with --installed`,
    );
  await playground.setFlush(0);
  await waitUntilHealthy(playground, signal);
  try {
    await playground.setFlush(flushMs);
    return await work();
  } finally {
    await playground.setFlush(0);
  }
}
