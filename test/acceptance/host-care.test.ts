import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { readmeHosts, type ReadmeHost } from '../../playground/hosts/installed.js';
import { clusterSecrets, newPassword } from '../../src/setup/certificates/cluster-secrets.js';
import { eventually } from '../support/eventually.js';
import { blocksIn, textOf } from '../support/manual.js';
import { databaseHosts, primaryOf, sql, switchOver, untilWell, Writers } from './installed-cluster.js';
import { newerPackage } from './newer-package.js';
import { bootReadmeCluster } from './readme-disks.js';

const names = Object.keys(readmeHosts) as ReadmeHost[];

describe('looking after the hosts of an installed cluster', () => {
  let hosts: Hosts;
  before(async () => {
    hosts = await bootReadmeCluster('t-host-care');
    await untilWell(hosts, 'pg01');
  });
  after(() => hosts.end());

  const postmaster = (host: ReadmeHost): Promise<string> =>
    hosts.check(
      host,
      'pid=$(head -n 1 /var/lib/postgresql/*/pgcm/postmaster.pid) && kill -0 $pid && echo $pid',
    );

  /** The serial number of the certificate that a server on this host shows. */
  const serialAt = (host: ReadmeHost, port: number): Promise<string> =>
    hosts.check(
      host,
      `openssl s_client -connect localhost:${port} -starttls postgres </dev/null 2>&1 | openssl x509 -serial -noout`,
    );
  const serialOf = (host: ReadmeHost): Promise<string> =>
    hosts.check(host, 'openssl x509 -serial -noout -in /etc/pgcm/tls/host.crt');

  async function changePassword(role: string, key: 'standby' | 'proxy' | 'app'): Promise<void> {
    const secrets = await hosts.check('pg01', 'cat /etc/pgcm/join/secrets.json');
    const [old, next] = [clusterSecrets.parse(JSON.parse(secrets)).passwords[key], newPassword()];
    const input = `alter role ${role} password '${next}'`;
    await hosts.check(await primaryOf(hosts), 'runuser -u postgres -- psql -Xq', { input });
    for (const name of names) {
      await hosts.check(name, 'cat >/root/passwords.sed', { input: `s/${old}/${next}/\n` });
      await hosts.check(name, 'bash -es', { input: rolePassword });
      assert.equal((await hosts.run(name, `grep -r ${old} /etc/pgcm`)).status, 1);
    }
  }

  it('clients notice neither pgcm renew --force nor new passwords for pgcm itself', async () => {
    const writers = await Writers.start(hosts, ['app1', 'pg02']);
    for (const host of ['app1', 'pg01'] as const) {
      const old = await serialOf(host);
      await hosts.check(host, 'PGCM_FORCE=true pgcm renew');
      assert.equal(await serialOf(host), old);
      assert.match(await hosts.check(host, 'pgcm renew --force'), /has a new certificate/);
      assert.notEqual(await serialOf(host), old);
    }
    const serial = await serialOf('pg01');
    for (const port of [5432, 6432, 6433, 6434])
      await eventually(async () => (await serialAt('pg01', port)) === serial);

    for (const host of ['app1', 'pg02'] as const) {
      const old = (await hosts.check(host, 'cat /etc/pgcm/pgbouncer-password')).trim();
      await hosts.check(host, 'bash -es', { input: consolePassword });
      for (const port of [6432, 6433, 6434]) {
        const login = `psql -XAtc 'show version' -h /var/run/postgresql -p ${port} -U pgbouncer`;
        await hosts.check(host, `PGPASSWORD=$(cat /etc/pgcm/pgbouncer-password) ${login}`);
        assert.match((await hosts.run(host, `PGPASSWORD=${old} ${login}`)).stderr, /authentication failed/);
      }
    }
    await changePassword('replicator', 'standby');
    await changePassword('pgcm_proxy', 'proxy');
    await switchOver(hosts, 'pg01');
    await writers.stopAndCheck();
  });

  it('the role app gets a new password', async () => {
    await changePassword('app', 'app');
    for (const host of names)
      await eventually(() => sql(hosts, host, 'select 1').then(Boolean, () => false), {
        limit: 30_000,
        every: 500,
      });
  });

  it('deleting the files of the tokens ends them', async () => {
    const join = await hosts.check('pg01', 'pgcm token --app');
    await hosts.check('pg01', 'rm -f /var/lib/pgcm-join/*');
    const { stderr } = await hosts.run('pg02', `systemctl disable -q pgcm-renew.timer; ${join}`);
    await hosts.check('pg02', 'systemctl enable -q pgcm-renew.timer');
    assert.match(stderr, /this token is wrong, or it has expired/);
  });

  it('no restart or upgrade of pgcm stops PostgreSQL, or disturbs a client', async () => {
    const primary = await primaryOf(hosts);
    await sql(hosts, primary, `drop table if exists written_on_${primary}`);
    const writers = await Writers.start(hosts, [primary]);
    const pid = await postmaster(primary);
    await hosts.check(primary, 'systemctl is-active pgcm-shutdown && systemctl restart pgcm-shutdown');
    // A host that had an earlier release gets the unit through the restart of pgcm-supervise.
    await hosts.check(primary, 'systemctl stop pgcm-shutdown');
    await hosts.copy(await newerPackage(), primary, '/root/newer.deb');
    await hosts.check(primary, 'apt-get install --yes ./newer.deb', { timeoutMs: 200_000 });
    await hosts.check(primary, 'systemctl is-active pgcm-shutdown');
    assert.equal(await postmaster(primary), pid);
    await writers.stopAndCheck();
    const policy = await hosts.check(primary, 'systemctl show --value --property OOMPolicy pgcm-supervise');
    assert.equal(policy, 'continue\n');
  });

  it('a shutdown of the host moves the primary away, and stops PostgreSQL cleanly', async () => {
    await untilWell(hosts, 'app1');
    const old = await primaryOf(hosts);
    await sql(hosts, 'app1', 'create table kept as select 1');
    await hosts.check(old, 'systemctl disable --quiet pgcm-supervise');
    await hosts.off(old);
    assert.notEqual(await primaryOf(hosts), old);
    assert.equal(await sql(hosts, 'app1', 'insert into kept values (2); select count(*) from kept'), '2');
    await hosts.start(old);
    const control = await hosts.check(
      old,
      '/usr/lib/postgresql/*/bin/pg_controldata /var/lib/postgresql/*/pgcm',
    );
    assert.match(control, /cluster state: +shut down in recovery$/m);
    await hosts.check(old, 'systemctl enable --now --quiet pgcm-supervise');
    await untilWell(hosts, 'app1');
  });

  it('pgcm starts at boot while etcd has no quorum', async () => {
    for (const host of databaseHosts) await hosts.off(host);
    await hosts.start('pg01');
    await hosts.check('pg01', 'systemctl is-active pgcm-supervise && ! systemctl list-jobs | grep pgcm-etcd');
    for (const host of ['pg02', 'pg03'] as const) await hosts.start(host);
    for (const host of names) await untilWell(hosts, host);
  });

  it('removing the package does not stop PostgreSQL', async () => {
    const pid = await postmaster('pg03');
    await hosts.check('pg03', 'apt-get remove --yes pgcm', { timeoutMs: 200_000 });
    assert.equal(await postmaster('pg03'), pid);
  });
});

const consolePassword = `
systemctl stop pgcm-proxy
openssl rand -hex 24 >/etc/pgcm/pgbouncer-password
sed -i '/^"pgbouncer" /d' /etc/pgbouncer/userlist.txt
sed 's/.*/"pgbouncer" "&"/' /etc/pgcm/pgbouncer-password >>/etc/pgbouncer/userlist.txt
systemctl try-reload-or-restart pgbouncer 'pgcm-pgbouncer@*'
systemctl start pgcm-proxy
systemctl try-restart pgcm-supervise
`;

const rolePassword =
  blocksIn(textOf('docs/security.md')).find((block) => block.includes('passwords.sed')) ??
  assert.fail('docs/security.md has no commands that change a password');
