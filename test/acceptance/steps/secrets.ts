/** New certificates and passwords, and the end of tokens. */
import assert from 'node:assert/strict';
import type { Hosts } from '../../../playground/hosts/hosts.js';
import { readmeHosts, type ReadmeHost } from '../../../playground/hosts/installed.js';
import { clusterSecrets, newPassword } from '../../../src/setup/certificates/cluster-secrets.js';
import { eventually } from '../../support/eventually.js';
import { blocksIn, textOf } from '../../support/manual.js';
import { primaryOf, sql, switchOver } from '../installed-cluster.js';
import { whileWriting } from '../journey.js';

const names = Object.keys(readmeHosts) as ReadmeHost[];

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

/** The serial number of the certificate that a server on this host shows. */
const serialAt = (hosts: Hosts, host: ReadmeHost, port: number): Promise<string> =>
  hosts.check(
    host,
    `openssl s_client -connect localhost:${port} -starttls postgres </dev/null 2>&1 | openssl x509 -serial -noout`,
  );
const serialOf = (hosts: Hosts, host: ReadmeHost): Promise<string> =>
  hosts.check(host, 'openssl x509 -serial -noout -in /etc/pgcm/tls/host.crt');

async function changePassword(hosts: Hosts, role: string, key: 'standby' | 'app'): Promise<void> {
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

export async function renewOwn(hosts: Hosts): Promise<void> {
  await whileWriting(
    hosts,
    async () => {
      for (const host of ['app1', 'pg01'] as const) {
        const old = await serialOf(hosts, host);
        await hosts.check(host, 'PGCM_FORCE=true pgcm renew');
        assert.equal(await serialOf(hosts, host), old);
        assert.match(await hosts.check(host, 'pgcm renew --force'), /has a new certificate/);
        assert.notEqual(await serialOf(hosts, host), old);
      }
      const serial = await serialOf(hosts, 'pg01');
      for (const port of [5432, 6432, 6433, 6434])
        await eventually(async () => (await serialAt(hosts, 'pg01', port)) === serial);

      for (const host of ['app1', 'pg02'] as const) {
        const old = (await hosts.check(host, 'cat /etc/pgcm/pgbouncer-password')).trim();
        await hosts.check(host, 'bash -es', { input: consolePassword });
        for (const port of [6432, 6433, 6434]) {
          const login = `psql -XAtc 'show version' -h /var/run/postgresql -p ${port} -U pgbouncer`;
          await hosts.check(host, `PGPASSWORD=$(cat /etc/pgcm/pgbouncer-password) ${login}`);
          assert.match((await hosts.run(host, `PGPASSWORD=${old} ${login}`)).stderr, /authentication failed/);
        }
      }
      await changePassword(hosts, 'replicator', 'standby');
      for (const host of ['app1', 'pg02'] as const) {
        const old = (await hosts.check(host, 'cat /etc/pgcm/proxy-password')).trim();
        await hosts.check(host, 'openssl rand -hex 24 >/etc/pgcm/proxy-password && pgcm update-setup');
        const user = `$(sed -n 's/^probe-user = "\\(.*\\)"/\\1/p' /etc/pgcm/config.toml)`;
        const login = `PGPASSWORD=${old} psql -Xc '' -h ${await primaryOf(hosts)} -U ${user} postgres`;
        assert.match((await hosts.run(host, login)).stderr, /authentication failed for user "pgcm_host_/);
      }
      await switchOver(hosts, 'pg01');
    },
    { on: ['app1', 'pg02'] },
  );
}

export async function changeAppPassword(hosts: Hosts): Promise<void> {
  await changePassword(hosts, 'app', 'app');
  for (const host of names)
    await eventually(() => sql(hosts, host, 'select 1').then(Boolean, () => false), {
      limit: 30_000,
      every: 500,
    });
}

export async function endTokens(hosts: Hosts): Promise<void> {
  const join = await hosts.check('pg01', 'pgcm token --app');
  await hosts.check('pg01', 'rm -f /var/lib/pgcm-join/*');
  const { stderr } = await hosts.run('pg02', `systemctl disable -q pgcm-renew.timer; ${join}`);
  await hosts.check('pg02', 'systemctl enable -q pgcm-renew.timer');
  assert.match(stderr, /this token is wrong, or it has expired/);
}
