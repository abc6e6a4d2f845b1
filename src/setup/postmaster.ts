import { stat } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { ifExists } from '../util/if-exists.js';
import type { System } from './system.js';

export interface Postmaster {
  readonly pid: number;
  readonly port: number;
  /** The first folder with a socket. Undefined if there is none. */
  readonly socketDir: string | undefined;
}

/** The server that runs in a data directory, according to postmaster.pid. */
export async function runningIn(system: Pick<System, 'read'>, data: string): Promise<Postmaster | undefined> {
  const [pid = '', , , port = '', socket = ''] =
    (await system.read(join(data, 'postmaster.pid')))?.split('\n') ?? [];
  if (![pid, port].every((line) => /^\s*\d+\s*$/.test(line))) return undefined;
  if ((await ifExists(stat(`/proc/${Number(pid)}`))) === undefined) return undefined;
  // A name with @ is an abstract socket, which has no folder.
  const socketDir = /^[^@]/.test(socket) ? resolve(data, socket) : undefined;
  return { pid: Number(pid), port: Number(port), socketDir };
}
