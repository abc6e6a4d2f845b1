/** Hosts that shut down, and boot again. */
import assert from 'node:assert/strict';
import type { Hosts } from '../../../playground/hosts/hosts.js';
import { databaseHosts, primaryOf, targetOf, untilWell } from '../installed-cluster.js';
import { whileWriting } from '../journey.js';
import { historySince, undisturbed } from './undisturbed.js';

export async function oneByOne(hosts: Hosts): Promise<void> {
  const began = new Date().toISOString();
  await undisturbed(hosts, async (writers) => {
    const standby = await targetOf(hosts, 'pg01');
    await hosts.off(standby);
    await writers.untilAllWrite();
    await hosts.start(standby);

    await untilWell(hosts, 'app1');
    const old = await primaryOf(hosts);
    // After the boot, the data must still be as the shutdown has left it.
    await hosts.check(old, 'systemctl disable --quiet pgcm-supervise');
    await hosts.off(old);
    assert.notEqual(await primaryOf(hosts), old);
    await writers.untilAllWrite();
    await hosts.start(old);
    const control = await hosts.check(
      old,
      '/usr/lib/postgresql/*/bin/pg_controldata /var/lib/postgresql/*/pgcm',
    );
    assert.match(control, /cluster state: +shut down in recovery$/m);
    await hosts.check(old, 'systemctl enable --now --quiet pgcm-supervise');
  });
  assert.match(await historySince(hosts, began), /done \(exit status 0\)/);
}

export async function allAtOnce(hosts: Hosts): Promise<void> {
  await whileWriting(hosts, async () => {
    const events: string[] = [];
    await Promise.all(databaseHosts.map((name) => hosts.reboot(name, (state) => events.push(state))));
    assert.deepEqual(events, ['off', 'on', 'off', 'on', 'off', 'on']);
    await untilWell(hosts, 'app1');
  });
}

export async function withoutQuorum(hosts: Hosts): Promise<void> {
  for (const host of databaseHosts) await hosts.off(host);
  await hosts.start('pg01');
  await hosts.check('pg01', 'systemctl is-active pgcm-supervise && ! systemctl list-jobs | grep pgcm-etcd');
  for (const host of ['pg02', 'pg03'] as const) await hosts.start(host);
  for (const host of databaseHosts) await untilWell(hosts, host);
}
