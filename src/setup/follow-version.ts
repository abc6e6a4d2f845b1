import { join } from 'node:path';
import { withText } from '../config/toml-text.js';
import {
  readSecrets,
  storedSecrets,
  writeSecrets,
  type ClusterSecrets,
} from './certificates/cluster-secrets.js';
import { endClusterGuard } from './debian/guard.js';
import { packagedServer } from './packaging/local.js';
import { editConfig } from './programs/config-edit.js';
import type { System } from './system.js';

/** The secrets, with the version that the data has now. `pgcm upgrade` has no permission to store that itself. */
export async function currentSecrets(system: Pick<System, 'read'>): Promise<ClusterSecrets | undefined> {
  const secrets = await readSecrets(system);
  if (secrets === undefined) return undefined;
  const version = (await system.read(join(secrets.place.dataDirectory, 'PG_VERSION')))?.trim() ?? '';
  return /^\d+$/.test(version) ? { ...secrets, postgres: version } : secrets;
}

/** After a major upgrade, joining hosts need the new version, and the guard must cover it. Needs root. */
export async function followVersion(system: System): Promise<void> {
  const [stored, current] = [await readSecrets(system), await currentSecrets(system)];
  if (stored === undefined || current === undefined) return;
  await forgetMovedFile(system, stored);
  if (current.postgres === stored.postgres) return;
  await packagedServer.guard(system, current);
  await writeSecrets(system, current);
}

/** Takes a postgresql.conf that has moved out of root's files. The secrets come last, so that a killed run is repeated. */
async function forgetMovedFile(system: System, secrets: ClusterSecrets): Promise<void> {
  const named = (await storedSecrets(system))?.place.configFile ?? '';
  if (named === secrets.place.configFile) return;
  await editConfig(system, (config) => withText(config, 'postgres-config-file', undefined));
  await endClusterGuard(system, { configFile: named });
  await writeSecrets(system, secrets);
}
