import { memberIn, withMember, without, type Spec, type Values } from './spec.js';

/** The settings that suit a host. "Sizes" in docs/settings.md has the same rules. */

export interface HostSize {
  /** In bytes. */
  readonly memory: number;
  readonly processors: number;
  /** The size of the file system that holds pg_wal, in bytes. */
  readonly walDisk: number;
}

/**
 * If it is on, the 16 GB of `pgcm create` no longer bound the WAL that slots keep. A size in the spec would not shrink
 * as the disk fills, and would hide the administrator's own. Earlier releases refuse names that begin with `pgcm.`.
 */
export const SLOTS_FOLLOW_DISK = 'pgcm_slots.follow_disk';

const [MB, GB] = [1_024 ** 2, 1_024 ** 3];

const between = (least: number, value: number, most: number): number =>
  Math.max(least, Math.min(Math.floor(value), most));

/** Rounds to six binary digits. Hosts of one type differ by a little, and the size of some file systems varies. */
export function roughly(bytes: number): number {
  const step = Math.max(MB, 2 ** (Math.floor(Math.log2(bytes)) - 5));
  return Math.round(bytes / step) * step;
}

function share(least: number, wanted: number, most = Infinity): string {
  const bytes = roughly(between(least, wanted, most));
  return bytes % GB === 0 ? `${bytes / GB}GB` : `${bytes / MB}MB`;
}

export const sharedBuffersFor = (memory: number): string => share(16 * MB, memory / 4);

const byMemory = (memory: number): Values => ({
  shared_buffers: sharedBuffersFor(memory),
  effective_cache_size: share(16 * MB, (memory * 3) / 4),
  // A quarter of the memory, if each of 500 connections sorts at once.
  work_mem: share(4 * MB, memory / 2_000, 64 * MB),
  maintenance_work_mem: share(16 * MB, memory / 16, 2 * GB),
  autovacuum_work_mem: share(16 * MB, memory / 64, GB),
});

// The slots may take another quarter of this disk, and the data often shares it.
const byWalDisk = (disk: number): Values => ({
  max_wal_size: share(64 * MB, disk / 10, 32 * GB),
  min_wal_size: share(32 * MB, disk / 100, 2 * GB),
});

export function settingsFor({ memory, processors, walDisk }: HostSize): Values {
  return {
    ...byMemory(memory),
    ...byWalDisk(walDisk),
    checkpoint_timeout: '15min',
    autovacuum_max_workers: String(between(3, processors / 2, 8)),
    // All workers share this budget.
    autovacuum_vacuum_cost_limit: String(between(400, 200 * processors, 2_000)),
    autovacuum_vacuum_scale_factor: '0.05',
    autovacuum_analyze_scale_factor: '0.05',
    hot_standby_feedback: 'on',
    [SLOTS_FOLLOW_DISK]: 'on',
  };
}

const MOST_BUFFERS = 0.45;
/** PostgreSQL's default for effective_cache_size, which says nothing about the host. */
const DEFAULT_CACHE = 4 * GB;

/**
 * Whether a server must start with fewer buffers than its settings name: they take nearly all memory, or much of it and
 * were chosen for a larger host. The sign of that is an effective_cache_size above the memory.
 */
export async function exceedsMemory(
  memory: number,
  valueOf: (name: string) => Promise<string | undefined>,
): Promise<boolean> {
  const size = async (name: string): Promise<number> => bytesIn(name, await valueOf(name));
  const share = (await size('shared_buffers')) / memory;
  if (!(share > MOST_BUFFERS)) return false;
  if (share > 0.9) return true;
  const cache = await size('effective_cache_size');
  return cache > memory && cache !== DEFAULT_CACHE;
}

/** A host is too small for the settings of a resource if `main` takes more than this share of it. */
const RESOURCES = [
  { resource: 'memory', main: 'shared_buffers', most: MOST_BUFFERS, choose: byMemory },
  { resource: 'walDisk', main: 'max_wal_size', most: 0.25, choose: byWalDisk },
] as const;

/**
 * The lower values that a host needs instead of `settings`. Empty if it can carry them.
 * @param usual the size for which the settings were chosen. A host of about that size keeps them, however bold they are.
 */
export function loweredFor(settings: Values, host: HostSize, usual?: HostSize): Values {
  const scarce = RESOURCES.filter(
    ({ resource, main, most }) =>
      bytesIn(main, settings[main]) > most * host[resource] &&
      host[resource] < 0.9 * (usual?.[resource] ?? Infinity),
  );
  return Object.fromEntries(
    scarce
      .flatMap(({ resource, choose }) => Object.entries(choose(host[resource])))
      .filter(([name, value]) => bytesIn(name, value) < bytesIn(name, settings[name])),
  );
}

/** Reads a size as PostgreSQL does. NaN if there is none. */
export function bytesIn(name: string, value = ''): number {
  const [, number, unit] = /^\s*(.+?)\s*([kMGT]?B)?\s*$/.exec(value) ?? [];
  const implied = name.endsWith('wal_size') ? MB : name.endsWith('work_mem') ? 1_024 : 8_192;
  return Number(number) * (unit === undefined ? implied : 1_024 ** 'BkMGT'.indexOf(unit.charAt(0)));
}

/** The most that any of these hosts has of each resource. */
export function largestOf(hosts: readonly HostSize[]): HostSize | undefined {
  if (hosts.length === 0) return undefined;
  const most = (resource: keyof HostSize): number => Math.max(...hosts.map((host) => host[resource]));
  return { memory: most('memory'), processors: most('processors'), walDisk: most('walDisk') };
}

/** Sizes the cluster for its largest hosts. Members that are too small for that get values of their own. */
export function tuned(spec: Spec, hosts: ReadonlyMap<string, HostSize>): Spec {
  const usual = largestOf([...hosts.values()]);
  if (usual === undefined) return spec;
  const chosen = settingsFor(usual);
  return [...hosts].reduce<Spec>(
    (one, [name, host]) => {
      const kept = without(memberIn(one, name).settings, Object.keys(chosen));
      return withMember(one, name, { settings: { ...kept, ...loweredFor(chosen, host, usual) } });
    },
    { ...spec, settings: { ...spec.settings, ...chosen } },
  );
}

export const assignments = (settings: Values): readonly string[] =>
  Object.entries(settings).map(([name, value]) => `${name}=${value}`);
