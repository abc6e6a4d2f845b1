import type { MappedBuffers } from '../../../domain/cluster/preparation.js';
import { procFile, statOf } from '../../../util/effort.js';

/** The kernel's PF_EXITING flag. */
const EXITING = 0x4;

/** Reads only /proc. Huge pages do not count, and neither does a process that is gone. */
export function mappedBuffers(pids: readonly number[]): MappedBuffers {
  let [bytes, exiting] = [0, 0];
  for (const pid of pids) {
    const stat = statOf(pid);
    if (stat === undefined || stat[0] === 'Z') continue;
    if (Number(stat[6]) & EXITING) exiting += 1;
    else bytes += 1_024 * Number(/^RssShmem:\s*(\d+)/m.exec(procFile(pid, 'status'))?.[1] ?? 0);
  }
  return { bytes, exiting };
}
