import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { readmeHosts, tokensIn, type ReadmeHost } from '../../playground/hosts/installed.js';
import { eventually } from '../support/eventually.js';
import { inlineCommandOf } from '../support/manual.js';
import { databaseHosts, switchOver, untilWell } from './installed-cluster.js';
import { bootInstalledHosts } from './readme-disks.js';

const vip = '10.0.0.100';
const long = { timeoutMs: 300_000 };
/** Longer than the 3.6 s after which a host takes an address that nobody announces. */
const TAKEOVER = 5_000;

const connection = (address: string, port = 6432): string =>
  `host=${address} port=${port} dbname=app user=app passfile=/etc/pgcm/app.pgpass ` +
  'sslmode=verify-full sslrootcert=/etc/pgcm/tls/ca.crt connect_timeout=5';

describe('the virtual address', () => {
  let hosts: Hosts;
  const off = new Set<ReadmeHost>();
  before(async () => {
    hosts = await bootInstalledHosts('t-vip');
  });
  after(() => hosts.end());

  const installKeepalived = (host: ReadmeHost): Promise<string> =>
    hosts.check(host, 'apt-get install --yes keepalived', long);
  const until = (what: string, check: () => Promise<boolean>): Promise<unknown> =>
    eventually(check, { limit: 90_000, every: 100, what });
  /** The output of a command, without the line breaks that pgcm adds to long messages. */
  const said = async (host: ReadmeHost, command: string): Promise<string> => {
    const { status, stdout, stderr } = await hosts.run(host, command, long);
    return `${status}: ${stdout} ${stderr}`.replace(/\s+/g, ' ');
  };
  const follow = (...names: readonly ReadmeHost[]): Promise<unknown> =>
    Promise.all(names.map((name) => hosts.check(name, 'systemctl start pgcm-renew')));

  async function holders(address = vip): Promise<readonly ReadmeHost[]> {
    const running = databaseHosts.filter((name) => !off.has(name));
    const found = await Promise.all(
      running.map((name) => hosts.check(name, `ip -o address show to ${address}`)),
    );
    return running.filter((_, index) => found[index] !== '');
  }

  async function holder(): Promise<ReadmeHost> {
    const [first, ...others] = await holders();
    assert.deepEqual(others, []);
    return first ?? assert.fail('no host has the address');
  }

  const serves = async (address = vip, port?: number): Promise<boolean> =>
    (await hosts.run('app1', `psql -XAtc 'select 1' '${connection(address, port)}'`)).status === 0;

  /** Runs `work` while clients write through the address. A move would break their connections. */
  async function undisturbed(work: () => Promise<unknown>): Promise<void> {
    const was = await holder();
    const client = `while [ ! -e stop ]; do echo 'insert into seen default values;'; sleep 0.05; done`;
    await hosts.check('app1', 'rm -f stop');
    const psql = `psql -X -v ON_ERROR_STOP=1 '${connection(vip)}'`;
    const clients = [1, 2].map(() => hosts.run('app1', `${client} | ${psql}`, long));
    const connected = `ss -Htn state established src ${vip}:6432 dst ${readmeHosts.app1} | wc -l`;
    try {
      await until('the clients are connected', async () => Number(await hosts.check(was, connected)) === 2);
      await work();
      await delay(TAKEOVER);
    } finally {
      await hosts.check('app1', 'touch stop');
    }
    for (const { status, stdout, stderr } of await Promise.all(clients)) {
      assert.deepEqual([status, stderr], [0, '']);
      assert.match(stdout, /INSERT 0 1/);
    }
    assert.deepEqual(await holders(), [was]);
  }

  /** Harms the holder, and waits until another host serves the address. @returns the former holder */
  async function moveBy(
    harm: (host: ReadmeHost) => Promise<unknown>,
    say: (text: string) => void,
  ): Promise<ReadmeHost> {
    const was = await holder();
    const others = databaseHosts.filter((name) => name !== was && !off.has(name));
    const watch = `until ip -o address show to ${vip} | grep -q . || [ -e stop ]; do sleep 0.05; done`;
    await Promise.all(others.map((name) => hosts.check(name, 'rm -f stop')));
    const watchers = others.map((name) => hosts.check(name, watch, long));
    await harm(was);
    const began = performance.now();
    await Promise.race(watchers);
    say(`the address has moved after ${Math.round(performance.now() - began)} ms`);
    await Promise.all([...others.map((name) => hosts.check(name, 'touch stop')), ...watchers]);
    await until('clients reach the primary again', serves);
    return was;
  }

  it('is refused before anything is changed, if it cannot work', async () => {
    const refusals = {
      '10.0.0.4': /^1: .*in use by the host with the MAC address/,
      '10.0.0.1': /^1: .*in use by the database host pg01/,
      '10.0.1.100': /^1: .*outside the subnet of pg01 \(10\.0\.0\.0\/24\)/,
      '10.0.0.255': /^1: .*broadcast address/,
      '10.0.0.100/24': /^2: .*not an IP address.*without a prefix length/,
      [vip]: /^1: .*apt install keepalived/,
    };
    for (const [address, message] of Object.entries(refusals)) {
      assert.match(await said('pg01', `pgcm init --vip ${address}`), message);
    }
    await hosts.check('pg01', 'test ! -e /etc/pgcm/tls');
  });

  it("comes with pgcm init, beside the site's keepalived, and stays while hosts join", async () => {
    await Promise.all([installKeepalived('pg01'), installKeepalived('pg02')]);
    // The same router ID as pgcm's, and a higher priority.
    const site =
      'interface eth0\nversion 3\nvirtual_router_id 111\npriority 200\nvirtual_ipaddress {\n10.0.0.200\n}';
    const start = 'cat >/etc/keepalived/keepalived.conf && systemctl start keepalived';
    await hosts.check('pg01', start, { input: `vrrp_instance site {\n${site}\n}\n` });
    const siteState = 'cat /etc/keepalived/keepalived.conf /run/keepalived.pid';
    const siteBefore = await hosts.check('pg01', siteState);

    const tokens = tokensIn(
      await hosts.check('pg01', `pgcm init --vip ${vip} --member-address 10.0.0.1`, long),
    );
    await hosts.check('app1', `pgcm join pg01 --app --token ${tokens.app}`, long);
    await hosts.check('app1', `psql -Xc 'create table seen ()' '${connection(vip)}'`);
    await undisturbed(async () => {
      const join = `pgcm join ${vip} --token ${tokens.database}`;
      const [second, third] = await Promise.all([said('pg02', join), said('pg03', join)]);
      assert.match(second, /^0: .*pg02 can hold the virtual address/);
      assert.match(third, /^0: .*Warning: pg03 cannot take .*apt install keepalived/);
      assert.match(await said('app1', 'pgcm status'), /pg03 cannot take 10\.0\.0\.100/);
      await installKeepalived('pg03');
      await follow(...databaseHosts, 'app1');
    });
    assert.match(await said('app1', 'pgcm vip'), /^0: .*Held by: pg01 Can take it: pg02, pg03 +$/);
    assert.match(await hosts.check('app1', 'pgcm show-config'), /^vip = "10\.0\.0\.100"/m);
    for (const port of [6432, 6433, 6434]) await until(`port ${port} works`, () => serves(vip, port));
    assert.deepEqual(await holders('10.0.0.200'), ['pg01']);
    assert.equal(await hosts.check('pg01', siteState), siteBefore);
    assert.match(await hosts.check('pg01', 'ip route get 10.0.0.2'), /src 10\.0\.0\.1 /);
  });

  it('stays in a switchover, in a restart or upgrade of pgcm, and in a second pgcm init', async () => {
    await undisturbed(async () => {
      await hosts.check('pg01', `pgcm init --vip ${vip} --member-address 10.0.0.1`, long);
      await switchOver(hosts, 'pg02');
      await hosts.check('pg01', 'systemctl stop pgcm-supervise pgcm-proxy pgcm-etcd');
      await delay(2 * TAKEOVER);
      await hosts.check('pg01', 'systemctl start pgcm-etcd pgcm-supervise pgcm-proxy');
      await hosts.check('pg01', 'dpkg --install pgcm.deb', long);
    });
    await untilWell(hosts, 'app1');
  });

  it('moves after a power loss, and not when the host returns', async (t) => {
    const was = await moveBy(
      (host) => hosts.kill(host).then(() => off.add(host)),
      (text) => t.diagnostic(text),
    );
    assert.match(await said('app1', 'pgcm vip'), new RegExp(`^1: .*${was} cannot take .*does not answer`));
    await undisturbed(async () => {
      await hosts.start(was);
      off.delete(was);
      await hosts.check(was, 'systemctl is-active pgcm-vip');
      await untilWell(hosts, 'app1');
    });
  });

  it('moves after a cut cable, and not when the cable is back', async (t) => {
    const was = await moveBy(
      (host) => hosts.cut(host),
      (text) => t.diagnostic(text),
    );
    await undisturbed(async () => {
      await hosts.heal(was);
      await untilWell(hosts, 'app1');
    });
  });

  it('moves if the pooled or another PgBouncer fails', async (t) => {
    for (const unit of ['pgbouncer', 'pgcm-pgbouncer@session']) {
      const stop = (host: ReadmeHost): Promise<string> => hosts.check(host, `systemctl stop ${unit}`);
      const was = await moveBy(stop, (text) => t.diagnostic(`${unit}: ${text}`));
      await undisturbed(() => hosts.check(was, `systemctl start ${unit}`));
    }
  });

  it('is missed by pgcm status if nothing answers', async () => {
    // pgcm-renew would start keepalived again.
    for (const name of databaseHosts)
      await hosts.check(name, 'systemctl stop pgcm-renew.timer pgcm-renew pgcm-vip');
    assert.match(
      await said('app1', 'pgcm status'),
      /no PgBouncer answers on the virtual address 10\.0\.0\.100/,
    );
    await follow(...databaseHosts);
    await until('the address is back', serves);
  });

  it('can be changed, removed and added again', async () => {
    const documented = (pattern: RegExp): string =>
      inlineCommandOf('docs/vip.md', 'Show, change and remove it', pattern);
    assert.match(await said('app1', 'pgcm vip --remove'), /^1: .*only on a database host/);
    assert.match(await said('pg02', 'pgcm vip 10.0.0.200'), /^1: .*in use/);
    assert.match(
      await said('pg02', documented(/^pgcm vip 10/)),
      /^0: .*Held by: pg02 .*pg01 may still have the old/,
    );
    assert.ok(await serves('10.0.0.101'));
    await follow('pg01', 'pg03');
    assert.deepEqual([await holders(), await holders('10.0.0.101')], [[], ['pg02']]);
    await hosts.check('pg03', documented(/--remove/));
    await follow('pg01', 'pg02');
    assert.deepEqual(await holders('10.0.0.101'), []);
    assert.match(await said('pg01', 'pgcm vip'), /^0: The cluster has no virtual address/);
    await hosts.check('pg03', `pgcm vip ${vip}`);
    await follow('pg01', 'pg02');
    assert.equal(await holder(), 'pg03');
    assert.ok(await serves());
  });

  it('is given up by pgcm leave, and by a removal of the package', async (t) => {
    if (/^pg03 +\S+ +primary/m.test(await untilWell(hosts, 'app1'))) await switchOver(hosts, 'pg01');
    await moveBy(
      (host) => hosts.check(host, 'pgcm leave', long),
      () => undefined,
    );
    await hosts.check('pg03', '! systemctl is-enabled pgcm-vip');
    const stop = (host: ReadmeHost): Promise<string> => hosts.check(host, 'systemctl restart pgcm-vip');
    await moveBy(stop, (text) => t.diagnostic(`restart of pgcm-vip: ${text}`));
    const was = await holder();
    await hosts.check(was, 'dpkg --remove pgcm', long);
    assert.ok(!(await holders()).includes(was));
  });
});
