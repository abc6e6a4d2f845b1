import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { readmeHosts, type ReadmeHost } from '../../playground/hosts/installed.js';
import { eventually } from '../support/eventually.js';
import { sql, Writers } from './installed-cluster.js';
import { bootReadmeCluster } from './readme-disks.js';
import {
  AS_APP,
  block,
  direct,
  insert,
  patient,
  rejoin,
  roles,
  statusOn,
  untilStatus,
  untilWritten,
} from './recovery.js';

describe('hosts that return after pgcm recover', () => {
  let hosts: Hosts;
  before(async () => {
    hosts = await bootReadmeCluster('t-lost-hosts');
    // A renewal right after a recovery would make the application host forget the old etcd.
    await hosts.check('app1', 'systemctl disable --now pgcm-renew.timer');
    await hosts.check('pg01', 'install -d -o postgres -g postgres /mnt/shared/backups');
    // A test reads the heartbeats.
    await hosts.check('pg01', 'pgcm backup setup /mnt/shared/backups --encrypt=false', patient);
    await sql(hosts, 'app1', 'create table t (round text, n int)');
  });
  after(() => hosts.end());

  const runsPostgres = async (host: ReadmeHost): Promise<boolean> =>
    (await hosts.run(host, 'pg_isready --host localhost')).status !== 2;

  it('with a network to the survivor: start no PostgreSQL, write nothing to the repository, and keep their commits', async () => {
    const { primary, sync, survivor } = await roles(hosts);
    const lost = [primary, sync].sort();
    await hosts.cut(survivor);
    await insert(hosts, primary, 'first', 23);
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
    await rejoin(hosts, lost);
    assert.equal(await direct(hosts, primary, 'select count(*) from t'), '0');
    await hosts.check(survivor, 'pgcm failover', patient);
    await writers.stopAndCheck();
  });

  it('without that network: get no client of the recovered cluster, and stop when an application host reaches them', async () => {
    const { primary, sync, survivor } = await roles(hosts);
    const lost = [primary, sync].sort();
    await Promise.all(lost.map((name) => hosts.kill(name)));
    await hosts.check(survivor, `pgcm recover --lost ${lost.join()}`, patient);
    await untilWritten(hosts);
    const isSaved = `grep -qF '* = host=${readmeHosts[survivor]} ' /etc/pgbouncer/pgbouncer.ini`;
    await hosts.check('app1', isSaved);
    await block(hosts, survivor, 'add', [...lost, 'app1']);
    await hosts.kill('app1');
    await Promise.all(lost.map((name) => hosts.start(name)));
    const oldPrimary = async (): Promise<ReadmeHost | undefined> => {
      const ask = `${AS_APP} -c "select host(inet_server_addr()) from pg_stat_replication having count(*) > 0"`;
      const { stdout } = await hosts.run(primary, `timeout 5 ${ask}`);
      return lost.find((name) => readmeHosts[name] === stdout.trim());
    };
    await eventually(async () => (await oldPrimary()) !== undefined, { limit: 90_000, every: 500 });
    const old = (await oldPrimary()) ?? assert.fail();
    await insert(hosts, old, 'second', 11);

    // The application host boots, and reaches the old etcd and the old primary, but can tell them nothing.
    for (const name of lost) await block(hosts, name, 'add', ['app1'], 'ipproto tcp sport 8080');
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

    for (const name of lost) await block(hosts, name, 'del', ['app1'], 'ipproto tcp sport 8080');
    for (const name of lost)
      await eventually(async () => !(await runsPostgres(name)), { limit: 15_000, every: 200 });
    await block(hosts, survivor, 'del', [...lost, 'app1']);
    await untilStatus(hosts, 'app1', new RegExp(`${old} has 11 commits that the cluster lacks`));
    assert.equal(await untilWritten(hosts), readmeHosts[survivor]);
    await hosts.check('app1', 'systemctl start pgcm-renew');
    await rejoin(hosts, lost);

    // The configuration of the application host names only the survivor, and yet it does not depend on it.
    assert.doesNotMatch(
      await hosts.check('app1', 'cat /etc/pgcm/config.toml'),
      new RegExp(readmeHosts[sync]),
    );
    const stored = lost.map((name) => `grep -qF ${readmeHosts[name]} /var/lib/pgcm-proxy/etcd-members.json`);
    await hosts.check('app1', `until ${stored.join(' && ')}; do sleep 0.5; done`, { timeoutMs: 30_000 });
    await Promise.all([hosts.kill(survivor), hosts.kill('app1')]);
    await hosts.start('app1');
    assert.notEqual(await untilWritten(hosts), readmeHosts[survivor]);
  });
});
