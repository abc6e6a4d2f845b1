import { volumeOf } from '../../adapters/postgres/disk/volume.js';
import { describeError, PgcmError } from '../../domain/errors.js';
import type { Place } from '../certificates/cluster-secrets.js';
import { places } from '../places.js';
import {
  isPortInUse,
  requireDataFolder,
  requireFitPath,
  requireFitPort,
  USUAL_PORT,
  usualDirectory,
} from '../programs/data-place.js';
import { shellWord } from '../system.js';
import { START_AGAIN } from './correction.js';
import { choiceOfFollower } from './follower.js';
import type { InitOptions } from './init-options.js';

/**
 * The data directory and the port of a new database. Changes nothing.
 * @param earlier those of a run that has failed
 * @throws PgcmError `usage` or `refused`
 */
export async function firstPlace(given: InitOptions, postgres: string, earlier?: Place): Promise<Place> {
  const { host, system, chosen } = given;
  const [before, usual] = [earlier ?? (await choiceOfFollower(system)), usualDirectory(postgres)];
  const known = before.dataDirectory ?? usual;
  const dataDirectory = chosen?.dataDirectory ?? known;
  const port = chosen?.port ?? before.port ?? USUAL_PORT;
  if (dataDirectory !== known && (await system.exists(places.follower)))
    throw new PgcmError(
      'refused',
      `${host.name} is a follower, whose data is meant for ${known}. Leave out --postgres-data-dir. To start again with a new copy, first run: pgcm leave`,
    );
  requireFitPort(port);
  const isChosen = dataDirectory !== usual && (await isFit(given, dataDirectory));
  const volume = isChosen ? { volume: await volumeOf(dataDirectory) } : {};
  const place = { dataDirectory, configFile: '', port, ...volume };
  await requireDataFolder(given, place, 'init');
  if (await system.exists(`${dataDirectory}/PG_VERSION`))
    throw new PgcmError(
      'refused',
      `${dataDirectory} on ${host.name} already has a database. Move it away, or start it and take it over: pgcm init --existing ${dataDirectory}`,
    );
  await requireFreePort(given, port);
  return place;
}

/** A site's own config.toml may name any path. pgcm then uses it as it is, and prepares nothing. */
async function isFit({ chosen, warn }: InitOptions, dataDirectory: string): Promise<boolean> {
  try {
    await requireFitPath(dataDirectory);
    return true;
  } catch (error) {
    if (chosen?.isFromFile !== true) throw error;
    warn?.(`pgcm follows ${places.config}, but would refuse this as a flag: ${describeError(error)}`);
    return false;
  }
}

/** Whoever forgets --existing must not end up with half a cluster beside their database. */
async function requireFreePort({ system, host, signal }: InitOptions, port: number): Promise<void> {
  if (!(await isPortInUse(port, signal))) return;
  const data = (await system.read(`/var/run/postgresql/.s.PGSQL.${port}.lock`))?.split('\n')[1];
  const advice = `To take over its database, run: pgcm init --existing ${data === undefined ? 'DATA_DIRECTORY' : shellWord(data)}`;
  throw new PgcmError(
    'refused',
    `a server already uses the port ${port} on ${host.name}. ${advice}. To create a new database instead, stop that server for good, or choose another port with --postgres-port`,
  );
}

/** @throws PgcmError `refused` if the flags ask for another place than the database has */
export function requireSamePlace({ host, chosen }: InitOptions, { dataDirectory, port }: Place): void {
  if ((chosen?.dataDirectory ?? dataDirectory) === dataDirectory && (chosen?.port ?? port) === port) return;
  throw new PgcmError(
    'refused',
    `nothing is changed, because the database of ${host.name} is already in ${dataDirectory}, with the port ${port}. Run the command without --postgres-data-dir and --postgres-port. ${START_AGAIN}`,
  );
}

/** Says where the data will be, and which values of a recovery kit are dropped unasked. */
export async function describePlace({ system, backup, chosen }: InitOptions, place: Place): Promise<string> {
  const volume = await volumeOf(place.dataDirectory);
  const text = `The data directory is ${place.dataDirectory}, on ${volume === '/' ? 'the root disk' : `the volume ${volume}`}. PostgreSQL has the port ${place.port}, which all hosts of the cluster must reach.\n`;
  const old = backup?.secrets?.place ?? place;
  // A follower was told when it was made.
  if (await system.exists(places.follower)) return text;
  const flags = [
    ...(chosen?.dataDirectory !== undefined || old.dataDirectory === place.dataDirectory
      ? []
      : [`--postgres-data-dir ${shellWord(old.dataDirectory)}`]),
    ...(chosen?.port !== undefined || old.port === place.port ? [] : [`--postgres-port ${old.port}`]),
  ];
  return flags.length === 0
    ? text
    : `${text}Note: the cluster of the kit had other values. To keep them, interrupt this command, and add: ${flags.join(' ')}\n`;
}
