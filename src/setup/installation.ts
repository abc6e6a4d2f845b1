import { hostname } from 'node:os';
import { PgcmError } from '../domain/errors.js';
import type { System } from './system.js';

/**
 * npm installs only the program. Without the users and units of the Debian package, a setup would fail halfway.
 * @throws PgcmError `refused`
 */
export async function requirePackage(system: Pick<System, 'succeeds'>, command: string): Promise<void> {
  const check = 'getent passwd pgcm && getent passwd pgcm-proxy && systemctl cat pgcm-join.socket';
  if (await system.succeeds('sh', ['-c', check])) return;
  throw new PgcmError(
    'refused',
    `pgcm ${command} needs the system users and systemd units of pgcm's Debian package, which ${hostname()} lacks. ` +
      'Build the package in a checkout with `npm run package`, and install it with apt',
  );
}
