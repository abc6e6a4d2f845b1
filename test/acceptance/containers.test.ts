// Follows docs/containers.md. A network namespace on app1 stands in for a container. HAProxy runs on app1 too.
import assert from 'node:assert/strict';
import { after, before, it } from 'node:test';
import { copyProgram } from '../../bench/installed/equip.js';
import { lostAndDoubt } from '../../bench/common/measure.js';
import type { Failure, LoadConfig, LoadRecord } from '../../bench/load/records.js';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { bootReadmeHosts, readmeHosts, tokensIn, type ReadmeHost } from '../../playground/hosts/installed.js';
import { eventually } from '../support/eventually.js';
import { blocksIn, sectionOf } from '../support/manual.js';
import { databaseHosts, primaryOf, sql, switchOver, untilWell } from './installed-cluster.js';

const example = (heading: string): string =>
  blocksIn(sectionOf('docs/containers.md', heading))[0] ?? assert.fail(heading);

const [BRIDGE, BALANCER] = ['172.17.0.1', readmeHosts.app1];
const IN_CONTAINER = 'nsenter --net=/run/netns/box';
const WITH_TLS = 'env PGSSLMODE=require';
const START_CONTAINER = `set -e
  ip link add docker0 up type bridge; ip address add ${BRIDGE}/16 dev docker0
  ip netns add box; ip link add veth0 type veth peer name eth0 netns box; ip link set veth0 master docker0 up
  ${IN_CONTAINER} sh -ec 'ip address add 172.17.0.2/16 dev eth0; ip link set eth0 up'`;

let hosts: Hosts;
const on = (host: ReadmeHost, command: string, input = ''): Promise<string> =>
  hosts.check(host, command, { timeoutMs: 300_000, input });
const soon = (what: string, holds: () => Promise<boolean>): Promise<void> =>
  eventually(holds, { limit: 90_000, every: 200, what });
const status = async (): Promise<string> => (await hosts.run('pg01', 'pgcm status --json')).stdout;

/** Whether each endpoint leads to a standby, or else its error. */
async function viaEndpoints(connection: string, prefix = ''): Promise<string> {
  const psql = `psql -XAt "${connection} port=$port dbname=app user=app passfile=/etc/pgcm/app.pgpass connect_timeout=10"`;
  return (
    await hosts.run(
      'app1',
      `for port in 6432 6433 6434; do ${prefix} ${psql} -c 'select pg_is_in_recovery()' 2>&1; done`,
    )
  ).stdout;
}
const WORKING = 'f\nf\nt\n';
const fromContainer = (): Promise<string> =>
  viaEndpoints(`host=${BRIDGE} sslmode=verify-full sslrootcert=/etc/pgcm/tls/localhost.crt`, IN_CONTAINER);

function untilChecks(host: ReadmeHost, statuses: string): Promise<void> {
  const get = `(exec 3<>/dev/tcp/${host}/8634; printf "GET /endpoint/$name HTTP/1.0\\r\\n\\r\\n" >&3; head -n 1 <&3)`;
  const command = `for name in pooled session read-only; do ${get}; done | cut -d' ' -f2 | xargs`;
  return soon(
    `the checks of ${host} answer ${statuses}`,
    async () => (await on('app1', command)).trim() === statuses,
  );
}

/** Starts three writers. The result stops them, checks their rows, and returns their errors. */
async function write(table: string, host: string, prefix = ''): Promise<() => Promise<readonly Failure[]>> {
  await sql(
    hosts,
    'app1',
    `create table ${table} (id bigint primary key, client int not null, at timestamptz default now())`,
  );
  const config: LoadConfig = {
    targets: [{ name: table, host, port: 6432, clients: 3 }],
    table,
    seconds: 900,
    rate: 10,
    statementTimeoutMs: 60_000,
  };
  const program = `env PGPASSFILE=/etc/pgcm/app.pgpass /usr/lib/pgcm/bin/node /root/writers.mjs '${JSON.stringify(config)}'`;
  const output = hosts.run('app1', `echo $$ >/run/${table}.pid; exec ${prefix} ${program}`, {
    timeoutMs: 1_000_000,
  });
  const untilAllWrite = (): Promise<void> => {
    const query = `select count(distinct client) from ${table} where at > '${new Date().toISOString()}'`;
    return soon(`all clients write to ${table}`, async () => (await sql(hosts, 'app1', query)) === '3');
  };
  await untilAllWrite();
  return async () => {
    await untilAllWrite();
    await on('app1', `kill $(cat /run/${table}.pid)`);
    const records = (await output).stdout
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line) as LoadRecord);
    assert.equal(records.at(-1)?.kind, 'ended');
    const failures = records.filter((one) => one.kind === 'failure');
    const ids = new Set((await sql(hosts, 'app1', `select id from ${table}`)).split('\n').map(Number));
    assert.deepEqual(
      lostAndDoubt(
        records.filter((one) => one.kind === 'ack'),
        failures,
        ids,
      ).lost,
      [],
    );
    return failures;
  };
}

