import { hostname } from 'node:os';
import { EtcdProxyRegistry } from '../../adapters/etcd/stores/cluster/proxy-registry.js';
import { answers, killEtcd, reading } from '../../setup/programs/etcd.js';
import { extraEndpoints } from '../../setup/programs/endpoints.js';
import { turnOff } from '../../setup/leave/leave-host.js';
import type { LeaveOptions } from '../../setup/leave/leave-options.js';
import { forget, isNameInUse } from '../../setup/leave/leave.js';
import { firstHostName } from '../../setup/host-name.js';
import { places } from '../../setup/places.js';
import type { System } from '../../setup/system.js';
import { giveUpVip } from '../../setup/programs/virtual-address.js';
import { ownLoss } from './installed.js';
import type { Notices } from './notices.js';

type Given = Omit<LeaveOptions, 'name'> & { readonly system: System; readonly say: (text: string) => void };

/**
 * On a host that was declared lost, turns off everything but `pgcm supervise`, which keeps PostgreSQL stopped. Its etcd
 * could form a majority with another lost host, and a new host may have the name of its proxy. Needs root.
 * @returns whether this is such a host
 */
export async function standDownIfLost(given: Given, notices: Notices): Promise<boolean> {
  const { etcd, isExternalEtcd, system, say, signal } = given;
  if (await system.exists(places.rejoining)) return true;
  // The first answer of a recovered etcd brings its notice.
  if ((await ownLoss(notices, places.state)) === undefined) await answers(etcd, signal).catch(() => false);
  const lost = await ownLoss(notices, places.state);
  if (lost === undefined) return false;
  if (await system.succeeds('systemctl', ['is-enabled', '--quiet', 'pgcm-join.socket'])) {
    say(`the cluster was recovered without ${lost.name}, so pgcm turns off its proxy, PgBouncer and etcd`);
    await giveUpVip(system);
    await turnOff(system, 'pgcm-proxy', 'pgbouncer', ...extraEndpoints.map(({ unit }) => unit));
    if (!isExternalEtcd) await killEtcd(system);
    await turnOff(system, 'pgcm-join.socket');
  }
  // Its proxy may have registered in the meantime, and would be missed for ever.
  const own = { ...given, name: lost.name };
  if (!(await isNameInUse(own))) await forget(own);
  const registry = new EtcdProxyRegistry(etcd, reading, given.log);
  const running = (await registry.list(signal)).proxies.map(({ id }) => id);
  const names = [hostname(), await firstHostName(lost.name)];
  for (const { id, host } of await registry.seen(signal))
    if (names.includes(host) && !running.includes(id)) await registry.forget(id, signal);
  return true;
}
