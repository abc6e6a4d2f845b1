/** Recognises the wait for a lock if update_process_title is off. */
import { procFile, statOf } from '../../../util/effort.js';
import type { ListedProcess } from './process-table.js';

/**
 * A backend waits in epoll for its client, or for a lock. It waits elsewhere for a disk, for the log, and in a frozen
 * control group. A kernel that does not tell shows 0.
 */
const IN_EPOLL = /ep_poll|epoll|^0$/;

/**
 * @param processes the postmaster first
 * @param owing a backend that is known not to be idle, or a login on the Unix socket
 */
export function waitsUntitled(processes: readonly ListedProcess[], owing: number | 'login'): boolean {
  // Older processes keep the title that they had when the setting was turned off.
  const newest = newestLocal(processes);
  if (processes[0]?.state !== 'S' || newest?.activity !== '') return false;
  // If the newest is not that login, it waits too, or it shows that logins still work.
  const backend = owing === 'login' ? newest : processes.find(({ pid }) => pid === owing);
  return backend?.state === 'S' && IN_EPOLL.test(procFile(backend.pid, 'wchan'));
}

function newestLocal(processes: readonly ListedProcess[]): ListedProcess | undefined {
  return processes
    .filter(({ pid }) => procFile(pid, 'cmdline').includes(' [local]'))
    .map((process) => ({ process, started: Number(statOf(process.pid)?.[19] ?? 0) }))
    .sort((a, b) => a.started - b.started)
    .at(-1)?.process;
}
