import { stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { isEmpty, LOST_AND_FOUND, namesIn, resolved } from '../../adapters/postgres/disk/layout.js';
import { requireMounted, requireVolume, volumeOf } from '../../adapters/postgres/disk/volume.js';
import { parseAddress, quote } from '../../domain/address.js';
import { PgcmError } from '../../domain/errors.js';
import { isWithin } from '../../util/files/folders.js';
import { makeOpenFolders } from '../../util/files/new-folders.js';
import { statePath } from '../../util/files/state-paths.js';
import { listens } from '../../util/net/listens.js';
import type { Place } from '../certificates/cluster-secrets.js';
import type { InitOptions } from '../init/init-options.js';
import { places, ports } from '../places.js';
import { onlyPostgres, type System } from '../system.js';
import { platform } from '../../util/this-platform.js';
import { platforms } from '../../domain/platform/platforms.js';

/** Checks and prepares the data directory and the port of a server that pgcm creates or copies. */

export const USUAL_PORT = 5432;

export const usualDirectory = (postgres: string): string => `${platform.postgresHome}/${postgres}/pgcm`;

const UNFIT_FOLDERS = {
  "pgcm's services cannot write to": ['/home', '/root', '/usr', '/etc', '/boot', '/dev', '/proc', '/sys'],
  'the system deletes files in': ['/run', '/tmp', '/var/tmp'],
  'pgcm deletes files in': [places.state, places.proxyState, places.etcdData, places.tokens],
};

/** @throws PgcmError `usage` */
export async function requireFitPath(path: string): Promise<void> {
  const unfit = (why: string): PgcmError =>
    new PgcmError(
      'usage',
      `${quote(path)} cannot be the data directory, because ${why}. Use a path such as /srv/pgcm/data`,
    );
  // The path goes into the files of systemd, pgBackRest and Debian's tools.
  if (!/^(\/[\w.+@-]+)+$/.test(path)) throw unfit('it needs names of letters, digits and . _ - + @');
  const real = await resolved(path);
  for (const [why, folders] of Object.entries(UNFIT_FOLDERS)) {
    const found = folders.find((folder) => isWithin(path, folder) || isWithin(real, folder));
    if (found !== undefined) throw unfit(`${why} ${found}`);
  }
}

/** @throws PgcmError `usage` */
export function requireFitPort(port: number): void {
  const isTaken = Object.values<number>(ports).includes(port);
  if (port >= 1024 && !isTaken) return;
  const why = isTaken ? 'pgcm needs it for another service' : 'only root may use a port below 1024';
  throw new PgcmError(
    'usage',
    `PostgreSQL cannot have the port ${port}, because ${why}. Choose another, such as: --postgres-port 5433`,
  );
}

export const isPortInUse = (port: number, signal: AbortSignal): Promise<boolean> =>
  listens(parseAddress('127.0.0.1'), port, 2_000, signal);

/**
 * Changes nothing. The directory may have a database. Unless it was chosen, only a missing volume is refused.
 * @param command only `init` can take another path
 * @throws PgcmError `refused` if this host should not put data there
 */
export async function requireDataFolder(
  { system, host: { name } }: InitOptions,
  { dataDirectory, volume }: Place,
  command: 'init' | 'join',
  stateDirectory: string = places.state,
): Promise<void> {
  // A run that has failed binds nobody to its volume, which may have been too small.
  if (await system.exists(places.follower))
    await requireVolume({ dataDirectory, stateDirectory, member: name });
  const refusal = (why: string): PgcmError =>
    new PgcmError('refused', `${name} cannot keep its data in ${dataDirectory}, because ${why}`);
  await requireMounted(name, dataDirectory, (path) => system.read(path));
  const foreign = Object.values(platforms).find(
    (one) => one !== platform && isWithin(dataDirectory, one.postgresHome),
  );
  if (volume === undefined && foreign !== undefined && !(await system.exists(foreign.postgresHome)))
    throw refusal(
      `that is a directory of another Linux, ${foreign.name}. Use the same one on all database hosts`,
    );
  if (volume === undefined) return;
  const [real, own] = [await resolved(dataDirectory), await volumeOf(dataDirectory)];
  const nearest = await nearestExisting(real);
  if (!(await stat(nearest)).isDirectory()) throw refusal(`${nearest} is not a directory. Move it away`);
  if (own === '/' && volume !== '/' && nearest !== real)
    throw refusal(
      `that is on its root disk, and the cluster began with a volume on ${volume}. Mount one. To use the root disk, run: install -d -o postgres ${dataDirectory}`,
    );
  const above = nearest === real ? dirname(real) : nearest;
  if (!(await system.succeeds('test', ['-x', above], { as: 'postgres' })))
    throw refusal(
      `the user postgres cannot enter ${above}. To find the closed directory, run: namei -l ${above}`,
    );
  if (!(await system.succeeds('test', ['-w', nearest])))
    throw refusal(`${nearest} is read-only. See: findmnt --target ${nearest}`);
  const names = await namesIn(real);
  if (names.includes('PG_VERSION')) return;
  const below = `Use a directory in it: --postgres-data-dir ${join(dataDirectory, 'pgcm/data')}`;
  if (!(await isEmpty(real)))
    throw refusal(`it has other files. ${command === 'init' ? below : 'Move them away'}`);
  // No standby can be copied from a server that cannot read this folder.
  const lost = join(real, LOST_AND_FOUND);
  if (names.includes(LOST_AND_FOUND) && !(await system.succeeds('test', ['-r', lost], { as: 'postgres' })))
    throw refusal(
      `PostgreSQL cannot read its ${LOST_AND_FOUND}. ${command === 'init' ? below : `Run: chown postgres ${real} ${lost}`}`,
    );
}

const nearestExisting = (path: string): Promise<string> =>
  stat(path).then(() => path, () => nearestExisting(dirname(path))); // oxfmt-ignore

/** Notes the volume of this host's data, and gives a chosen data directory to the user postgres. */
export async function prepareDataFolder(
  system: Pick<System, 'exists' | 'folder' | 'write' | 'succeeds'>,
  { dataDirectory, volume }: Place,
): Promise<void> {
  const access = { owner: 'postgres:postgres', mode: 0o700 };
  await system.folder(places.state, access);
  await system.write(statePath(places.state, 'volume'), `${await volumeOf(dataDirectory)}\n`, onlyPostgres);
  // A server that was taken over has no `volume`, and can lie where postgres may create nothing.
  if (volume === undefined && isWithin(dataDirectory, platform.postgresHome)) return;
  // Root stays out of the folders of postgres, who could have put links there.
  if (await system.succeeds('install', ['-d', '-m', '700', dataDirectory], { as: 'postgres' })) return;
  // New and old data can then lie beside the data directory. An existing folder may serve others, and keeps its owner.
  const parent = dirname(dataDirectory);
  await makeOpenFolders(dirname(parent));
  if (!(await system.exists(parent))) await system.folder(parent, { ...access, mode: 0o755 });
  await system.folder(dataDirectory, access);
}
