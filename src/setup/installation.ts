import { hostname } from 'node:os';
import { dirname } from 'node:path';
import { PgcmError } from '../domain/errors.js';
import { places } from './places.js';
import type { System } from './system.js';
import { platform } from '../util/this-platform.js';

/**
 * npm installs only the program. Without the users and units of the .deb or the RPM, a setup would fail halfway.
 * @throws PgcmError `refused`
 */
export async function requirePackage(system: Pick<System, 'succeeds'>, command: string): Promise<void> {
  const check = 'getent passwd pgcm && getent passwd pgcm-proxy && systemctl cat pgcm-join.socket';
  if (await system.succeeds('sh', ['-c', check])) return;
  throw new PgcmError(
    'refused',
    `pgcm ${command} needs the system users and systemd units of pgcm's package, which ${hostname()} lacks. ` +
      platform.advice.installPgcm,
  );
}

const OWN_FOLDERS = [places.config, places.cert, places.secrets].map((file) => dirname(file));

/**
 * Lets the services into pgcm's folders, which an administrator or an earlier release may have made with a strict umask.
 * A folder that was given to another user or group stays as it is. pgcm's secrets in them have modes of their own.
 */
export async function openOwnFolders(
  system: Pick<System, 'exists' | 'run'>,
  folders = OWN_FOLDERS,
): Promise<void> {
  const isClosed = ['-maxdepth', '0', '-type', 'd', '-uid', '0', '-gid', '0', '!', '-perm', '-o=x'];
  for (const folder of folders) {
    if (await system.exists(folder))
      await system.run('find', [folder, ...isClosed, '-exec', 'chmod', 'go+rx', '{}', '+']);
  }
}
