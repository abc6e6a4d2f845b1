import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { readmeHosts, type ReadmeHost } from '../../playground/hosts/installed.js';
import { eventually } from '../support/eventually.js';
import {
  databaseHosts,
  patiently,
  primaryOf,
  sql,
  targetOf,
  untilWell,
  Writers,
} from './installed-cluster.js';
import { bootReadmeCluster } from './readme-disks.js';
import { AS_APP, direct, patient, statusOn, untilCopied, untilStatus, untilWritten } from './recovery.js';

describe('hosts that return after pgcm recover', () => {
  let hosts: Hosts;
  before(async () => {
    hosts = await bootReadmeCluster('t-lost-hosts');
    await hosts.check('pg01', 'install -d -o postgres -g postgres /mnt/shared/backups');
    await hosts.check('pg01', `${patiently} pgcm backup setup /mnt/shared/backups`, patient);
    await sql(hosts, 'app1', 'create table t (round text, n int)');
  });
  after(() => hosts.end());

  /** One commit for each row. */
  const insert = (host: ReadmeHost, round: string, count: number): Promise<string> =>
    direct(
      hosts,
      host,
      Array.from({ length: count }, (_, n) => `insert into t values ('${round}', ${n});`).join('\n'),
    );

  const block = async (
    host: ReadmeHost,
    how: 'add' | 'del',
    peers: readonly ReadmeHost[],
    port = '',
  ): Promise<void> => {
    for (const peer of peers)
      await hosts.check(host, `ip rule ${how} to ${readmeHosts[peer]} ${port} blackhole`);
  };

  const runsPostgres = async (host: ReadmeHost): Promise<boolean> =>
    (await hosts.run(host, 'pg_isready --host localhost')).status !== 2;

  async function rejoin(names: readonly ReadmeHost[]): Promise<void> {
    await Promise.all(names.map((name) => hosts.check(name, 'pgcm rejoin --yes', patient)));
    assert.doesNotMatch(await untilWell(hosts, 'app1'), /declared lost/);
  }

  async function roles(): Promise<Record<'primary' | 'sync' | 'survivor', ReadmeHost>> {
    const [sync, primary] = [await targetOf(hosts, 'app1'), await primaryOf(hosts)];
    const survivor = databaseHosts.find((name) => name !== sync && name !== primary) ?? assert.fail();
    for (const name of databaseHosts) await untilCopied(hosts, survivor, `/members/${name}`);
    return { primary, sync, survivor };
  }

  it('with a network to the survivor: start no PostgreSQL, write nothing to the repository, and keep their commits', async () => {
    const { primary, sync, survivor } = await roles();
    const lost = [primary, sync].sort();
    await hosts.cut(survivor);
    await insert(primary, 'first', 23);
    await Promise.all(lost.map((name) => hosts.kill(name)));
    await hosts.heal(survivor);
    await hosts.check(survivor, `pgcm recover --lost ${lost.join()}`, patient);
    await untilWritten(hosts);
    const writers = await Writers.start(hosts, ['app1']);
    // The heartbeats of the lost hosts, and the WAL of the old timelines.
    const isTheirs = `-name '0000000[1-9]0*' -o -name '*heartbeat*' -exec grep -qE '"(${lost.join('|')})"' {} \\;`;
    const oldFiles = async (): Promise<readonly string[]> =>
      (
        await hosts.check(
          survivor,
          `find /mnt/shared/backups -type f \\( ${isTheirs} \\) -printf '%p %T@\\n'`,
        )
      ).split('\n');
    await hosts.check(survivor, 'pgcm backup now', patient);
    const repository = await oldFiles();
    assert.equal(repository.filter((line) => line.includes('heartbeat')).length, 2);

    await Promise.all(lost.map((name) => hosts.start(name)));
    const both = lost.map((name) => `(?=.*${name} has 23 commits that the cluster lacks, from 20\\S+ to 20)`);
    await untilStatus(hosts, 'app1', new RegExp(both.join('')));
    for (const name of lost) {
      const log = await hosts.check(name, 'journalctl --boot --unit pgcm-supervise --output cat');
      assert.doesNotMatch(log, /native\.decision/);
      assert.equal(await runsPostgres(name), false);
      assert.match(await statusOn(hosts, name), /recovered without .* 23 commits .* pgcm salvage/);
      await hosts.check(
        name,
        'while systemctl is-active pgcm-etcd pgcm-proxy pgcm-join.socket; do sleep 0.5; done',
      );
      await hosts.check(name, 'systemctl start pgcm-renew');
    }
    assert.deepEqual(
      (await oldFiles()).filter((line) => !repository.includes(line)),
      [],
    );

    const said = await hosts.check(primary, 'systemd-run --scope pgcm salvage', patient);
    const psql = `cd / && ${/^Connect: +(.*) DATABASE$/m.exec(said)?.[1] ?? 'false'} -XAt app -c`;
    assert.equal(await hosts.check(primary, `${psql} 'select count(*) from t'`), '23\n');
    assert.match((await hosts.run(primary, `${psql} 'delete from t'`)).stderr, /read-only/);
    assert.equal((await hosts.run(primary, 'pgcm rejoin')).status, 3);
    await rejoin(lost);
    assert.equal(await direct(hosts, primary, 'select count(*) from t'), '0');
    await hosts.check(survivor, `${patiently} pgcm failover`, patient);
    await writers.stopAndCheck();
  });

  it('without that network: get no client of the recovered cluster, and stop when an application host reaches them', async () => {
    const { primary, sync, survivor } = await roles();
    const lost = [primary, sync].sort();
    await Promise.all(lost.map((name) => hosts.kill(name)));
    await hosts.check(survivor, `pgcm recover --lost ${lost.join()}`, patient);
    await untilWritten(hosts);
    await block(survivor, 'add', [...lost, 'app1']);
    await hosts.kill('app1');
    await Promise.all(lost.map((name) => hosts.start(name)));
    const oldPrimary = async (): Promise<ReadmeHost | undefined> => {
      const ask = `${AS_APP} -c "select host(inet_server_addr()) from pg_stat_replication having count(*) > 0"`;
      const { stdout } = await hosts.run(primary, `timeout 5 ${ask}`);
      return lost.find((name) => readmeHosts[name] === stdout.trim());
    };
    await eventually(async () => (await oldPrimary()) !== undefined, { limit: 90_000, every: 500 });
    const old = (await oldPrimary()) ?? assert.fail();
    await insert(old, 'second', 11);

    // The application host boots, and reaches the old etcd and the old primary, but can tell them nothing.
    for (const name of lost) await block(name, 'add', ['app1'], 'ipproto tcp sport 8080');
    await hosts.start('app1');
    await hosts.check(
      'app1',
      'until journalctl --boot --unit pgcm-proxy | grep -q "recover has replaced"; do sleep 0.5; done',
    );
    assert.notEqual(
      (await hosts.run('app1', `timeout 5 ${AS_APP} -c "insert into t values ('stray')"`)).status,
      0,
    );
    assert.match(
      await hosts.check('app1', 'cat /etc/pgbouncer/pgbouncer.ini'),
      new RegExp(`^\\* = host=${readmeHosts[survivor]} `, 'm'),
    );
    assert.equal(
      await direct(hosts, old, "select count(*), pg_is_in_recovery() from t where round = 'stray'"),
      '0|f',
    );

    for (const name of lost) await block(name, 'del', ['app1'], 'ipproto tcp sport 8080');
    for (const name of lost)
      await eventually(async () => !(await runsPostgres(name)), { limit: 15_000, every: 200 });
    await block(survivor, 'del', [...lost, 'app1']);
    await untilStatus(hosts, 'app1', new RegExp(`${old} has 11 commits that the cluster lacks`));
    assert.equal(await untilWritten(hosts), readmeHosts[survivor]);
    await rejoin(lost);
  });

  it('after a forced promotion in an etcd that kept its majority: keep their commits too', async () => {
    const { primary, sync, survivor } = await roles();
    for (const name of [sync, survivor])
      await hosts.check(primary, `${patiently} pgcm member set ${name} priority=0 --force`, patient);
    await eventually(async () => (await direct(hosts, primary, 'show synchronous_standby_names')) === '');
    await block(survivor, 'add', [primary], 'ipproto tcp dport 5432');
    await insert(primary, 'shared', 2);
    await eventually(
      async () => (await direct(hosts, sync, "select count(*) from t where round = 'shared'")) === '2',
    );
    await block(sync, 'add', [primary]);
    await insert(primary, 'third', 5);
    await hosts.kill(primary);
    await block(sync, 'del', [primary]);
    await block(survivor, 'del', [primary], 'ipproto tcp dport 5432');
    await untilStatus(hosts, 'app1', /no running member can be promoted.* pgcm recover --dry-run/);
    const behind = await hosts.run(survivor, `pgcm recover --lost ${primary}`, patient);
    assert.match(behind.stderr, new RegExp(`${sync} has more WAL than ${survivor}`));
    const said = await hosts.check(sync, `pgcm recover --lost ${primary}`, patient);
    assert.match(said, new RegExp(`etcd has a majority[^]*Only ${primary} had every`));
    assert.equal(await untilWritten(hosts), readmeHosts[sync]);
    await hosts.start(primary);
    await untilStatus(hosts, 'app1', new RegExp(`${primary} has 5 commits that the cluster lacks`));
    for (const name of [sync, survivor])
      await hosts.check(sync, `${patiently} pgcm member set ${name} priority=50`, patient);
    await rejoin([primary]);
  });

  it('pgcm repair-etcd replaces a member of etcd that has lost its data, or has a new address', async () => {
    const { survivor: name } = await roles();
    await sql(hosts, 'app1', 'drop table if exists written_on_app1');
    const writers = await Writers.start(hosts, ['app1']);
    assert.match(await hosts.check(name, 'pgcm repair-etcd'), /nothing to repair/);
    await hosts.check(
      name,
      'systemctl stop pgcm-etcd; rm -r /var/lib/pgcm-etcd/member; systemctl start pgcm-etcd',
    );
    await untilStatus(hosts, 'app1', new RegExp(`${name}: this member of etcd .* pgcm repair-etcd`));
    assert.match(await hosts.check(name, 'pgcm repair-etcd', patient), /survives the loss of any one host/);
    await untilWell(hosts, 'app1');

    const device = `$(ip -o address show to ${readmeHosts[name]} | cut -d' ' -f2)`;
    await hosts.check(name, `d=${device}; ip address flush dev $d; ip address add 10.0.0.77/24 dev $d`);
    assert.match(
      await hosts.check(name, 'pgcm repair-etcd', patient),
      /10\.0\.0\.77[^]*survives the loss of any one host/,
    );
    assert.match(await untilWell(hosts, 'app1'), new RegExp(`^${name} +10.0.0.77 +standby`, 'm'));
    await writers.stopAndCheck();
  });
});