before(async () => {
  hosts = await bootReadmeHosts({
    name: 't-containers',
    isInstalled: true,
    preinstalled: { name: 'haproxy', packages: ['haproxy'] },
  });
  for (const host of Object.keys(readmeHosts)) await hosts.allowNonlocalBind(host);
  await copyProgram(hosts, 'load-main', 'app1', '/root/writers.mjs');
  await on('pg01', 'ip address add 203.0.113.1/32 dev eth0 && ip route add default dev eth0 src 10.0.0.1');
});
after(() => hosts.end());

it('pgcm init asks on a terminal whether to use the public address', async () => {
  const said = await on('pg01', "timeout 60 script -qec 'pgcm init --dry-run' /dev/null", '2\n');
  assert.match(said, /1\. 10\.0\.0\.1 \(private\).*pg01 \(203\.0\.113\.1\) is its first host/s);
});

it('pgcm init and pgcm join take --listen', async () => {
  const said = await on('pg01', "pgcm init --listen '*' 2>&1");
  const { database, app } = tokensIn(said);
  await on('pg01', example('Verify the certificate'));
  const [joined] = await Promise.all([
    on('app1', example('Containers on a host').replace('TOKEN', app)),
    on('pg02', `pgcm join pg01 --token ${database} --listen 10.0.0.2`),
    on('pg03', `pgcm join pg01 --token ${database} --listen 10.0.0.3`),
  ]);
  await Promise.all(
    [...databaseHosts, 'app1' as const].map((host) => on(host, 'systemctl start pgcm-renew')),
  );
  await untilWell(hosts, 'app1');
  assert.match(said, /Warning: .*10\.0\.0\.1 \(private\), but it also has 203\.0\.113\.1 \(public\)/);
  assert.match(joined, /read-only +6434 +127\.0\.0\.1, 172\.17\.0\.1 \(not on this host yet\)/);
});

it('status notes a public address until pgcm listen closes it', async () => {
  assert.match(await status(), /public address: 203\.0\.113\.1 on pg01/);
  assert.match(await on('pg01', 'pgcm listen 10.0.0.1'), /session +6433 +10\.0\.0\.1, 127\.0\.0\.1\n/);
  assert.match(await on('pg01', 'pgcm listen 10.0.0.1'), /^Nothing was changed/);
  await soon('the note is gone', async () => !(await untilWell(hosts, 'pg01')).includes('203.0.113.1'));
});

it('an application host that is shut down is a note, but one without its proxy is a problem', async () => {
  await hosts.off('app1');
  try {
    assert.match(await status(), /app1: this application host was shut down/);
    await untilWell(hosts, 'pg01');
    assert.match(await on('pg01', 'pgcm certificates replace-ca --dry-run'), /leaves out .*: app1\./);
  } finally {
    await hosts.start('app1');
  }
  await on('app1', 'systemctl stop pgcm-proxy');
  const said = await status();
  await on('app1', 'systemctl start pgcm-proxy');
  assert.match(said, /this proxy on app1 is not registered now/);
});

it('localhost works without the bridge, and its clients do not notice when the bridge appears', async () => {
  assert.match(
    await on('app1', '/lib/systemd/systemd-sysctl --cat-config'),
    /^net.ipv4.ip_nonlocal_bind = 1$/m,
  );
  const stop = await write('on_host', 'localhost');
  const earlier = await viaEndpoints('host=localhost');
  await on('app1', START_CONTAINER);
  assert.deepEqual([earlier, await fromContainer(), await stop()], [WORKING, WORKING, []]);
});

it('a container needs no TLS, but a client on another host does, on every port', async () => {
  const plain = (): Promise<string> => viaEndpoints(`host=${BRIDGE} sslmode=disable`, IN_CONTAINER);
  await soon('the proxy knows the new bridge', async () => (await plain()) === WORKING);
  assert.equal((await viaEndpoints('host=pg02 sslmode=disable')).match(/login rejected/g)?.length, 3);
  const direct = await hosts.run('app1', "psql -Xw 'host=pg02 user=app dbname=app sslmode=disable'");
  assert.match(direct.stderr, /pg_hba.conf rejects connection/);
});

