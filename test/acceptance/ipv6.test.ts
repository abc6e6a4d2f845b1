import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { bootReadmeHosts, readmeHosts, tokensIn, type ReadmeHost } from '../../playground/hosts/installed.js';
import { eventually } from '../support/eventually.js';
import { databaseHosts, primaryOf, switchOver, untilWell, Writers } from './installed-cluster.js';
import { ETCDCTL } from './installed-etcd.js';

const addresses = { pg01: 'fd7c::1', pg02: 'fd7c::2', pg03: 'fd7c::3', app1: 'fd7c::4' };
const vip = 'fd7c::100';
/** Only the application host has such an address, for its clients. */
const ipv4 = '10.0.0.4';
const long = { timeoutMs: 300_000 };

const login = (host: string, port = 6432, ca = 'ca.crt'): string =>
  `host=${host} port=${port} dbname=app user=app passfile=/etc/pgcm/app.pgpass ` +
  `sslmode=verify-full sslrootcert=/etc/pgcm/tls/${ca} connect_timeout=5`;

describe('hosts that have only IPv6', () => {
  let hosts: Hosts;
  before(async () => {
    hosts = await bootReadmeHosts({ name: 't-ipv6', isInstalled: true, addresses });
    await hosts.up('client', 'fd7c::9', 'pg01');
  });
  after(() => hosts.end());

  const ask = async (connection: string, query = 'select 1', on: ReadmeHost = 'app1'): Promise<string> =>
    (await hosts.check(on, `PGPASSFILE=/etc/pgcm/app.pgpass psql -XAtc '${query}' '${connection}'`)).trim();

  async function holders(among = databaseHosts): Promise<readonly ReadmeHost[]> {
    const found = await Promise.all(among.map((name) => hosts.check(name, `ip -o address show to ${vip}`)));
    return among.filter((_, at) => found[at] !== '');
  }

  it("become a cluster with the README's commands, by name or by any spelling of an address", async () => {
    const output = await hosts.check('pg01', 'pgcm init', long);
    assert.match(output, /pgcm join fd7c::1 /);
    const { database, app } = tokensIn(output);
    await Promise.all([
      hosts.check('pg02', `pgcm join pg01 --token ${database}`, long),
      hosts.check('pg03', `pgcm join '[FD7C:0::1]' --member-address FD7C::0003 --token ${database}`, long),
      hosts.check('app1', `pgcm join fd7c::1 --token ${app} --app`, long),
    ]);
    const status = await untilWell(hosts, 'app1');
    for (const name of databaseHosts) assert.match(status, new RegExp(`^${name} +${addresses[name]} `, 'm'));
  });

  it('keep their certificates when nothing has changed', async () => {
    const renewed = (): Promise<string> =>
      hosts.check('pg03', 'systemctl start pgcm-renew && cat /etc/pgcm/tls/host.crt', long);
    assert.equal(await renewed(), await renewed());
  });

  it('publish a plain address, and print a URI that works', async () => {
    const etcdctl = `${ETCDCTL.replace(readmeHosts.pg01, `[${addresses.pg01}]`)} get /master --print-value-only`;
    assert.equal((await hosts.check('pg02', etcdctl)).trim(), addresses.pg01);
    const shown = await hosts.check('app1', 'pgcm show-uri --role primary --uri-user app --uri-dbname app');
    assert.equal(await ask(shown.trim(), 'select host(inet_server_addr())'), addresses.pg01);
  });

  it('serve clients of both families on single addresses, with a certificate that they can verify', async () => {
    await hosts.allowNonlocalBind('app1');
    await hosts.check('app1', `ip address add ${ipv4}/24 dev eth0`);
    await hosts.check('pg01', `pgcm config set hba='hostssl app app ${ipv4}/32 scram-sha-256'`, long);
    const table = await hosts.check('app1', `pgcm listen ${ipv4} ${addresses.app1} fd7c::99`, long);
    assert.match(table, /fd7c::4, fd7c::99 \(not on this host yet\)/);
    await hosts.check('app1', `pgcm listen ${ipv4} ${addresses.app1}`, long);
    for (const host of [ipv4, addresses.app1])
      assert.equal(await ask(login(host, 6432, 'localhost.crt')), '1');
    for (const port of [6432, 6433, 6434]) assert.equal(await ask(login(addresses.pg02, port)), '1');
  });

  it('apply a rule for an IPv6 network in PgBouncer', async () => {
    await hosts.check('pg01', 'pgcm database add shop --network fd7c::8/127 --passwords-file shop', long);
    const [, password] = /^shop_app:(.*)$/m.exec(await hosts.check('pg01', 'cat shop')) ?? [];
    const asShop = `psql -Xc 'select 1' 'host=${addresses.pg02} port=6432 dbname=shop user=shop_app password=${password}'`;
    await eventually(async () => (await hosts.run('client', asShop)).status === 0, { limit: 30_000 });
    await hosts.check('client', 'ip address del fd7c::9/64 dev eth0 && ip address add fd7c::a/64 dev eth0');
    assert.match((await hosts.run('client', asShop)).stderr, /login rejected|no authentication method/);
  });

  it('give a virtual address to one of them, and never connect from it', async () => {
    await Promise.all(
      databaseHosts.map((name) => hosts.check(name, 'apt-get install --yes keepalived', long)),
    );
    assert.match((await hosts.run('pg01', 'pgcm vip fd7c::4', long)).stderr, /in use/);
    await hosts.check('pg01', 'pgcm vip FD7C::0100', long);
    await Promise.all(['pg02', 'pg03'].map((name) => hosts.check(name, 'systemctl start pgcm-renew', long)));
    assert.match(await hosts.check('pg02', 'pgcm vip'), /Held by: +pg01\nCan take it: +pg02, pg03/);
    assert.deepEqual(await holders(), ['pg01']);
    assert.equal(await ask(login(vip)), '1');
    assert.match(await hosts.check('pg01', 'ip route get fd7c::102'), / src fd7c::1 /);
  });

  it('move the primary under clients of both families, without an error or a lost row', async () => {
    const writers = await Writers.start(hosts, ['app1']);
    const script = String.raw`BEGIN;\nSELECT pg_sleep(0.05);\nCOMMIT;\n`;
    await hosts.check('app1', `printf '${script}' >busy.sql`);
    const logins = [
      login(ipv4, 6432, 'localhost.crt'),
      login(addresses.app1, 6432, 'localhost.crt'),
      login(vip),
    ];
    const loop = (one: string): string =>
      `until [ -e stop ]; do cat busy.sql; sleep 0.05; done | psql -X -v ON_ERROR_STOP=1 '${one}'`;
    const clients = logins.map((one) => hosts.run('app1', loop(one), long));
    try {
      await switchOver(hosts, 'pg01');
    } finally {
      await hosts.check('app1', 'touch stop');
    }
    for (const { status, stdout, stderr } of await Promise.all(clients))
      assert.deepEqual([status, stderr, stdout.includes('COMMIT')], [0, '', true]);
    await writers.stopAndCheck();
  });

  it('survive the power loss of a primary that holds the virtual address', async () => {
    await switchOver(hosts, 'pg02', 'pg01');
    await untilWell(hosts, 'app1');
    await ask(login(vip), 'drop table written_on_app1');
    const writers = await Writers.start(hosts, ['app1']);
    assert.deepEqual([await primaryOf(hosts), await holders()], ['pg01', ['pg01']]);
    await hosts.kill('pg01');
    await writers.untilAllWrite();
    const writes = `psql -Xc 'create table if not exists later ()' '${login(vip)}'`;
    await eventually(async () => (await hosts.run('app1', writes)).status === 0, { limit: 60_000 });
    assert.equal((await holders(['pg02', 'pg03'])).length, 1);
    await hosts.start('pg01');
    await untilWell(hosts, 'pg01');
    await writers.stopAndCheck('allowed');
  });

  it('make a backup, and let a host leave', async () => {
    const primary = await primaryOf(hosts);
    await hosts.check(
      'pg01',
      'chown postgres /mnt/shared && pgcm backup setup /mnt/shared && pgcm backup now',
      long,
    );
    const leaving = databaseHosts.find((name) => name !== primary) ?? assert.fail();
    await hosts.check(leaving, 'pgcm leave', long);
    assert.doesNotMatch((await hosts.run(primary, 'pgcm status')).stdout, new RegExp(`^${leaving} `, 'm'));
    await ask(login(addresses[primary]), 'create table last ()');
  });
});
