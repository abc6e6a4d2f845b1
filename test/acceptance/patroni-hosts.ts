/** Debian hosts with Debian's own Patroni, and an application host with pgcm as docs/patroni.md sets it up. */
import type { Preinstalled } from '../../playground/hosts/build.js';
import { Hosts } from '../../playground/hosts/hosts.js';
import { debianPackage, readmeHosts, type ReadmeHost } from '../../playground/hosts/installed.js';
import { eventually } from '../support/eventually.js';
import { blocksIn, sectionOf } from '../support/manual.js';
import { databaseHosts } from './installed-cluster.js';

const preinstalled: Preinstalled = {
  name: 'patroni',
  packages: [
    ...['patroni', 'python3-etcd', 'etcd-server', 'etcd-client', 'postgresql'],
    ...['pgbouncer', 'openssl', 'logrotate', 'nftables'],
  ],
};

export const ETCD = databaseHosts.map((name) => `http://${readmeHosts[name]}:2379`).join(',');

/**
 * - `debian`: as pg_createconfig_patroni writes it, with the configuration in /etc/postgresql. Asynchronous.
 * - `upstream`: as in Patroni's manual, with the configuration in the data directory. Strictly synchronous, without TLS,
 *   and on one address. Its unit kills all its processes when it stops, as units do by default.
 */
export type Layout = 'debian' | 'upstream';

export interface PatroniSite {
  readonly hosts: Hosts;
  readonly unit: string;
  readonly file: string;
  readonly data: string;
}

const TIMES = { ttl: 20, loop_wait: 2, retry_timeout: 8 };
const DCS = `etcd3:\n  hosts: ${ETCD.replaceAll('http://', '')}\n`;

const extras = (host: ReadmeHost): string => `  callbacks:
    on_role_change: /bin/true
  recovery_conf:
    restore_command: /bin/false
tags:
  noloadbalance: ${host === 'pg03'}
  failover_priority: ${host === 'pg02' ? 2 : 1}
`;

const debianLayout = (host: ReadmeHost, version: string, file: string): string => `
cat >/etc/patroni/dcs.yml <<'END'
${DCS}END
pg_createconfig_patroni --hostip=${readmeHosts[host]} --network=10.0.0.0/24 --port=5432 ${version} shop
sed -i -E 's/^#(      - host +all +all +10)/\\1/' ${file}
${Object.entries(TIMES)
  .map(([name, value]) => `sed -i -E 's/^(    ${name}:).*/\\1 ${value}/' ${file}`)
  .join('\n')}
cat >>${file} <<'END'
${extras(host)}END`;

const upstreamLayout = (host: ReadmeHost, version: string, file: string): string => `
mkdir /etc/systemd/system/patroni.service.d
printf '[Service]\\nKillMode=control-group\\n' >/etc/systemd/system/patroni.service.d/site.conf
systemctl daemon-reload
install -o postgres -m 0600 /dev/stdin ${file} <<'END'
scope: shop
name: ${host}
${DCS}restapi:
  listen: ${readmeHosts[host]}:8008
  connect_address: ${readmeHosts[host]}:8008
bootstrap:
  dcs: ${JSON.stringify({ ...TIMES, synchronous_mode: true, synchronous_mode_strict: true, postgresql: { parameters: { max_connections: 120 } } })}
postgresql:
  listen: 127.0.0.1,${readmeHosts[host]}:5432
  connect_address: ${readmeHosts[host]}:5432
  data_dir: /var/lib/postgresql/${version}/shop
  bin_dir: /usr/lib/postgresql/${version}/bin
  pgpass: /var/lib/postgresql/patroni.pgpass
  use_pg_rewind: true
  basebackup: { checkpoint: fast }
  authentication:
    superuser: { username: postgres, password: first-secret }
    replication: { username: standby, password: second-secret }
  parameters: { work_mem: 6MB }
  pg_hba:
    - local all all peer
    - host all,replication all 127.0.0.1/32 scram-sha-256
    - host all,replication all 10.0.0.0/24 scram-sha-256
${extras(host)}END`;

