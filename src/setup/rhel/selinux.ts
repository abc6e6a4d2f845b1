import { hostname } from 'node:os';
import { PgcmError } from '../../domain/errors.js';
import type { System } from '../system.js';

/**
 * RHEL's policy has no domain for pgcm, nor for PGDG's PostgreSQL and PgBouncer, so their files need no labels. But it
 * confines keepalived, to other paths than those of pgcm-vip.service.
 * @throws PgcmError `refused`
 */
export async function requireFreeKeepalived(system: Pick<System, 'run'>): Promise<void> {
  if ((await system.run('getenforce', []).catch(() => '')) !== 'Enforcing') return;
  if (/^permissive_keepalived_t\b/m.test(await system.run('semodule', ['--list-modules']))) return;
  throw new PgcmError(
    'refused',
    `SELinux on ${hostname()} confines keepalived, which then cannot use pgcm's files. To exempt only keepalived, run there: ` +
      'dnf install policycoreutils-python-utils && semanage permissive --add keepalived_t',
  );
}
