import { readFile } from 'node:fs/promises';
import { totalmem } from 'node:os';
import { dirname, join } from 'node:path';

/**
 * The bytes that this process and its children may use: the host's memory, or the lowest limit of a cgroup above them.
 * @param root the folder that contains proc/ and sys/
 */
export async function usableMemory(root = '/'): Promise<number> {
  const read = (...path: readonly string[]): Promise<string> => textOf(root, ...path);
  const groups = await read('proc/self/cgroup');
  const limits = await Promise.all([
    ...upwards(/^0::(.*)/m.exec(groups)?.[1]).flatMap((group) =>
      ['memory.max', 'memory.high'].map((file) => read('sys/fs/cgroup', group, file)),
    ),
    ...upwards(/^\d+:memory:(.*)/m.exec(groups)?.[1]).map((group) =>
      read('sys/fs/cgroup/memory', group, 'memory.limit_in_bytes'),
    ),
  ]);
  return Math.min(totalmem(), ...limits.map((text) => Number(text) || Infinity));
}

/**
 * The most that an administrator's setting can get. Reserved huge pages do not count against a cgroup's limit. They may
 * be meant for others, so pgcm never sizes anything by them.
 */
export async function memoryWithHugePages(root = '/'): Promise<number> {
  const huge = 1_024 * Number(/^Hugetlb: +(\d+)/m.exec(await textOf(root, 'proc/meminfo'))?.[1] ?? 0);
  return Math.min(totalmem(), (await usableMemory(root)) + huge);
}

const textOf = (...path: readonly string[]): Promise<string> =>
  readFile(join(...path), 'utf8').catch(() => '');

/** A cgroup, and all those above it. */
export function upwards(group = '/'): readonly string[] {
  return group === dirname(group) ? [group] : [group, ...upwards(dirname(group))];
}
