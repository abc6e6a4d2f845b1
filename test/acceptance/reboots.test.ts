import assert from 'node:assert/strict';
import { after, before, it } from 'node:test';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { databaseHosts, untilWell, Writers } from './installed-cluster.js';
import { bootReadmeCluster } from './readme-disks.js';

let hosts: Hosts;
before(async () => (hosts = await bootReadmeCluster('t-reboots')));
after(() => hosts.end());

it('hosts that are told to reboot at the same time take turns, and no client sees an error', async () => {
  const writers = await Writers.start(hosts, ['app1']);
  const events: string[] = [];
  await Promise.all(databaseHosts.map((name) => hosts.reboot(name, (state) => events.push(state))));
  assert.deepEqual(events, ['off', 'on', 'off', 'on', 'off', 'on']);
  await untilWell(hosts, 'app1');
  await writers.stopAndCheck();
});
