import { join } from 'node:path';
import { readSecrets, writeSecrets, type ClusterSecrets } from './certificates/cluster-secrets.js';
import { guardFromDebian } from './debian/guard.js';
import type { System } from './system.js';

/** The secrets, with the version that the data has now. `pgcm upgrade` has no permission to store that itself. */
export async function currentSecrets(system: Pick<System, 'read'>): Promise<ClusterSecrets | undefined> {
  const secrets = await readSecrets(system);
  if (secrets === undefined) return undefined;
  const version = (await system.read(join(secrets.place.dataDirectory, 'PG_VERSION')))?.trim() ?? '';
  return /^\d+$/.test(version) ? { ...secrets, postgres: version } : secrets;
}

/** After a major upgrade, joining hosts need the new version, and apt must keep its packages. Needs root. */
export async function followVersion(system: System): Promise<void> {
  const [stored, current] = [await readSecrets(system), await currentSecrets(system)];
  if (current === undefined || current.postgres === stored?.postgres) return;
  await guardFromDebian(system, current);
  await writeSecrets(system, current);
}
