import { kernelFile, kernelNames } from './kernel-files.js';

/** Measures a flush from outside, for a process that sleeps until all of it is written. */

/**
 * The kernel functions in which a process waits for a flush, a page, or a commit of the file system. It then has a
 * file open there. In another wait, such as that of an open(), its open files say nothing about the disk that it waits for.
 */
const FLUSH_WAIT = /sync|wb_wait|writeback|ordered|commit|folio_wait_bit|wait_on_page_bit/;

const IN_MEMORY = /^(dev)?tmpfs$/;

/** A flush wakes up for each answer of a FUSE daemon, so it needs no other gauge. */
const FUSE = /^fuse/;

/** Standard input, output and error. The log may be on a disk that the process does not wait for. */
const STANDARD_STREAMS = 3;

interface FileSystem {
  /** The sectors that its device has written. 0 if it has no device, or the device keeps no statistics. */
  readonly written: number;
  /** Whether the host's backlog stands in for a device that may not get all of its writes. */
  readonly usesBacklog: boolean;
}

export interface FlushReading {
  /** Those in which the process has files open, by the id of their mount. */
  readonly fileSystems: ReadonlyMap<string, FileSystem>;
  /** The fewest pages that the host had left to write during this wait. Other writers cannot lower that for ever. */
  readonly leastBacklog: number;
}

/**
 * @param before the last reading in the same wait
 * @returns undefined unless the process waits for a flush
 */
export function flushOf(
  pid: number,
  before: FlushReading | undefined,
  root: string,
): FlushReading | undefined {
  const own = `${root}/proc/${pid}`;
  if (!FLUSH_WAIT.test(kernelFile(`${own}/wchan`))) return undefined;
  // Unlike a stat of the file, fdinfo does not call its file system.
  const open = kernelNames(`${own}/fdinfo`)
    .filter((fd) => Number(fd) >= STANDARD_STREAMS)
    .map((fd) => /^mnt_id:\s*(\d+)/m.exec(kernelFile(`${own}/fdinfo/${fd}`))?.[1]);
  const devices = writtenByDevice(root);
  const fileSystems = new Map<string, FileSystem>();
  for (const line of kernelFile(`${own}/mountinfo`).split('\n')) {
    const [id = '', , number = ''] = line.split(' ');
    const [type = '', source = ''] = line.split(' - ')[1]?.split(' ') ?? [];
    if (!open.includes(id) || IN_MEMORY.test(type)) continue;
    // Btrfs has a number of its own, and names one of its devices as the source. NFS and overlayfs name none.
    const direct = devices.get(number) ?? 0;
    const written = direct || (devices.get(source) ?? 0);
    fileSystems.set(id, { written, usesBacklog: direct === 0 && !FUSE.test(type) });
  }
  return { fileSystems, leastBacklog: Math.min(backlog(root), before?.leastBacklog ?? Infinity) };
}

/** Each file system must have advanced, so that a busy disk does not hide one that hangs. */
export function hasFlushed(before: FlushReading, now: FlushReading): boolean {
  const hasAdvanced = ([id, { written, usesBacklog }]: readonly [string, FileSystem]): boolean =>
    written > (before.fileSystems.get(id)?.written ?? written) ||
    (usesBacklog && now.leastBacklog < before.leastBacklog);
  return now.fileSystems.size > 0 && [...now.fileSystems].every(hasAdvanced);
}

/** By MAJOR:MINOR, and by path. A partition, a logical volume and an md array each have a count of their own. */
function writtenByDevice(root: string): ReadonlyMap<string, number> {
  const devices = new Map<string, number>();
  for (const line of kernelFile(`${root}/proc/diskstats`).split('\n')) {
    const [major, minor, name, ...counters] = line.trim().split(/\s+/);
    if (name === undefined) continue;
    const mapped = name.startsWith('dm-') ? kernelFile(`${root}/sys/block/${name}/dm/name`).trim() : '';
    for (const key of [`${major}:${minor}`, mapped === '' ? `/dev/${name}` : `/dev/mapper/${mapped}`])
      devices.set(key, Number(counters[6]));
  }
  return devices;
}

function backlog(root: string): number {
  const counts = kernelFile(`${root}/proc/vmstat`).matchAll(/^nr_(?:dirty|writeback) (\d+)$/gm);
  return [...counts].reduce((sum, [, pages]) => sum + Number(pages), 0);
}
