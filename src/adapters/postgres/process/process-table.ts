import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { ServerProcess } from '../../../domain/checks/server-access.js';
import { statOf } from '../../../util/effort.js';
import { activityOf, findProcesses } from './processes.js';

/** A process of PostgreSQL, as `ps` shows it. */
export interface ListedProcess {
  readonly pid: number;
  /** The kernel's letter. R: runs or waits for a processor. D: waits for a disk. T or t: frozen by a signal. */
  readonly state: string;
  readonly kind: 'client' | 'walsender' | 'walreceiver' | 'walwriter' | 'startup' | 'other';
  /** Such as `idle` or `startup waiting`. Empty if update_process_title is off. */
  readonly activity: string;
}

// A title may begin with cluster_name. That of a connection has the client's address and port.
const CONNECTION = /^postgres: (?:.*?: )?(walsender )?.* (?:\[local\]|\S+\(\d+\))(?: (.*))?$/;
const BACKGROUND = /^postgres: (?:.*?: )?(walreceiver|walwriter|startup)(?: +(.*))?$/;

export function parseTitle(commandLine: string): Pick<ListedProcess, 'kind' | 'activity'> {
  const title = commandLine.replaceAll('\0', ' ').trim();
  const connection = CONNECTION.exec(title);
  if (connection !== null)
    return { kind: connection[1] === undefined ? 'client' : 'walsender', activity: connection[2] ?? '' };
  const [, kind = 'other', activity = ''] = BACKGROUND.exec(title) ?? [];
  return { kind: kind as ListedProcess['kind'], activity };
}

/** Leaves out the processes that have exited. */
export function listProcesses(pids: readonly number[]): readonly ListedProcess[] {
  return pids.flatMap((pid) => {
    const state = statOf(pid)?.[0];
    const title = activityOf(pid)?.title;
    return state === undefined || title === undefined ? [] : { pid, state, ...parseTitle(title) };
  });
}

/** The postmaster writes its state to the eighth line of postmaster.pid. It is `standby` if hot_standby is off. */
export function statusIn(pidFile: string): string {
  return pidFile.split('\n')[7]?.trim() ?? '';
}

/** See `Server.process`. */
export async function readServerProcess(dataDirectory: string, system: string): Promise<ServerProcess> {
  const all = listProcesses((await findProcesses(dataDirectory)).map(({ pid }) => pid));
  const has = (kind: ListedProcess['kind']): boolean => all.some((one) => one.kind === kind);
  const status = statusIn(await readFile(join(dataDirectory, 'postmaster.pid'), 'utf8').catch(() => ''));
  // Only a primary has a WAL writer, and only a standby a startup process. A crash or a fast shutdown ends both at once.
  const works = has('walwriter') || has('startup');
  const running = status === 'ready' && works ? 'ready' : 'starting';
  const stopping = works && has('client') ? 'draining' : 'stopping';
  return {
    phase: status === 'stopping' ? stopping : running,
    role: has('walwriter') ? 'primary' : 'standby',
    system,
    streams: all.some(({ kind, activity }) => kind === 'walreceiver' && /^(streaming|$)/.test(activity)),
    hasWalsender: has('walsender'),
  };
}
