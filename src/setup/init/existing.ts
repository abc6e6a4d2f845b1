import { realpath } from 'node:fs/promises';
import { PgcmError } from '../../domain/errors.js';
import { readSecrets } from '../certificates/cluster-secrets.js';
import { debianClusterOf } from '../debian/cluster.js';
import { editAsPostgres } from '../programs/postgres-files.js';
import { sql } from '../programs/postgres.js';
import { insist } from '../steps.js';
import type { System } from '../system.js';
import { certificateOf } from '../takeover/certificate.js';
import { keepCopy } from '../takeover/copies.js';
import { findExisting, type Existing } from '../takeover/inspect.js';
import { obstaclesTo, refuseFor, type Examined } from '../takeover/obstacles.js';
import { ownRules, withInclude, withOwnRules } from '../takeover/own-lines.js';

/**
 * Examines the server that `pgcm init` is to take over. Changes nothing.
 * @throws PgcmError `refused`, with every obstacle and what to do about it
 */
export async function examine(
  system: System,
  data: string,
  { host, mayReplaceCertificate }: Pick<Examined, 'host' | 'mayReplaceCertificate'>,
): Promise<Examined> {
  const found = await findExisting(system, data);
  const known = await readSecrets(system);
  if (
    known !== undefined &&
    (await realpath(known.place.dataDirectory).catch(() => '')) !== (await realpath(data))
  ) {
    const why = `pgcm init has already set this host up for ${known.place.dataDirectory}`;
    throw new PgcmError('refused', `${why}, so it cannot take over ${found.place.dataDirectory}`);
  }
  // In a second run, the roles and settings that the server has may be pgcm's own.
  const earlier = known && (known.takeover ?? { standbyUser: 'replicator', createsApp: false, settings: {} });
  const existing = { ...found, takeover: earlier ?? found.takeover };
  const examined = {
    existing,
    host,
    mayReplaceCertificate,
    certificate: await certificateOf(system, existing, host),
  };
  refuseFor(await obstaclesTo(system, examined));
  return examined;
}

/** Copies the files that `pgcm create` and `pgcm supervise` change later. */
export async function keepCopies(system: System, { files, place }: Existing): Promise<void> {
  const start = debianClusterOf(place)?.startFile;
  for (const path of [files.auto, ...(start === undefined ? [] : [start])]) {
    if ((await system.read(path)) !== undefined) await keepCopy(system, path, 'postgres');
  }
}

/** pg_createcluster applies the umask to conf.d, which the join service must list. The files in it keep their modes. */
async function shareIncludeFolder(system: System, { place }: Existing): Promise<void> {
  const cluster = debianClusterOf(place);
  if (cluster === undefined) return;
  const isOwn = [
    '-maxdepth',
    '1',
    '-name',
    'conf.d',
    '-type',
    'd',
    '-user',
    'postgres',
    '-group',
    'postgres',
  ];
  // find needs a working directory that it can return to.
  const find = ['--chdir=/', 'find', cluster.folder, ...isOwn, '-exec', 'chmod', 'g+rx', '{}', '+'];
  await system.run('env', find, { as: 'postgres' });
}

/** Configures this PostgreSQL to accept pgcm's own roles from the other hosts, and to use TLS. */
export async function openExisting(system: System, existing: Existing, signal: AbortSignal): Promise<void> {
  const { files, place, takeover } = existing;
  const edit = (path: string, change: (text: string, newline: string) => string): Promise<void> =>
    editAsPostgres(system, path, change, () => keepCopy(system, path, 'postgres'));
  await shareIncludeFolder(system, existing);
  await edit(files.config, withInclude);
  await edit(files.hba, (text, newline) => withOwnRules(text, newline, ownRules(takeover)));
  await sql(system, place, 'SELECT pg_reload_conf()');
  const hasTls = async (): Promise<boolean> => (await sql(system, place, 'SHOW ssl')) === 'on';
  await insist(
    'turning on TLS in PostgreSQL',
    10_000,
    hasTls,
    "Look for the reason in PostgreSQL's log",
    signal,
  );
}
