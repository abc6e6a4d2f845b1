import { readFile } from 'node:fs/promises';
import type { Milliseconds } from '../../../domain/time.js';

const SLICE = '/sys/fs/cgroup/system.slice';

/**
 * The CPU time that the unit of an endpoint's PgBouncer has used, or undefined if there is no such unit. The proxy cannot see
 * other users' processes, so it reads the control group.
 */
export async function processorTime(endpoint: string, slice = SLICE): Promise<Milliseconds | undefined> {
  const unit =
    endpoint === 'pooled'
      ? 'pgbouncer.service'
      : `system-pgcm\\x2dpgbouncer.slice/pgcm-pgbouncer@${endpoint}.service`;
  const text = await readFile(`${slice}/${unit}/cpu.stat`, 'utf8').catch(() => '');
  const used = /^usage_usec (\d+)$/m.exec(text)?.[1];
  return used === undefined ? undefined : Number(used) / 1_000;
}
