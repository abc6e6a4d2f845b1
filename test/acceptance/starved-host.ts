import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmdirSync,
  writeFileSync,
} from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { eventually } from '../support/eventually.js';

const PERIOD_US = 100_000;

export interface Starvation {
  /** The share of one processor that the whole host gets. */
  readonly share: number;
  /** How many endless loops compete for it. */
  readonly loops: number;
}

/** Runs `work` while the processors of one host are saturated. The limit keeps that load away from the other hosts. */
export async function whileStarved(
  hosts: Hosts,
  host: string,
  { share, loops }: Starvation,
  work: () => Promise<void>,
): Promise<void> {
  const namespace = (await hosts.check(host, 'readlink /proc/self/ns/pid')).trim();
  const spin = `for i in $(seq ${loops}); do (until [ -e /run/spin ]; do sleep 1; done; while :; do :; done) & done; wait`;
  await hosts.check(host, `echo '${spin}' >/run/spin.sh && systemd-run --unit=spin sh /run/spin.sh`);
  const quota = Math.round(share * PERIOD_US);
  const lift = existsSync(CPU_V1) ? limitV1(namespace, quota) : limitV2(hosts, host, quota);
  try {
    await hosts.check(host, 'touch /run/spin');
    await work();
  } finally {
    await lift();
    await hosts.check(host, 'systemctl stop spin; rm /run/spin');
  }
}

/** Exists if this machine has the processor's controller in version 1 of the control groups. */
const CPU_V1 = '/sys/fs/cgroup/cpu/cpu.cfs_quota_us';

function limitV1(namespace: string, quota: number): () => Promise<void> {
  const [, own = ''] =
    /^\d+:(?:.*,)?cpu(?:,.*)?:(.*)$/m.exec(readFileSync('/proc/self/cgroup', 'utf8')) ?? [];
  const parent = join('/sys/fs/cgroup/cpu', own);
  const group = join(parent, `pgcm-starved-${process.pid}`);
  mkdirSync(group);
  writeFileSync(join(group, 'cpu.cfs_period_us'), String(PERIOD_US));
  writeFileSync(join(group, 'cpu.cfs_quota_us'), String(quota));
  // The second round finds the processes that were started during the first.
  for (let round = 0; round < 2; round += 1) move(processesIn(namespace), group);
  return async () => {
    writeFileSync(join(group, 'cpu.cfs_quota_us'), '-1');
    await eventually(() => {
      const left = readFileSync(join(group, 'cgroup.procs'), 'utf8').split('\n').filter(Boolean);
      move(left, parent);
      return left.length === 0;
    });
    rmdirSync(group);
  };
}

/** With version 2, the host has a group of its own already. */
function limitV2({ paths }: Hosts, host: string, quota: number): () => Promise<void> {
  const all = join('/sys/fs/cgroup', readFileSync(join(paths.directory, 'cgroup'), 'utf8').trim());
  writeFileSync(join(all, 'cgroup.subtree_control'), '+cpu');
  writeFileSync(join(all, host, 'cpu.max'), `${quota} ${PERIOD_US}`);
  return () => writeFile(join(all, host, 'cpu.max'), 'max');
}

function processesIn(namespace: string): readonly string[] {
  return readdirSync('/proc').filter(
    (pid) => /^\d+$/.test(pid) && unlessEnded(() => readlinkSync(`/proc/${pid}/ns/pid`)) === namespace,
  );
}

function move(pids: readonly string[], group: string): void {
  for (const pid of pids) unlessEnded(() => writeFileSync(join(group, 'cgroup.procs'), pid));
}

/** A process can end at any time, and some may not be examined. */
function unlessEnded<T>(work: () => T): T | undefined {
  try {
    return work();
  } catch (error) {
    if (['ENOENT', 'ESRCH', 'EACCES'].includes((error as NodeJS.ErrnoException).code ?? '')) return undefined;
    throw error;
  }
}
