import { PgcmError } from '../../domain/errors.js';
import {
  newSecrets,
  readSecrets,
  type ClusterSecrets,
  newPassword,
} from '../certificates/cluster-secrets.js';
import { installedEtcd, installedPostgres } from '../host.js';
import { places } from '../places.js';
import { wantedPostgres } from './postgres-version.js';
import { isSettled } from './correction.js';
import { firstPlace, requireSamePlace } from './first-place.js';
import type { Existing } from '../takeover/inspect.js';
import type { InitOptions, FromBackup } from './init-options.js';
import { inheritanceFile } from '../../adapters/postgres/data/inheritance.js';
import { platform } from '../../util/this-platform.js';
import { withKeptPassword } from '../takeover/kept-password.js';

/** The passwords and settings that an earlier `pgcm init` has stored, or new ones. */
export async function secretsFor(
  given: InitOptions,
  existing: Existing | undefined,
): Promise<ClusterSecrets> {
  const { host, system, backup } = given;
  const earlier = await readSecrets(system);
  const wanted = wantedPostgres(given.postgresVersion, {
    earlierRun: earlier?.postgres,
    takeover: existing?.postgres,
    backup: backup?.secrets?.postgres,
  });
  if (earlier === undefined) return firstSecrets(given, existing, wanted);
  const isFixed = existing !== undefined || (await isSettled(system));
  if (isFixed) requireSamePlace(given, earlier.place);
  const stored = isFixed
    ? earlier
    : { ...earlier, place: await firstPlace(given, earlier.postgres, earlier.place) };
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

/** None of production's passwords reaches the files of a clone. */
function inherited({ secrets, isClone }: FromBackup): ClusterSecrets | undefined {
  if (secrets === undefined || !isClone) return secrets;
  return {
    ...secrets,
    passwords: { app: newPassword(), standby: newPassword(), proxy: newPassword() },
  };
}

/**
 * The passwords and settings of the cluster, in the first run of `pgcm init`.
 * @param wanted a major version of PostgreSQL. The default is the newest installed server
 */
async function firstSecrets(
  given: InitOptions,
  existing: Existing | undefined,
  wanted: string | undefined,
): Promise<ClusterSecrets> {
  const { system, externalEtcd, backup } = given;
  const postgres = existing?.postgres ?? (await installedPostgres()).find((one) => one === (wanted ?? one));
  const missing = [
    ...(postgres === undefined ? [platform.packages.postgres(wanted)] : []),
    ...(backup === undefined || (await system.succeeds('sh', ['-c', 'command -v pgbackrest']))
      ? []
      : ['pgbackrest']),
    ...(externalEtcd === undefined && (await installedEtcd(system)) === undefined
      ? [platform.packages.etcd]
      : []),
  ];
  if (postgres !== undefined && missing.length === 0) {
    if (existing !== undefined)
      return withKeptPassword(system, {
        ...newSecrets(postgres, existing.place),
        takeover: existing.takeover,
      });
    const place = await firstPlace(given, postgres);
    return { ...((backup && inherited(backup)) ?? newSecrets(postgres, place)), place };
  }
  const hint =
    postgres === undefined && wanted !== undefined ? `. ${platform.advice.ifPostgresIsMissing}` : '';
  throw new PgcmError(
    'refused',
    `binaries are missing on this host. Run: ${platform.commands.install(...missing)}${hint}`,
  );
}
