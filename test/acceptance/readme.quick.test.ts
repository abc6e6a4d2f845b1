import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, before, describe, it } from 'node:test';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { bootReadmeHosts, readmeHosts, tokensIn, type ReadmeHost } from '../../playground/hosts/installed.js';
import { clusterStatus } from '../../src/cli/text/json.js';
import { packageFile } from '../../src/util/files/package-root.js';
import { commandsOf } from '../support/manual.js';
import { primaryOf, sql, switchOver, untilWell, Writers } from './installed-cluster.js';
import { ETCDCTL, etcdVersion, PACKAGED } from './installed-etcd.js';

/** The installation commands in the README, such as `pg01$ apt install ./pgcm.deb && pgcm init`. */
const commands = [...readFileSync(packageFile('README.md'), 'utf8').matchAll(/^ {4}(\w+)\$ (.+)$/gm)].map(
  ([, host = '', command = '']) => ({ host: host as ReadmeHost, command }),
);

describe("the README's installation on Debian hosts", () => {
  let hosts: Hosts;
  before(async () => {
    hosts = await bootReadmeHosts({ name: 't-readme', isInstalled: true });
  });
  after(() => hosts.end());

  it('creates a cluster with three database hosts and an application host', async () => {
    const names = Object.keys(readmeHosts);
    assert.deepEqual(
      commands.map(({ host }) => host),
      names,
    );
    const [init, ...joins] = commands;
    assert.ok(init);
    // The input answers apt's question.
    const typed = { timeoutMs: 300_000, input: 'y\n' };
    const tokens = tokensIn(await hosts.check(init.host, init.command, typed));
    assert.notEqual(tokens.app, tokens.database);
    await Promise.all(
      joins.map(({ host, command }) =>
        hosts.check(host, command.replace('…', host === 'app1' ? tokens.app : tokens.database), typed),
      ),
    );
    await untilWell(hosts, 'app1');
    const status = await hosts.check('app1', 'pgcm status --json');
    const { verdict, route, proxies = [] } = clusterStatus.parse(Buffer.from(status), 'pgcm status');
    assert.deepEqual([verdict.headline.code, route?.address], ['verdict-well', readmeHosts.pg01]);
    assert.deepEqual(
      proxies
        .map(({ id, host, route: own, hold, pause }) => [id, host, own?.revision, hold.kind, pause.kind])
        .sort(),
      names.map((name) => [name, name, route?.revision, 'none', 'running']).sort(),
    );
  });

  it('ends with a PgBouncer that pools prepared statements, and uses the backport unless Debian has that release', async () => {
    const version = await hosts.check('app1', "dpkg-query --show --showformat '${Version}' pgbouncer");
    await hosts.check('app1', `dpkg --compare-versions '${version}' ge 1.21`);
    const isDebian12 = (await hosts.check('app1', 'cat /etc/debian_version')).startsWith('12.');
    const offered = (await hosts.check('app1', 'dpkg-deb --field /root/pgbouncer.deb Version')).trim();
    assert.equal(version === offered, isDebian12 || !offered.startsWith('1.24.'), version);
  });

  it("runs the etcd of pgcm's package, which keeps an application host to its own keys", async () => {
    assert.equal(await etcdVersion(hosts, 'pg02'), await etcdVersion(hosts, 'pg02', PACKAGED));
    assert.equal((await hosts.run('app1', 'command -v etcd || pidof etcd')).stdout, '');
    const fields = await hosts.check('app1', `${ETCDCTL} get /pgcm/proxies/pg02 --write-out=fields`);
    const lease = BigInt(/"Lease" : (\d+)/.exec(fields)?.[1] ?? assert.fail(fields)).toString(16);
    // Debian's own etcd grants some of these.
    for (const request of [
      'del /pgcm/proxies/pg02',
      `put /pgcm/upkeep/app1 '' --lease=${lease}`,
      `lease revoke ${lease}`,
      `lease keep-alive --once ${lease}`,
      'compaction 1',
    ]) {
      const { stdout, stderr } = await hosts.run('app1', `${ETCDCTL} ${request}`);
      assert.match(stderr, /permission denied/, `${request}: ${stdout}${stderr}`);
    }
  });

  it('moves its primary while an application writes, without an error or a lost row', async () => {
    const writers = await Writers.start(hosts, ['app1']);
    await switchOver(hosts, 'pg01');
    await writers.stopAndCheck();
    await untilWell(hosts, 'pg01');
  });

  it("does so with backups too, and gets a dropped table back with the manual's commands", async () => {
    const patient = { timeoutMs: 300_000 };
    await sql(hosts, 'app1', 'drop table written_on_app1');
    const writers = await Writers.start(hosts, ['app1']);
    await hosts.check(
      'pg01',
      'chown postgres /mnt/shared && pgcm backup setup /mnt/shared --verify-every 0 && pgcm backup now',
      patient,
    );
    await sql(hosts, 'app1', 'create table orders as select generate_series(1, 100) as id');
    await switchOver(hosts, 'pg01');
    const time = await sql(hosts, 'app1', 'select now()');
    await sql(hosts, 'app1', 'drop table orders');
    const input = commandsOf('docs/get-back.md', 'Get a table or a database back')
      .slice(0, 2)
      .join('\n')
      .replace('--database shop', '--database app')
      .replace(/2030\S+/, `'${time}'`);
    await hosts.check(await primaryOf(hosts), 'sh -ec "$(cat)"', { ...patient, input });
    assert.equal(await sql(hosts, 'app1', 'select count(*) from orders'), '100');
    // This one runs within the restrictions of pgcm's service.
    await hosts.check('pg01', 'pgcm backup verify', patient);
    await writers.stopAndCheck();
  });
});
