import type { Config } from '../../config/options.js';
import { silentLog } from '../../domain/log.js';
import { openEtcd } from '../../daemons/parts.js';
import { externalEtcdSettings } from '../../setup/programs/external-etcd.js';
import type { AsProxy } from '../../setup/roles/primary-login.js';
import type { RolePlan } from '../../setup/roles/update-role.js';
import type { System } from '../../setup/system.js';

/** What `pgcm update-setup` needs to give this host its own role. */

export const asThisProxy =
  (options: Config, system: System, signal: AbortSignal): AsProxy =>
  async (work) => {
    const etcd = await openEtcd(options, silentLog);
    const isExternalEtcd = externalEtcdSettings(options) !== undefined;
    return work({ etcd, isExternalEtcd, log: silentLog, system, signal }).finally(() => etcd.close());
  };

/** Returns '' if no connected client loses its access. */
export function describeRefused({ refused }: RolePlan): string {
  const lines = refused.map((one) => `  ${one}\n`).join('');
  return lines && `This host will no longer serve these connected clients:\n\n${lines}\n`;
}
