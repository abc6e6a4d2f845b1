import { readFile } from 'node:fs/promises';
import { totalmem } from 'node:os';
import { dirname, join } from 'node:path';

/**
 * The bytes that this process and its children may use: the host's memory, or the lowest limit of a cgroup above them.
 * @param root the folder that contains proc/ and sys/
 */
export async function usableMemory(root = '/'): Promise<number> {
  const read = (...path: readonly string[]): Promise<string> =>
    readFile(join(root, ...path), 'utf8').catch(() => '');
  const groups = await read('proc/self/cgroup');
  const limits = await Promise.all([
    ...upwards(/^0::(.*)/m.exec(groups)?.[1]).flatMap((group) =>
      ['memory.max', 'memory.high'].map((file) => read('sys/fs/cgroup', group, file)),
    ),
    ...upwards(/^\d+:memory:(.*)/m.exec(groups)?.[1]).map((group) =>
      read('sys/fs/cgroup/memory', group, 'memory.limit_in_bytes'),
    ),
  ]);
  // Reserved huge pages do not count against these limits.
  const huge = 1_024 * Number(/^Hugetlb: +(\d+)/m.exec(await read('proc/meminfo'))?.[1] ?? 0);
  return Math.min(totalmem(), ...limits.map((text) => (Number(text) || Infinity) + huge));
}

function upwards(group = '/'): readonly string[] {
  return group === dirname(group) ? [group] : [group, ...upwards(dirname(group))];
}
