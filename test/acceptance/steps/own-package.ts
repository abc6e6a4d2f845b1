/** The upgrade and the removal of pgcm's package. */
import assert from 'node:assert/strict';
import type { Hosts } from '../../../playground/hosts/hosts.js';
import type { ReadmeHost } from '../../../playground/hosts/installed.js';
import { primaryOf } from '../installed-cluster.js';
import { whileWriting } from '../journey.js';
import { newerPackage } from '../newer-package.js';

const postmaster = (hosts: Hosts, host: ReadmeHost): Promise<string> =>
  hosts.check(
    host,
    'pid=$(head -n 1 /var/lib/postgresql/*/pgcm/postmaster.pid) && kill -0 $pid && echo $pid',
  );

export async function upgrade(hosts: Hosts): Promise<void> {
  const primary = await primaryOf(hosts);
  await whileWriting(
    hosts,
    async () => {
      const pid = await postmaster(hosts, primary);
      await hosts.check(primary, 'systemctl is-active pgcm-shutdown && systemctl restart pgcm-shutdown');
      // A host that had an earlier release gets the unit through the restart of pgcm-supervise.
      await hosts.check(primary, 'systemctl stop pgcm-shutdown');
      await hosts.copy(await newerPackage(), primary, '/root/newer.deb');
      await hosts.check(primary, 'apt-get install --yes ./newer.deb', { timeoutMs: 200_000 });
      await hosts.check(primary, 'systemctl is-active pgcm-shutdown');
      assert.equal(await postmaster(hosts, primary), pid);
    },
    { on: [primary] },
  );
  const policy = await hosts.check(primary, 'systemctl show --value --property OOMPolicy pgcm-supervise');
  assert.equal(policy, 'continue\n');
}

export async function remove(hosts: Hosts): Promise<void> {
  const primary = await primaryOf(hosts);
  const pid = await postmaster(hosts, primary);
  await hosts.check(primary, 'apt-get remove --yes pgcm', { timeoutMs: 200_000 });
  assert.equal(await postmaster(hosts, primary), pid);
}
