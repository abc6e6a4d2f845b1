import assert from 'node:assert/strict';
import { after, before, it } from 'node:test';
import { Hosts } from '../../playground/hosts/hosts.js';
import { debianPackage } from '../../playground/hosts/installed.js';
import { repository } from '../../playground/paths.js';
import { manualFiles } from '../../scripts/manual/files.js';
import { newerPackage } from './newer-package.js';

const host = 'pg01';
const services = 'pgcm-proxy.service pgcm-supervise.service';
let hosts: Hosts;

before(async () => {
  const file = await debianPackage();
  hosts = await Hosts.create({ name: 't-package' });
  await hosts.up(host, '10.0.0.1');
  await hosts.copy(file, host, '/root/pgcm.deb');
});
after(() => hosts.end());

const apt = (command: string): Promise<string> =>
  hosts.check(host, `apt-get --yes ${command} 2>&1`, { timeoutMs: 300_000 });
const lines = async (command: string): Promise<readonly string[]> =>
  (await hosts.run(host, command)).stdout.trim().split('\n');

it('apt installs pgcm and its dependencies without starting PostgreSQL or any pgcm service', async () => {
  await apt('install ./pgcm.deb');
  await hosts.check(
    host,
    'which psql pgbouncer etcdctl && ! which etcd && /usr/lib/pgcm/etcd/etcd --version',
  );
  assert.equal(await hosts.check(host, 'pg_lsclusters --no-header'), '');
  assert.deepEqual(await lines(`systemctl is-active ${services}`), ['inactive', 'inactive']);
  assert.deepEqual(await lines(`systemctl is-enabled ${services}`), ['disabled', 'disabled']);
});

it('the help that pgcm prints from a file is the help of the program', async () => {
  const fromFile = await hosts.check(host, 'pgcm --help');
  assert.match(fromFile, /^Usage: pgcm COMMAND/);
  assert.equal(fromFile, await hosts.check(host, 'cd /usr/lib/pgcm && bin/node dist/pgcm/main.js --help'));
});

it('the version of the package names the build, and is higher than that of the release', async () => {
  const { id } = JSON.parse(await hosts.check(host, 'cat /usr/lib/pgcm/dist/pgcm/build.json')) as {
    id: string;
  };
  const version = await hosts.check(host, "dpkg-query --show --showformat='${Version}' pgcm");
  assert.ok(version.endsWith(`.${id}`), version);
  await hosts.check(host, `dpkg --compare-versions ${version} gt 0.4.0`);
});

it('the package has the web page, the alert rules and the dashboard', async () => {
  assert.deepEqual(await lines('ls /usr/share/pgcm/monitoring'), ['alerts.yml', 'dashboard.json']);
  assert.deepEqual(await lines('ls /usr/lib/pgcm/dist/pgcm/web'), [
    'icon.svg',
    'index.html',
    'main.css',
    'main.js',
  ]);
});

it('the package has each file that its manual links to', async () => {
  const installed = await lines("dpkg --listfiles pgcm | sed -n 's|^/usr/share/doc/pgcm/||p'");
  for (const name of manualFiles(repository)) assert.ok(installed.includes(name), name);
});

it('bash completes commands and options, and there is a manual page', async () => {
  const complete = (...words: readonly string[]): Promise<readonly string[]> =>
    lines(
      `. /usr/share/bash-completion/completions/pgcm; COMP_WORDS=(pgcm ${words.join(' ')}); COMP_CWORD=${words.length}; ` +
        '_pgcm; printf "%s\\n" "${COMPREPLY[@]}"',
    );
  assert.deepEqual(await complete('fail'), ['failover']);
  assert.deepEqual(await complete('failover', '--dry'), ['--dry-run']);
  assert.deepEqual(await complete('switch'), ['switchover']);
  assert.deepEqual(await complete('switchover', '--dry'), ['--dry-run']);
  assert.deepEqual(await complete('show-uri', '--role', "''"), ['primary', 'replica']);
  await hosts.check(host, 'zcat /usr/share/man/man8/pgcm.8.gz | grep -q "^.TH PGCM 8"');
});

/** The process ids of PostgreSQL and of `pgcm supervise`. */
async function processes(): Promise<{ postgres: string; pgcm: string }> {
  const [postgres = '', pgcm = ''] = await lines(
    `head -n 1 /var/lib/postgresql/*/pgcm/postmaster.pid; systemctl show --property=MainPID --value pgcm-supervise`,
  );
  return { postgres, pgcm };
}

it('an upgrade restarts the running pgcm services, but not PostgreSQL', async () => {
  await apt('install etcd-server');
  await hosts.check(host, 'bash -s', { input: startDatabase });
  const before = await processes();
  await hosts.copy(await newerPackage(), host, '/root/newer.deb');
  await apt('install ./newer.deb');
  const now = await processes();
  assert.equal(now.postgres, before.postgres);
  assert.notEqual(now.pgcm, before.pgcm);
  assert.deepEqual(await lines(`systemctl is-active ${services}`), ['inactive', 'active']);
});

it('removing and purging the package never stops or deletes a database', async () => {
  const before = await processes();
  await apt('remove pgcm');
  assert.deepEqual(await processes(), { postgres: before.postgres, pgcm: '0' });
  const output = await apt('purge pgcm');
  assert.match(output, /\/var\/lib\/postgresql was not deleted/);
  assert.equal((await processes()).postgres, before.postgres);
  const count = 'runuser -u postgres -- psql -XAtc "select count(*) from kept"';
  assert.equal(await hosts.check(host, count), '1000\n');
  const left = 'ls -d /etc/pgcm /usr/lib/pgcm /etc/systemd/system/*/pgcm* /etc/postgresql-common/*/pgcm*';
  assert.equal((await hosts.run(host, left)).stdout, '');
});

/** A script that starts a cluster with one member. */
const startDatabase = `set -e
mkdir -p /etc/pgcm /etc/systemd/system/pgcm-supervise.service.d
cat >/etc/pgcm/config.toml <<END
cluster-manager = "native"
member-address = "10.0.0.1"
postgres-data-dir = "/var/lib/postgresql/$(ls /usr/lib/postgresql)/pgcm"
postgres-user = "postgres"
etcd-endpoints = ["http://127.0.0.1:2379"]
failover-api-endpoints = ["10.0.0.1:8080"]
api-token = "0123456789abcdef0123456789abcdef"
END
cp /usr/lib/pgcm/systemd/native.conf /etc/systemd/system/pgcm-supervise.service.d/
install -d -o postgres -g postgres -m 0700 /var/lib/pgcm
systemctl daemon-reload
runuser -u postgres -- pgcm create
systemctl enable --now pgcm-supervise
primary() { [ "$(runuser -u postgres -- psql -XAtc 'select pg_is_in_recovery()')" = f ]; }
until primary 2>/dev/null; do sleep 0.1; done
runuser -u postgres -- psql -Xqc 'create table kept as select generate_series(1, 1000)'
`;