it("clients of HAProxy verify the load balancer's name on every host", async () => {
  await on(
    'app1',
    'cat >/etc/haproxy/haproxy.cfg && systemctl restart haproxy',
    `${example('A load balancer')}\n`,
  );
  const verified = 'host=db.example.com sslmode=verify-full sslrootcert=/etc/pgcm/tls/ca.crt';
  for (const address of Object.values(readmeHosts))
    assert.equal(await viaEndpoints(`${verified} hostaddr=${address}`), WORKING, address);
  assert.equal(
    await viaEndpoints(`${verified.replace('ca.crt', 'localhost.crt')} hostaddr=${BRIDGE}`),
    WORKING,
  );
});

it('clients behind the bridge and behind HAProxy see no error in ten switchovers', async () => {
  const stops = [await write('bridged', BRIDGE, IN_CONTAINER), await write('balanced', BALANCER, WITH_TLS)];
  for (let done = 0; done < 10; done += 1) await switchOver(hosts, 'pg01');
  assert.deepEqual(await Promise.all(stops.map((stop) => stop())), [[], []]);
});

it('a reboot fails the checks first, and costs a client of HAProxy at most a reconnect', async () => {
  await untilWell(hosts, 'app1');
  const primary = await primaryOf(hosts);
  await untilChecks(primary, '200 200 200');
  const stop = await write('rebooted', BALANCER, WITH_TLS);
  const meanwhile = untilChecks(primary, '503 503 503').then(() => viaEndpoints(`host=${primary}`), String);
  await hosts.reboot(primary);
  await untilChecks(primary, '200 200 200');
  const failures = await stop();
  assert.match(await meanwhile, /^f\nf\n[tf]\n$/);
  // Each host has one of the three clients.
  assert.equal(failures.length, 1, JSON.stringify(failures));
});

it('a PgBouncer that hangs, or is about to stop, fails only its own check', async () => {
  await on('pg02', 'systemctl kill --signal STOP pgcm-pgbouncer@session');
  await untilChecks('pg02', '200 503 200').finally(() =>
    on('pg02', 'systemctl kill --signal CONT pgcm-pgbouncer@session'),
  );
  await untilChecks('pg02', '200 200 200');
  await on('pg02', 'systemctl stop --no-block pgbouncer');
  await untilChecks('pg02', '503 200 200');
  const meanwhile = await viaEndpoints('host=pg02');
  await on('pg02', 'systemctl start pgbouncer');
  await untilChecks('pg02', '200 200 200');
  assert.equal(meanwhile, WORKING);
});

it('a container counts as its host, unless a rule names its own network', async () => {
  const config = (verb: string, ...rules: string[]): Promise<string> =>
    on('pg01', `pgcm config ${verb} ${rules.map((rule) => `hba='${rule}'`).join(' ')} 2>&1`);
  await untilWell(hosts, 'app1');
  await config('set', 'hostssl app app 10.0.0.0/24 scram-sha-256', 'host all app all reject');
  assert.equal(await fromContainer(), WORKING);
  const rules = ['host all all 172.17.0.0/16 reject', 'hostssl shpo visitor all ident'];
  const said = await config('set', ...rules);
  assert.match(said, /cannot serve the rule "hostssl shpo visitor all ident"/);
  assert.match(said, /role "visitor", database "shpo"/);
  assert.doesNotMatch(await fromContainer(), /^[tf]$/m);
  assert.equal(await viaEndpoints('host=localhost'), WORKING);
  await config('unset', ...rules);
  assert.equal(await fromContainer(), WORKING);
});

it('a proxy sends no client to an address that no member has', async () => {
  const tls = '--cacert /etc/pgcm/tls/ca.crt --cert /etc/pgcm/tls/host.crt --key /etc/pgcm/tls/host.key';
  await on('pg01', `etcdctl --endpoints https://10.0.0.1:2379 ${tls} put /master ${readmeHosts.app1}`);
  await soon('the proxy has refused the address', async () =>
    (await on('app1', 'journalctl -q -u pgcm-proxy')).includes(
      `no member has the address ${readmeHosts.app1}`,
    ),
  );
  assert.equal(await viaEndpoints('host=localhost'), WORKING);
});
