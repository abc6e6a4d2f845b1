import { platform } from '../../util/this-platform.js';
import type { Host } from '../host.js';
import { ports } from '../places.js';
import { requireOpenFirewall } from '../rhel/firewalld.js';
import { requireFreeKeepalived } from '../rhel/selinux.js';
import type { System } from '../system.js';

/** The firewall and the security policy that a platform turns on by default. Debian has none that concerns pgcm. */

interface Served {
  readonly hasEtcd: boolean;
  /** The port of PostgreSQL. A witness has none. */
  readonly postgres?: number;
}

/** @throws PgcmError `refused` if the other hosts could not reach this one */
export async function requireOpenPorts(
  system: System,
  { address }: Host,
  { hasEtcd, postgres }: Served,
): Promise<void> {
  if (platform.name !== 'rhel') return;
  await requireOpenFirewall(system, address, [
    ...(postgres === undefined ? [] : [postgres, ports.api, ports.join]),
    ...(hasEtcd ? [ports.etcdClients, ports.etcdMembers] : []),
  ]);
}

/** Hosts that do not hear each other would all take the virtual address. @throws PgcmError `refused` */
export async function requireVipAllowed(
  system: Pick<System, 'run' | 'succeeds'>,
  { address }: Host,
): Promise<void> {
  if (platform.name !== 'rhel') return;
  await requireOpenFirewall(system, address, ['vrrp']);
  await requireFreeKeepalived(system);
}
