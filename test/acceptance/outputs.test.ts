import assert from 'node:assert/strict';
import { after, before, it } from 'node:test';
import { sleep } from '../../src/util/time/deadline.js';
import { eventually } from '../support/eventually.js';
import { Cluster } from './cluster.js';
import { FailoverRun } from './failover-run.js';
import { Session } from './session.js';

// In these tests, app01 also runs HAProxy, with the template that pgcm ships. The PgBouncer of app01 has an extra
// database, app_ro, which connects to a standby (see templates/pgbouncer.ini.template).

const BLOCK = `
[[output]]
name = "haproxy"
template = "/etc/haproxy/haproxy.cfg.template"
file = "/etc/haproxy/haproxy.cfg"
owner = "root:haproxy"
mode = "0640"
check = ["/usr/sbin/haproxy", "-c", "-f", "{file}"]
reload = ["/usr/local/bin/reload-haproxy"]
`;

const SETUP = `
cp /opt/pgcm/templates/haproxy.cfg.template /etc/haproxy/
sed -n '/^{{#if Replicas}}/,/^{{.if}}/p' /opt/pgcm/templates/pgbouncer.ini.template >/tmp/read-only
sed -i '/^\\[databases\\]/r /tmp/read-only' /etc/pgbouncer/pgbouncer.ini.template
printf '#!/bin/sh\\nexec kill -USR2 "$(cat /run/haproxy.pid)"\\n' >/usr/local/bin/reload-haproxy
chmod 755 /usr/local/bin/reload-haproxy
cat >>/etc/pgcm/config.toml
`;

let cluster: Cluster;

/** Connects to `where`. Returns `ADDRESS|t` if a standby answers, `ADDRESS|f` if a primary does, or else `refused`. */
const ask = async (where: string): Promise<string> => {
  const sql = 'select host(inet_server_addr()), pg_is_in_recovery()';
  const { status, stdout } = await cluster.run('client01', 'psql', '-XAtc', sql, where);
  return status === 0 ? stdout.trim() : 'refused';
};
const at = (port: number, database = 'app'): Promise<string> =>
  ask(`host=app01 port=${port} dbname=${database} user=app connect_timeout=5`);
const soon = (check: () => Promise<boolean>, what: string): Promise<void> =>
  eventually(check, { limit: 20_000, every: 100, what });
const uri = (...args: string[]): Promise<string> =>
  cluster.output('client01', 'pgcm', 'show-uri', '--config-file', '/etc/pgcm/config.toml', ...args);

before(async () => {
  cluster = await Cluster.up('t-outputs');
  const { status, stderr } = await cluster.playground.exec('app01', ['sh', '-euc', SETUP], { input: BLOCK });
  assert.equal(status, 0, `HAProxy could not be set up on app01: ${stderr}`);
  await cluster.service('app01', 'restart', 'pgcm-proxy');
});
after(() => cluster.down());

it('pgcm proxy configures and reloads HAProxy, even if HAProxy starts after pgcm proxy', async () => {
  const file = '/etc/haproxy/haproxy.cfg';
  await soon(
    async () => (await cluster.run('app01', 'grep', '-q', 'server primary 10.77', file)).status === 0,
    `${file} contains the address of the primary`,
  );
  const marker = '/etc/haproxy/.haproxy.cfg.pgcm-untold';
  assert.equal((await cluster.run('app01', 'test', '-e', marker)).status, 0);
  await cluster.output('app01', 'haproxy', '-W', '-D', '-p', '/run/haproxy.pid', '-f', file);
  await soon(
    async () => (await cluster.run('app01', 'test', '-e', marker)).status === 1,
    'the proxy has reloaded HAProxy',
  );
  const primary = cluster.addressOf(await cluster.primary());
  await soon(async () => (await at(5432)) === `${primary}|f`, 'the write port points to the primary');
  await soon(async () => (await at(7432)).endsWith('|t'), 'the read-only port points to a standby');
  assert.equal(await cluster.output('app01', 'stat', '-c', '%U:%G %a', file), 'root:haproxy 640');
});

it('a switchover updates HAProxy and does not interrupt read-only clients of PgBouncer', async () => {
  await soon(async () => (await at(6432, 'app_ro')).endsWith('|t'), 'app_ro points to a standby');
  const target = await cluster.sync();
  const reader = await Session.open(cluster.playground, 'app01', 'app_ro');
  const run = await FailoverRun.start(cluster.playground, 'client01');
  const ended = new AbortController();
  const over = run.status().finally(() => ended.abort());
  let answers = 0;
  while ((await sleep(50, ended.signal)) === 'elapsed') {
    assert.match(await reader.query('select 1 + 1'), /^2$/);
    answers += 1;
  }
  reader.close();
  assert.equal(await over, 0, run.text);
  assert.ok(answers > 10, `the read-only database answered only ${answers} times during the switchover`);
  assert.equal(reader.errors, '');
  const primary = `${cluster.addressOf(target)}|f`;
  await soon(async () => (await at(5432)) === primary, 'the write port points to the new primary');
  await soon(async () => (await at(7432)).endsWith('|t'), 'the read-only port points to a standby');
  await soon(async () => (await at(6432, 'app_ro')).endsWith('|t'), 'app_ro points to a standby');
  assert.equal(await at(6432), primary);
});

it('show-uri prints a URI for the primary, or for a standby with --role replica', async () => {
  const primary = cluster.addressOf(await cluster.primary());
  const common = ['--uri-user', 'app', '--uri-dbname', 'app'];
  const toPrimary = await uri(...common);
  assert.match(toPrimary, new RegExp(`^postgresql://app@${primary}:5432,`));
  assert.equal(await ask(toPrimary), `${primary}|f`);
  assert.match(await ask(await uri('--role', 'replica', ...common)), /\|t$/);
  // Reverse the order of the hosts in the URI. The client must still reach the primary.
  const backwards = toPrimary.replace(
    /@([^/]*)/,
    (_, hosts: string) => `@${hosts.split(',').reverse().join(',')}`,
  );
  assert.equal(await ask(backwards), `${primary}|f`);
});

it('pgcm proxy does not rewrite files or reload services while the cluster is stable', async () => {
  await cluster.heal();
  const files = ['/etc/haproxy/haproxy.cfg', '/etc/pgbouncer/pgbouncer.ini'];
  const stamp = (): Promise<string> => cluster.output('app01', 'stat', '-c', '%i %Y', ...files);
  // A standby that has just rejoined can still cause a rewrite, so first wait until the files stop changing.
  let [stable, since] = [await stamp(), Date.now()];
  await eventually(
    async () => {
      const now = await stamp();
      if (now !== stable) [stable, since] = [now, Date.now()];
      return Date.now() - since > 12_000;
    },
    { limit: 60_000, every: 500, what: 'the files do not change any more' },
  );
  const revision = async (): Promise<string> =>
    await cluster.etcdctl('get', '/pgcm/proxies/app01', '--write-out', 'fields');
  const before = await revision();
  const mark = await cluster.logMark('app01', 'pgcm-proxy');
  await new Promise((resolve) => setTimeout(resolve, 15_000));
  assert.equal(await stamp(), stable);
  const modified = (text: string): string | undefined => /"ModRevision" : (\d+)/.exec(text)?.[1];
  assert.equal(modified(await revision()), modified(before));
  assert.deepEqual(await cluster.logSince('app01', 'pgcm-proxy', mark), []);
});
