import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { createCluster, readmeHosts, type ReadmeHost } from '../../playground/hosts/installed.js';
import { eventually } from '../support/eventually.js';
import { databaseHosts, primaryOf, sql, untilWell, Writers } from './installed-cluster.js';
import { shareDebian13, USE_DEBIAN_13 } from './next-debian.js';
import { bootInstalledHosts } from './readme-disks.js';

const patient = { timeoutMs: 1_200_000 };

describe('from Debian 12 to Debian 13, host by host, while clients write', () => {
  let hosts: Hosts;
  let writers: Writers;
  const pgcm = (command: string): Promise<string> => hosts.check('pg01', `pgcm ${command}`, patient);
  const status = async (): Promise<string> => (await hosts.run('app1', 'pgcm status --json')).stdout;
  const says = (text: RegExp): Promise<unknown> =>
    eventually(async () => text.test(await status()), {
      limit: 120_000,
      every: 1_000,
      what: `the status matches ${text}`,
    }).catch(async (error: unknown) => assert.fail(`${String(error)}\n${await status()}`));
  const psql = (host: ReadmeHost, database: string, input: string): Promise<string> =>
    hosts.check(host, `cd / && runuser -u postgres -- psql -XAtq -v ON_ERROR_STOP=1 ${database}`, { input });
  const readsFrom = (): Promise<string> =>
    hosts.check(
      'app1',
      `psql -XAtc 'select host(inet_server_addr())' 'host=localhost port=6434 dbname=app user=app passfile=/etc/pgcm/app.pgpass'`,
    );

  async function upgrade(host: ReadmeHost): Promise<void> {
    await hosts.check(host, USE_DEBIAN_13);
    await hosts.check(
      host,
      'DEBIAN_FRONTEND=noninteractive apt-get --yes full-upgrade -o Dpkg::Options::=--force-confold 2>&1',
      patient,
    );
    await hosts.reboot(host);
    assert.match(await hosts.check(host, 'cat /etc/debian_version'), /^13\./);
  }

  before(async () => {
    hosts = await bootInstalledHosts('t-debian-upgrade', 'bookworm');
    for (const host of databaseHosts)
      await hosts.check(host, "echo 'en_US.UTF-8 UTF-8' >>/etc/locale.gen && locale-gen");
    await Promise.all([
      createCluster(hosts, () => undefined),
      shareDebian13(hosts, 'pg01', ['postgresql-17']),
    ]);
    await psql('pg01', 'postgres', "create database shop locale 'en_US.UTF-8' template template0");
    await psql(
      'pg01',
      'shop',
      'create table words (word text primary key); insert into words select md5(n::text) from generate_series(1, 1000) n',
    );
    await untilWell(hosts, 'app1');
    writers = await Writers.start(hosts, ['app1']);
  });
  after(() => hosts.end());

  it('an upgraded standby gets no readers, and is not promoted', async () => {
    await upgrade('pg03');
    await says(/pg03: this member sorts text with glibc 2\.41 instead of 2\.36, so it gets no readers/);
    await eventually(async () => (await readsFrom()) === `${readmeHosts.pg02}\n`, {
      limit: 30_000,
      every: 500,
    });
    assert.doesNotMatch(
      await hosts.check('app1', 'cat /etc/pgbouncer/read-only.ini'),
      new RegExp(readmeHosts.pg03),
    );
    const { status: exit, stdout } = await hosts.run('pg01', 'pgcm failover --to pg03 --force --dry-run');
    assert.equal(exit, 3);
    assert.match(stdout.replace(/\s+/g, ' '), /pgcm member set pg03 sort-order=any/);
  });

  it('after an override, it becomes the primary, and status asks for new indexes until they are built', async () => {
    await pgcm('member set pg03 sort-order=any');
    await upgrade('pg02');
    await untilWell(hosts, 'app1');
    await pgcm('failover --to pg03');
    await says(
      /the indexes in these databases were built with another sort order, and can give wrong answers: shop/,
    );
    await says(/pg01: this member sorts text with glibc 2\.36 instead of 2\.41/);
    await psql(
      'pg03',
      'shop',
      'REINDEX DATABASE CONCURRENTLY shop; ALTER DATABASE shop REFRESH COLLATION VERSION;',
    );
    await untilWell(hosts, 'app1');
  });

  it('the last host follows, and etcd stays healthy', async () => {
    await upgrade('pg01');
    assert.doesNotMatch(await untilWell(hosts, 'app1'), /sorts text|before an update/);
    const tls = '--cacert /etc/pgcm/tls/ca.crt --cert /etc/pgcm/tls/host.crt --key /etc/pgcm/tls/host.key';
    await hosts.check('pg01', `etcdctl --endpoints https://127.0.0.1:2379 ${tls} endpoint health --cluster`);
  });

  it('pgcm upgrade brings PostgreSQL 17, and no client has seen an error', async () => {
    for (const host of databaseHosts)
      await hosts.check(
        host,
        'DEBIAN_FRONTEND=noninteractive apt-get --yes install postgresql-17 2>&1',
        patient,
      );
    await untilWell(hosts, 'app1');
    await pgcm('upgrade --to 17 --max-pause 5m');
    await pgcm('upgrade --finish');
    await untilWell(hosts, 'app1');
    assert.match(await sql(hosts, 'app1', 'show server_version'), /^17\./);
    assert.equal(await psql(await primaryOf(hosts), 'shop', 'select count(*) from words'), '1000\n');
    await writers.stopAndCheck();
  });
});
