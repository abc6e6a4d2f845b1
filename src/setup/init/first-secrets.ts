import { parseAddress } from '../../domain/address.js';
import { IF_APT_LACKS_POSTGRES } from '../../domain/checks/versions.js';
import { PgcmError } from '../../domain/errors.js';
import { listens } from '../../util/net/listens.js';
import {
  newSecrets,
  readSecrets,
  type ClusterSecrets,
  newPassword,
} from '../certificates/cluster-secrets.js';
import { installedEtcd, installedPostgres, type Host } from '../host.js';
import { places } from '../places.js';
import { wantedPostgres } from './postgres-version.js';
import { shellWord, type System } from '../system.js';
import type { Existing } from '../takeover/inspect.js';
import type { InitOptions, FromBackup } from './init-options.js';
import { inheritanceFile } from '../../adapters/postgres/data/inheritance.js';

/** The passwords and settings that an earlier `pgcm init` has stored, or new ones. */
export async function secretsFor(
  given: InitOptions,
  existing: Existing | undefined,
): Promise<ClusterSecrets> {
  const { host, system, backup } = given;
  const stored = await readSecrets(system);
  const wanted = wantedPostgres(given.postgresVersion, {
    earlierRun: stored?.postgres,
    takeover: existing?.postgres,
    backup: backup?.secrets?.postgres,
  });
  if (stored === undefined) return firstSecrets(given, existing, wanted);
  if (backup?.secrets === undefined) return stored;
  // An attempt that has restored nothing may have had another kit, or no --clone.
  const hadData =
    (await system.exists(inheritanceFile(places.state))) || (await system.exists(places.hostId));
  if (!hadData) return { ...stored, ...inherited(backup), postgres: stored.postgres, place: stored.place };
  if (!backup.isClone || stored.passwords.standby !== backup.secrets.passwords.standby) return stored;
  throw new PgcmError(
    'refused',
    `${host.name} belongs to the cluster of this kit. Make the clone on a new host`,
  );
}

/** A clone keeps only the password of the role `app`, which applications use. */
function inherited({ secrets, isClone }: FromBackup): ClusterSecrets | undefined {
  if (secrets === undefined || !isClone) return secrets;
  return {
    ...secrets,
    passwords: { app: secrets.passwords.app, standby: newPassword(), proxy: newPassword() },
  };
}

/**
 * The passwords and settings of the cluster, in the first run of `pgcm init`.
 * @param wanted a major version of PostgreSQL. The default is the newest installed server
 */
async function firstSecrets(
  { host, system, externalEtcd, backup, signal }: InitOptions,
  existing: Existing | undefined,
  wanted: string | undefined,
): Promise<ClusterSecrets> {
  const postgres = existing?.postgres ?? (await installedPostgres()).find((one) => one === (wanted ?? one));
  const missing = [
    ...(postgres === undefined ? [wanted === undefined ? 'postgresql' : `postgresql-${wanted}`] : []),
    ...(backup === undefined || (await system.succeeds('sh', ['-c', 'command -v pgbackrest']))
      ? []
      : ['pgbackrest']),
    ...(externalEtcd === undefined && (await installedEtcd(system)) === undefined
      ? ['etcd-server', 'etcd-client']
      : []),
  ];
  if (postgres !== undefined && missing.length === 0) {
    if (existing !== undefined)
      return { ...newSecrets(postgres, existing.place), takeover: existing.takeover };
    const dataDirectory = `/var/lib/postgresql/${postgres}/pgcm`;
    if ((await system.read(`${dataDirectory}/PG_VERSION`)) === undefined) {
      await requireFreePort(system, host, signal);
      const place = { dataDirectory, configFile: '', port: PORT };
      return { ...((backup && inherited(backup)) ?? newSecrets(postgres, place)), place };
    }
    throw new PgcmError(
      'refused',
      `${dataDirectory} on ${host.name} already has a database. Move it away, or start it and take it over: pgcm init --existing ${dataDirectory}`,
    );
  }
  const hint = postgres === undefined && wanted !== undefined ? `. ${IF_APT_LACKS_POSTGRES}` : '';
  throw new PgcmError(
    'refused',
    `programs are missing on this host. Run: apt install ${missing.join(' ')}${hint}`,
  );
}

const PORT = 5432;

/** Whoever forgets --existing must not end up with half a cluster beside their database. */
async function requireFreePort(system: System, { name }: Host, signal: AbortSignal): Promise<void> {
  if (!(await listens(parseAddress('127.0.0.1'), PORT, 2_000, signal))) return;
  const data = (await system.read(`/var/run/postgresql/.s.PGSQL.${PORT}.lock`))?.split('\n')[1];
  const advice = `To take over its database, run: pgcm init --existing ${data === undefined ? 'DATA_DIRECTORY' : shellWord(data)}`;
  throw new PgcmError(
    'refused',
    `a server already uses the port ${PORT} on ${name}. ${advice}. To create a new database instead, stop that server for good`,
  );
}
