import { bouncerPassword } from './bouncer.js';
import {
  newPassword,
  standbyUserOf,
  writeSecrets,
  type ClusterSecrets,
} from '../certificates/cluster-secrets.js';
import type { OptionValues } from '../option-values.js';
import { databaseHostConfig, postgresSettings } from './configuration.js';
import type { Host } from '../host.js';
import { places, ports } from '../places.js';
import { groupReadable, worldReadable, onlyPostgres, type System } from '../system.js';
import { keepRepositoryKeys } from '../certificates/repository-keys.js';

/**
 * Writes the files that PostgreSQL and pgcm need on a database host.
 * @param settings the settings of PostgreSQL for this host
 */
export async function configureDatabaseHost(
  system: System,
  host: Host,
  secrets: ClusterSecrets,
  etcd: OptionValues,
  settings: string = postgresSettings,
): Promise<void> {
  // `pgcm create` and PostgreSQL run as the user postgres. Add this user to the group pgcm, so that it can read the
  // host's TLS key and passwords.
  await system.run('usermod', ['--append', '--groups', 'pgcm', 'postgres']);
  await system.folder('/var/lib/pgcm', { owner: 'postgres:postgres', mode: 0o700 });
  // Store the cluster's secrets, so that this host can send them to each new database host that runs `pgcm join`.
  await writeSecrets(system, secrets);
  await keepRepositoryKeys(system);
  await writePasswordFiles(system, secrets);
  await system.write(places.postgresSettings, settings, worldReadable);
  const config = databaseHostConfig(host, secrets.place, { ...etcd, ...takeoverOptions(secrets) }, secrets);
  await system.create(places.config, config, worldReadable);
  await bouncerPassword(system);
}

export async function writePasswordFiles(system: System, secrets: ClusterSecrets): Promise<void> {
  const { standby } = secrets.passwords;
  await system.write(places.standbyPassfile, `*:*:*:${standbyUserOf(secrets)}:${standby}\n`, onlyPostgres);
  // The configuration names this file. The host's role gets its password later.
  await system.create(places.proxyPassword, `${newPassword()}\n`, groupReadable);
  await writeAppPassfile(system, secrets.passwords);
}

/** The options that a cluster needs if it began with an existing server. */
function takeoverOptions({ place: { socketDir }, takeover }: ClusterSecrets): OptionValues {
  return {
    ...(socketDir === undefined ? {} : { 'postgres-socket-dir': socketDir }),
    ...(takeover && { 'standby-user': takeover.standbyUser }),
  };
}

/** Writes the password file for the role `app`. libpq ignores the file if other users can read it. */
export async function writeAppPassfile(
  system: System,
  { app }: Pick<ClusterSecrets['passwords'], 'app'>,
): Promise<void> {
  await system.write(places.appPassfile, `*:*:*:app:${app}\n`, { owner: 'root:root', mode: 0o600 });
}

/** Enables two systemd units: one lets new hosts join, and the other renews the certificate of this host. */
export async function acceptHosts(system: System): Promise<void> {
  await system.folder(places.tokens, { owner: 'pgcm:pgcm', mode: 0o700 });
  await system.enable('pgcm-join.socket', 'pgcm-renew.timer');
}

/** Returns the libpq connection string for applications. */
export function connectionString(address: string): string {
  return `host=${address} port=${ports.bouncer} dbname=app user=app passfile=${places.appPassfile}`;
}
