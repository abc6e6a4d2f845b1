import { readdir, readFile, stat, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { pid as ownPid } from 'node:process';
import type { Supply } from '../../../domain/checks/checkup.js';
import { procFile } from '../../../util/effort.js';
import { kernelFile, kernelNames } from '../../../util/kernel-files.js';
import { upwards } from '../../../util/memory.js';

/** What a host can run out of, other than disk space and memory. Whatever cannot be read is left out. */

/** @param folders further folders that the member writes to */
export async function hostSupplies(data: string, folders: readonly string[]): Promise<readonly Supply[]> {
  const links = join(data, 'pg_tblspc');
  const [tablespaces, pidFile] = await Promise.all([
    readdir(links).catch(() => []),
    readFile(join(data, 'postmaster.pid'), 'utf8').catch(() => ''),
  ]);
  return [
    ...(await inodesOf([
      data,
      join(data, 'pg_wal'),
      ...tablespaces.map((one) => join(links, one)),
      ...folders,
    ])),
    // A PostgreSQL that does not run would inherit the limits of this process.
    ...kernelSupplies(Number.parseInt(pidFile, 10) || ownPid),
  ];
}

async function inodesOf(folders: readonly string[]): Promise<readonly Supply[]> {
  const byDevice = new Map<number, Supply>();
  for (const place of folders) {
    const found = await Promise.all([stat(place), statfs(place)]).catch(() => undefined);
    if (found === undefined) continue;
    const [{ dev }, { files, ffree }] = found;
    if (!byDevice.has(dev)) byDevice.set(dev, { of: 'inodes', place, used: files - ffree, limit: files });
  }
  return [...byDevice.values()].filter(isLimited);
}

/** The kernel writes "no limit" as a word, as 0, or as the largest 64-bit number. */
const isLimited = ({ used, limit }: Supply): boolean => used >= 0 && limit > 0 && Number.isSafeInteger(limit);

/**
 * The limits that apply to this process and its children.
 * @param root the folder that contains proc/ and sys/
 */
export function kernelSupplies(pid: number, root = ''): readonly Supply[] {
  const numberIn = (path: string, field = 0): number =>
    Number(kernelFile(root + path).split(/[\s/]+/)[field]);
  const limits = procFile(pid, 'limits', root);
  const ulimit = (name: string): number => Number(new RegExp(`^Max ${name} +(\\d+)`, 'm').exec(limits)?.[1]);
  const groups = procFile(pid, 'cgroup', root);
  const older = /^\d+:pids:(.*)/m.exec(groups)?.[1];
  const mount = older === undefined ? '/sys/fs/cgroup' : '/sys/fs/cgroup/pids';
  const tasks = numberIn('/proc/loadavg', 4);
  const ofProcesses = (place: string, used: number, limit: number): Supply => ({
    of: 'processes',
    place,
    used,
    limit,
  });
  const ofFiles = (place: string, used: number, limit: number): Supply => ({
    of: 'open-files',
    place,
    used,
    limit,
  });
  // Counting the tasks of one user reads all of /proc, which is needless while the whole host has few.
  const mayReachLimit = tasks > ulimit('processes') / 2;
  return [
    ofFiles('fs.file-max', numberIn('/proc/sys/fs/file-nr'), numberIn('/proc/sys/fs/file-nr', 2)),
    ofFiles('LimitNOFILE', kernelNames(`${root}/proc/${pid}/fd`).length, ulimit('open files')),
    ...['pid_max', 'threads-max'].map((name) =>
      ofProcesses(`kernel.${name}`, tasks, numberIn(`/proc/sys/kernel/${name}`)),
    ),
    ...upwards(older ?? /^0::(.*)/m.exec(groups)?.[1]).map((group) =>
      ofProcesses(
        group,
        numberIn(join(mount, group, 'pids.current')),
        numberIn(join(mount, group, 'pids.max')),
      ),
    ),
    ...(mayReachLimit ? [ofProcesses('LimitNPROC', tasksOfOwner(pid, root), ulimit('processes'))] : []),
  ].filter(isLimited);
}

function tasksOfOwner(pid: number, root: string): number {
  const field = (status: string, name: string): number =>
    Number(new RegExp(`^${name}:\\s*(\\d+)`, 'm').exec(status)?.[1]);
  const owner = field(procFile(pid, 'status', root), 'Uid');
  return kernelNames(`${root}/proc`)
    .filter((name) => /^\d+$/.test(name))
    .map((name) => procFile(Number(name), 'status', root))
    .reduce((sum, status) => sum + (field(status, 'Uid') === owner ? field(status, 'Threads') : 0), 0);
}
