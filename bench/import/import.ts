/** `bench import`: the copy and the pause of `pgcm import`, on the cluster that the README installs. */
import { bootReadmeHosts, createCluster } from '../../playground/hosts/installed.js';
import { statements, upgradeCases } from '../upgrade.js';
import { measureBusySource, type BusyImport } from './busy-source.js';
import { InstalledImport, type Moves } from './site.js';

export const importCases = ['many', 'busy'] as const;

export interface ImportOptions {
  /** The number of moves. */
  readonly runs: number;
  readonly cases: readonly (typeof importCases)[number][];
  readonly release: string | undefined;
  readonly print: (line: string) => void;
  readonly signal: AbortSignal;
}

interface ManyTables extends Moves {
  readonly copy_ms: number;
  readonly pg_dump_ms: number;
}

export interface ImportReport extends Partial<ManyTables> {
  readonly bench: 'import';
  readonly busy?: BusyImport;
}

export async function benchImport({
  runs,
  cases,
  release,
  print,
  signal,
}: ImportOptions): Promise<ImportReport> {
  const onNewHosts = async <T>(
    isOnDisk: boolean,
    measure: (site: InstalledImport, runs: number) => Promise<T>,
  ): Promise<T> => {
    const hosts = await bootReadmeHosts({
      name: 'bench-import',
      isInstalled: true,
      isOnDisk,
      release,
      log: print,
      signal,
    });
    try {
      await createCluster(hosts, (line) => print(line.replace(/PGCM_TOKEN=\S+ /, '')));
      const figures = await measure(new InstalledImport(hosts, print, signal), runs);
      // A later failure must not discard them.
      print(JSON.stringify(figures));
      return figures;
    } finally {
      await hosts.end();
    }
  };
  return {
    bench: 'import',
    ...(cases.includes('many') && (await onNewHosts(false, measureManyTables))),
    ...(cases.includes('busy') && { busy: await onNewHosts(true, measureBusySource) }),
  };
}

async function measureManyTables(site: InstalledImport, runs: number): Promise<ManyTables> {
  await site.createSource(statements(upgradeCases.many));
  const plain = await site.dumpAndRestore();
  await site.timed('pgcm config set wal_level=logical --restart');
  const copy = await site.copy();
  for (let run = 0; run < runs; run += 1) await site.move();
  return { ...(await site.finish()), copy_ms: copy, pg_dump_ms: plain };
}
