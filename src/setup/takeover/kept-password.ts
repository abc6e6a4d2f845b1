import { basename, join } from 'node:path';
import type { ClusterSecrets } from '../certificates/cluster-secrets.js';
import { KEPT } from '../leave/leave-host.js';
import { places } from '../places.js';
import type { System } from '../system.js';

/**
 * A takeover leaves the password of an existing role `app` alone. After `pgcm leave` on this host, that password is
 * known, so the hosts' password files get it instead of one that does not work.
 */
export async function withKeptPassword(
  system: Pick<System, 'read'>,
  secrets: ClusterSecrets,
): Promise<ClusterSecrets> {
  if (secrets.takeover?.createsApp !== false) return secrets;
  const kept = await system.read(join(KEPT, basename(places.appPassfile)));
  // Any other password was chosen by an administrator, and is not for pgcm to hand out.
  const app = /^\*:\*:\*:app:([\da-f]{48})\n$/.exec(kept ?? '')?.[1];
  return app === undefined ? secrets : { ...secrets, passwords: { ...secrets.passwords, app } };
}
