import { readdir, readFile, readlink } from 'node:fs/promises';
import type { ListedProcess } from './process-table.js';
import { sendSignal } from './processes.js';
import { isWaitingLogin } from './waits.js';

/** In /proc/net/tcp: the other side has closed the connection. */
const CLOSE_WAIT = '08';

/**
 * A login that waits for a lock keeps its connection slot after its client has given up. The probes of the other hosts,
 * and PgBouncer's attempts, would soon fill the server. This ends such logins. They have run no statement.
 */
export async function endOrphanedLogins(processes: readonly ListedProcess[]): Promise<void> {
  const closed = await closedSockets();
  for (const { pid } of processes.filter(isWaitingLogin))
    if ((await filesOf(pid)).some((file) => closed.has(file))) sendSignal(pid, 'SIGTERM');
}

async function closedSockets(): Promise<ReadonlySet<string>> {
  const tables = ['tcp', 'tcp6'].map((name) => readFile(`/proc/net/${name}`, 'utf8').catch(() => ''));
  const lines = (await Promise.all(tables)).flatMap((table) => table.split('\n'));
  const rows = lines.map((line) => line.trim().split(/ +/));
  return new Set(rows.filter((row) => row[3] === CLOSE_WAIT).map((row) => `socket:[${row[9] ?? ''}]`));
}

async function filesOf(pid: number): Promise<readonly string[]> {
  const numbers = await readdir(`/proc/${pid}/fd`).catch(() => []);
  return Promise.all(numbers.map((number) => readlink(`/proc/${pid}/fd/${number}`).catch(() => '')));
}
