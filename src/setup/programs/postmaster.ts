import { stat } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { PgcmError } from '../../domain/errors.js';
import { ifExists } from '../../util/files/if-exists.js';
import type { ClusterSecrets } from '../certificates/cluster-secrets.js';
import type { System } from '../system.js';
import type { Gauge } from '../../util/time/advancing.js';
import { effortOf } from '../../util/effort.js';
import { workersOf } from '../../adapters/postgres/client/disk-work.js';
import { platform } from '../../util/this-platform.js';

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

export const programOf = (version: string, name: string): string =>
  `${platform.postgresRoot(version)}/bin/${name}`;

/** The value of a setting in the configuration files. */
export function configured(
  system: System,
  { postgres, place }: Pick<ClusterSecrets, 'postgres' | 'place'>,
  name: string,
): Promise<string> {
  const config = place.configFile === '' ? [] : ['-c', `config_file=${place.configFile}`];
  const args = ['-D', place.dataDirectory, ...config, '-C', name];
  return system.run(programOf(postgres, 'postgres'), args, {
    as: 'postgres',
    what: "reading PostgreSQL's configuration",
  });
}

export async function isRunning(system: System, data: string): Promise<boolean> {
  const version = (await system.read(`${data}/PG_VERSION`))?.trim();
  return (
    version !== undefined &&
    system.succeeds(programOf(version, 'pg_ctl'), ['status', '-D', data], { as: 'postgres' })
  );
}

/** Stops the server with a fast shutdown, if it runs. */
export async function stopPostgres(system: System, data: string): Promise<void> {
  const version = (await system.read(`${data}/PG_VERSION`))?.trim();
  if (version === undefined) return;
  // pg_ctl only waits, and by default for a minute.
  const how = { as: 'postgres', timeout: { advancing: { gauge: serverEffort(system, data) } } };
  const args = ['stop', '-D', data, `--timeout=${7 * 86_400}`];
  try {
    await system.run(programOf(version, 'pg_ctl'), args, how);
  } catch (cause) {
    if (await isRunning(system, data))
      throw new PgcmError('timed-out', `PostgreSQL in ${data} did not stop. Run pgcm leave again`, { cause });
  }
}

/** Moves while the server replays WAL or writes a checkpoint. */
export function serverEffort(system: System, data: string): Gauge {
  return effortOf(async () => {
    const postmaster = Number.parseInt((await system.read(`${data}/postmaster.pid`)) ?? '', 10);
    return workersOf(postmaster, ['startup', 'checkpointer'])();
  });
}