const etcdMember = (host: ReadmeHost): string => `
cat >/etc/default/etcd <<END
ETCD_NAME=${host}
ETCD_LISTEN_PEER_URLS=http://0.0.0.0:2380
ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379
ETCD_INITIAL_ADVERTISE_PEER_URLS=http://${readmeHosts[host]}:2380
ETCD_ADVERTISE_CLIENT_URLS=http://${readmeHosts[host]}:2379
ETCD_INITIAL_CLUSTER=${databaseHosts.map((name) => `${name}=http://${readmeHosts[name]}:2380`).join(',')}
END
systemctl enable --now etcd`;

const ROLES = `SET synchronous_commit = local;
  CREATE ROLE app LOGIN PASSWORD 'app-secret';
  CREATE DATABASE app OWNER app;
  CREATE ROLE pgcm LOGIN PASSWORD 'pgcm-secret' IN ROLE pg_monitor, pg_checkpoint, pg_signal_backend;
  CHECKPOINT;`;

const appHost = (): string => `
mkdir -p /etc/pgcm
cat >/etc/pgcm/config.toml <<'END'
${blocksIn(sectionOf('docs/patroni.md', 'Try it on one application host'))[0]}
postgres-password-file = "/etc/pgcm/postgres-password"
probe-user = "pgcm"
probe-password-file = "/etc/pgcm/postgres-password"
replica-fallback = "primary"
END
echo pgcm-secret | install -g pgcm -m 0440 /dev/stdin /etc/pgcm/postgres-password
echo console-secret | install -g pgcm -m 0440 /dev/stdin /etc/pgcm/pgbouncer-password
echo '*:*:*:app:app-secret' | install -m 0600 /dev/stdin /etc/pgcm/app.pgpass
printf '"pgbouncer" "console-secret"\\n"app" "app-secret"\\n' >/etc/pgbouncer/userlist.txt
install -d -o pgcm-proxy -g postgres -m 2750 /etc/pgbouncer
cp /usr/lib/pgcm/templates/pgbouncer.ini.template /etc/pgbouncer
rm /etc/pgbouncer/pgbouncer.ini
install -D -m 0644 /usr/lib/pgcm/systemd/patroni.conf /etc/systemd/system/pgcm-supervise.service.d/patroni.conf
systemctl daemon-reload
systemctl enable --now pgcm-supervise pgcm-proxy
until [ -e /etc/pgbouncer/pgbouncer.ini ]; do sleep 0.1; done
systemctl restart pgbouncer`;

/** Boots the README's hosts. pg01 is the primary. */
export async function bootPatroniSite(name: string, layout: Layout): Promise<PatroniSite> {
  const file = await debianPackage();
  const hosts = await Hosts.create({ name, preinstalled });
  const run = (host: ReadmeHost, script: string): Promise<string> =>
    hosts.check(host, `set -e\n${script}`, { timeoutMs: 180_000 });
  try {
    await hosts.up('pg01', readmeHosts.pg01);
    await hosts.copy(file, 'pg01', '/root/pgcm.deb');
    const version = (await run('pg01', 'ls /usr/lib/postgresql')).trim();
    await run(
      'pg01',
      `pg_dropcluster --stop ${version} main; systemctl disable --now etcd; rm -rf /var/lib/etcd/default; dpkg -i pgcm.deb; rm pgcm.deb`,
    );
    await Promise.all(
      (['pg02', 'pg03', 'app1'] as const).map((host) => hosts.up(host, readmeHosts[host], 'pg01')),
    );
    const data = `/var/lib/postgresql/${version}/shop`;
    const site =
      layout === 'debian'
        ? { hosts, data, unit: `patroni@${version}-shop`, file: `/etc/patroni/${version}-shop.yml` }
        : { hosts, data, unit: 'patroni', file: '/etc/patroni/config.yml' };
    const configure = layout === 'debian' ? debianLayout : upstreamLayout;
    await Promise.all(
      databaseHosts.map((host) => run(host, etcdMember(host) + configure(host, version, site.file))),
    );
    await run('pg01', `systemctl enable --now ${site.unit}`);
    await untilPatroniRuns(site, 1);
    await hosts.check('pg01', 'runuser -u postgres -- psql -v ON_ERROR_STOP=1', { input: ROLES });
    await Promise.all([
      run('pg02', `systemctl enable --now ${site.unit}`),
      run('pg03', `systemctl enable --now ${site.unit}`),
      run('app1', appHost()),
    ]);
    await untilPatroniRuns(site, 3);
    return site;
  } catch (error) {
    const logs = await logsOf(hosts);
    await hosts.end();
    throw new Error(`${String(error)}\n${logs}`);
  }
}

/** The last lines that pgcm and Patroni have logged on each host. */
export async function logsOf(hosts: Hosts): Promise<string> {
  const last = `journalctl --unit 'pgcm-*' --unit 'patroni*' --output cat | grep -v 'no action' | tail -n 30 | cut -c -400`;
  const logs = Object.keys(readmeHosts).map(
    async (host) => `${host}:\n${(await hosts.run(host, last)).stdout}`,
  );
  return (await Promise.all(logs)).join('\n');
}

export interface PatroniView {
  readonly pause?: boolean;
  readonly members: readonly { readonly name: string; readonly role: string; readonly state: string }[];
}

/** Waits until Patroni on pg01 lists a leader and this many running members. */
export async function untilPatroniRuns({ hosts }: PatroniSite, count: number): Promise<PatroniView> {
  const get = `exec 3<>/dev/tcp/10.0.0.1/8008 && printf 'GET /cluster HTTP/1.0\\r\\n\\r\\n' >&3 && tail -n 1 <&3`;
  let view: PatroniView = { members: [] };
  const runs = async (): Promise<boolean> => {
    const { stdout } = await hosts.run('pg01', get);
    if (stdout.startsWith('{')) view = JSON.parse(stdout) as PatroniView;
    const running = view.members.filter(({ state }) => ['running', 'streaming'].includes(state));
    return running.length === count && running.some(({ role }) => role === 'leader');
  };
  await eventually(runs, { limit: 90_000, every: 300, what: `Patroni runs ${count} members` });
  return view;
}
