/** Losses that leave etcd its majority. */
import assert from 'node:assert/strict';
import type { Hosts } from '../../../playground/hosts/hosts.js';
import { readmeHosts } from '../../../playground/hosts/installed.js';
import { eventually } from '../../support/eventually.js';
import { databaseHosts, sql, untilWell } from '../installed-cluster.js';
import { whileWriting } from '../journey.js';
import { block, direct, insert, patient, rejoin, roles, untilStatus, untilWritten } from '../recovery.js';

/**
 * The host that joined when etcd had one member. Its etcd cannot start without its data. A member whose settings list
 * all three gets the data again at the next election of etcd, and then needs no repair.
 */
async function joinedSecond(hosts: Hosts): Promise<string> {
  for (const name of databaseHosts) {
    const members = await hosts.check(name, 'grep ^ETCD_INITIAL_CLUSTER= /etc/pgcm/etcd.env');
    if (members.split(',').length === 2) return name;
  }
  return assert.fail('no host has settings that list two members of etcd');
}

export async function forcePromotion(hosts: Hosts): Promise<void> {
  await sql(hosts, 'app1', 'create table if not exists t (round text, n int, primary key (round, n))');
  const { primary, sync, survivor } = await roles(hosts);
  for (const name of [sync, survivor])
    await hosts.check(primary, `pgcm member set ${name} priority=0 --force`, patient);
  await eventually(async () => (await direct(hosts, primary, 'show synchronous_standby_names')) === '');
  // A rule blocks only what its host sends.
  await block(hosts, primary, 'add', [survivor], 'ipproto tcp sport 5432');
  await insert(hosts, primary, 'shared', 2);
  await eventually(
    async () => (await direct(hosts, sync, "select count(*) from t where round = 'shared'")) === '2',
  );
  await block(hosts, primary, 'add', [sync], 'ipproto tcp sport 5432');
  await insert(hosts, primary, 'third', 5);
  await hosts.kill(primary);
  await untilStatus(hosts, 'app1', /no running member can be promoted.* pgcm recover --dry-run/);
  const behind = await hosts.run(survivor, `pgcm recover --lost ${primary}`, patient);
  assert.match(behind.stderr, new RegExp(`${sync} has more WAL than ${survivor}`));
  const said = await hosts.check(sync, `pgcm recover --lost ${primary}`, patient);
  assert.match(said, new RegExp(`etcd has a majority[^]*Only ${primary} had every`));
  assert.equal(await untilWritten(hosts), readmeHosts[sync]);
  await hosts.start(primary);
  // The rules are in the network namespace, which outlives the host.
  await block(hosts, primary, 'del', [sync, survivor], 'ipproto tcp sport 5432');
  await untilStatus(hosts, 'app1', new RegExp(`${primary} has 5 commits that the cluster lacks`));
  for (const name of [sync, survivor])
    await hosts.check(sync, `pgcm member set ${name} priority=50`, patient);
  await rejoin(hosts, [primary]);
}

/** It must come before any step in which a host joins again, because that rewrites the settings of its etcd. */
export async function emptyEtcd(hosts: Hosts): Promise<void> {
  await whileWriting(hosts, async () => {
    const emptied = await joinedSecond(hosts);
    assert.match(await hosts.check(emptied, 'pgcm repair-etcd'), /nothing to repair/);
    await hosts.check(
      emptied,
      'systemctl stop pgcm-etcd; rm -r /var/lib/pgcm-etcd/member; systemctl start pgcm-etcd',
    );
    await untilStatus(hosts, 'app1', new RegExp(`${emptied}: this member of etcd .* pgcm repair-etcd`));
    assert.match(
      await hosts.check(emptied, 'pgcm repair-etcd', patient),
      /survives the loss of any one host/,
    );
    await untilWell(hosts, 'app1');
  });
}

export async function changeAddress(hosts: Hosts): Promise<void> {
  const { survivor: name } = await roles(hosts);
  await whileWriting(hosts, async () => {
    const device = `$(ip -o address show to ${readmeHosts[name]} | cut -d' ' -f2)`;
    await hosts.check(name, `d=${device}; ip address flush dev $d; ip address add 10.0.0.77/24 dev $d`);
    assert.match(
      await hosts.check(name, 'pgcm repair-etcd', patient),
      /10\.0\.0\.77[^]*survives the loss of any one host/,
    );
    assert.match(await untilWell(hosts, 'app1'), new RegExp(`^${name} +10.0.0.77 +standby`, 'm'));
  });
}
