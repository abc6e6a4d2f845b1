import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Hosts } from '../../playground/hosts/hosts.js';
import { createCluster, debianPackage, readmeHosts, tokensIn } from '../../playground/hosts/installed.js';
import { eventually } from '../support/eventually.js';
import { databaseHosts, primaryOf, sql, switchOver, untilWell, Writers } from './installed-cluster.js';
import { bouncerUnits, checkEndpoints, restartPooled } from './installed-endpoints.js';
import { installFromUnstable } from './next-debian.js';

const patient = { timeoutMs: 300_000 };
const OLD = '18';
const NEW = '19';
const PACKAGES = [
  `postgresql-${OLD}`,
  `postgresql-${NEW}`,
  'pgbouncer',
  'etcd-server',
  'etcd-client',
  'pgbackrest',
  'bubblewrap',
];
/** The new client needs its own libpq. Empty this list when that version has reached unstable. */
const FROM_EXPERIMENTAL = ['libpq5/experimental'];

describe(`Debian 13 with PostgreSQL ${NEW}, and the PgBouncer, etcd and pgBackRest of Debian unstable`, () => {
  let hosts: Hosts;
  before(async () => {
    const pgcm = await debianPackage();
    hosts = await Hosts.create({ name: 't-newest', release: 'trixie' });
    for (const [host, address] of Object.entries(readmeHosts)) {
      await hosts.up(host, address, host === 'pg01' ? undefined : 'pg01');
      if (host === 'pg01') await installFromUnstable(hosts, host, pgcm, [...PACKAGES, ...FROM_EXPERIMENTAL]);
    }
  });
  after(() => hosts.end());

  const ask = async (host: string, query: string): Promise<string> =>
    (await hosts.check(host, 'cd / && runuser -u postgres -- psql -XAt app', { input: query })).trim();
  const majorOn = (host: string): Promise<string> =>
    ask(host, "select current_setting('server_version_num')::int / 10000");

  it('a new cluster gets the newest server, and a joining host with only its client is told the package', async () => {
    await hosts.up('pg05', '10.0.0.5', 'pg01');
    await hosts.up('pg06', '10.0.0.6', 'pg01');
    const { database } = tokensIn(await hosts.check('pg05', 'pgcm init', patient));
    const join = `pgcm join pg05 --token ${database}`;
    await hosts.check('pg06', `dpkg --remove postgresql-${NEW}`, patient);
    const { stderr } = await hosts.run('pg06', join, patient);
    const [command] = /apt install postgresql-\d+/.exec(stderr) ?? assert.fail(stderr);
    await hosts.check('pg06', `${command} --yes --no-install-recommends && ${join}`, patient);
    for (const host of ['pg06', 'pg05']) {
      assert.equal(await majorOn(host), NEW);
      await hosts.kill(host);
      await hosts.discard(host);
    }
  });

  it('a cluster with the chosen older version is upgraded without an error', async () => {
    await createCluster(hosts, () => undefined, `pgcm init --postgres-version ${OLD}`);
    await untilWell(hosts, 'app1');
    assert.equal(await majorOn('pg02'), OLD);
    // This row version has a multixact. The upgrade to 19 rewrites their files, and the standbys need the new ones.
    await sql(
      hosts,
      'app1',
      `create table locked as select 1 as n;
      begin; select from locked for share; savepoint s; update locked set n = 2; commit`,
    );
    const writers = await Writers.start(hosts, ['app1']);
    await hosts.check('pg01', `pgcm upgrade --to ${NEW} --max-pause 60s && pgcm upgrade --finish`, patient);
    await writers.stopAndCheck();
    await untilWell(hosts, 'app1');
    for (const host of databaseHosts) {
      assert.equal(await majorOn(host), NEW);
      assert.equal(await ask(host, 'table locked'), '2');
    }
    await sql(hosts, 'app1', 'drop table written_on_app1');
  });

  it('the table of versions has them', async () => {
    console.log(await hosts.check('pg01', `dpkg-query --show ${PACKAGES.join(' ')}`));
    assert.doesNotMatch(
      await untilWell(hosts, 'app1'),
      /is\s+not\s+tested\s+with/,
      'If the other tests of this file pass, add the version to src/domain/checks/versions.ts',
    );
  });

  it('a backup and a switchover cause no error', async () => {
    const writers = await Writers.start(hosts, ['app1']);
    await hosts.check(
      'pg01',
      'install -d -o postgres /mnt/shared/backups && pgcm backup setup /mnt/shared/backups --encrypt --verify-every 0 && pgcm backup now',
      patient,
    );
    const config = '/var/lib/pgcm/pgbackrest.conf';
    const site = `sed -n 's/^repo1-cipher-pass=//p' ${config} | openssl enc -d -aes-256-cbc -md sha1 -pass stdin -in /mnt/shared/backups/pgcm-site.json`;
    await eventually(async () => (await hosts.run('pg01', site)).stdout.startsWith('{'), {
      limit: 30_000,
      every: 500,
    });
    await switchOver(hosts, 'pg01');
    await writers.stopAndCheck();
    await checkEndpoints(hosts, 'app1');
  });

  it('a restart of PgBouncer refuses no connection, and lets a transaction end', () =>
    restartPooled(hosts, 'app1'));

  it('after a restart of each service, clients follow a failover, and no row is lost', async () => {
    await sql(hosts, 'app1', 'drop table if exists written_on_app1');
    const writers = await Writers.start(hosts, ['app1']);
    const lost = await primaryOf(hosts);
    const other = lost === 'pg01' ? 'pg02' : 'pg01';
    for (const unit of ['pgcm-etcd', 'pgcm-supervise', 'pgcm-proxy', ...bouncerUnits])
      await hosts.check(other, `systemctl restart ${unit}`, patient);
    await untilWell(hosts, 'app1');
    await hosts.check(lost, `pgcm restart ${other}`, patient);
    await untilWell(hosts, 'app1');
    await hosts.kill(lost);
    await eventually(async () => (await primaryOf(hosts).catch(() => lost)) !== lost, {
      limit: 60_000,
      every: 500,
    });
    await hosts.start(lost);
    await untilWell(hosts, 'app1');
    await writers.stopAndCheck('allowed');
    for (const host of ['app1', other] as const) await checkEndpoints(hosts, host);
  });

  it('a restore of the cluster brings a dropped table back', async () => {
    await sql(hosts, 'app1', 'create table orders as select generate_series(1, 100) as id');
    const time = await sql(hosts, 'app1', 'select now()');
    await sql(hosts, 'app1', 'drop table orders');
    await hosts.check('pg01', `pgcm restore --to '${time}' --yes`, patient);
    await untilWell(hosts, 'app1');
    assert.equal(await sql(hosts, 'app1', 'select count(*) from orders'), '100');
  });

  it('status names an untested version after an update of its package', async () => {
    await hosts.check(
      'pg02',
      `set -e; mkdir -p later/DEBIAN later/usr/bin
      printf '%s\\n' 'Package: pgbackrest' 'Version: 9.1' 'Architecture: all' >later/DEBIAN/control
      printf '#!/bin/sh\\necho pgBackRest 9.1\\n' >later/usr/bin/pgbackrest; chmod 755 later/usr/bin/pgbackrest
      dpkg-deb --build later; dpkg --install later.deb`,
    );
    const { stdout } = await hosts.run('app1', 'pgcm status --json');
    assert.match(stdout, /pg02: pgcm is not tested with pgBackRest 9\.1/);
  });
});
