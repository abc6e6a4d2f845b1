import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Hosts } from '../../playground/hosts/hosts.js';
import { debianPackage, readmeHosts, tokensIn, type ReadmeHost } from '../../playground/hosts/installed.js';
import { eventually } from '../support/eventually.js';
import { untilWell } from './installed-cluster.js';

/** The site admits `shop` from pg01 and pg02, and `local_only` from pg01. Nothing admits `shut_out`. */
const site = `cd /
runuser -u postgres -- psql -Xq -v ON_ERROR_STOP=1 <<END
create role shop login password 'secret'; create role local_only login password 'secret';
create role shut_out login password 'secret'; create role replicator login replication password 'secret';
create table orders (id serial); alter table orders owner to shop; insert into orders default values;
alter system set work_mem = '7MB'; alter system set wal_sender_timeout = '2min';
END
cd /etc/postgresql/*/main
printf "# Gr\\366\\337e\\nlisten_addresses = '0.0.0.0 , ::'\\n" >>postgresql.conf
printf '# Gr\\366\\337e\\nhost all shop 10.0.0.0/30 scram-sha-256\\nhost all local_only 10.0.0.1/32 scram-sha-256\\n' >>pg_hba.conf
systemctl restart postgresql
`;

const siteFiles =
  '/etc/postgresql/*/main/{postgresql,pg_hba,start}.conf /etc/pgbouncer/{pgbouncer.ini,userlist.txt}';

/** pg03 uses this address, so it is in no subnet of the other hosts. */
const otherSubnet = '10.0.1.3';

describe('from plain PostgreSQL to three hosts, and back', () => {
  let hosts: Hosts;
  let version: string;
  let data: string;
  let original: string;
  let token: string;

  const run = async (host: ReadmeHost, script: string): Promise<string> =>
    (await hosts.check(host, 'bash -es 2>&1', { input: script, timeoutMs: 300_000 })).trim();
  const fails = async (host: ReadmeHost, command: string): Promise<string> => {
    const { status, stdout, stderr } = await hosts.run(host, command);
    assert.notEqual(status, 0, `${command}: ${stdout}`);
    return stderr.replace(/\s+/g, ' ');
  };
  const apt = (host: ReadmeHost, command: string): Promise<string> =>
    run(host, `apt-get --yes ${command} </dev/null`);
  const psql = (host: ReadmeHost, statement: string): Promise<string> =>
    run(host, `cd / && runuser -u postgres -- psql -XAtq -v ON_ERROR_STOP=1 <<'END'\n${statement}\nEND`);
  const admits = async (from: ReadmeHost, to: string, port: number, role: string): Promise<boolean> => {
    const login = `host=${to} port=${port} user=${role} dbname=postgres`;
    return (
      (await hosts.run(from, `PGPASSWORD=secret timeout 10 psql -Xc 'select 1' '${login}'`)).status === 0
    );
  };
  const sums = (ending = ''): Promise<string> =>
    run('pg01', `for file in ${siteFiles}; do sha256sum <$file${ending}; done`);
  const postmaster = (): Promise<string> => run('pg01', `head -n 1 ${data}/postmaster.pid`);
  const order = (host: ReadmeHost): Promise<string> =>
    psql(host, 'insert into orders default values; select count(*) from orders');
  const runningUnits = (host: ReadmeHost): Promise<string> =>
    run(
      host,
      `systemctl list-units --plain --no-legend --state=active,activating,failed --type=service,socket,timer 'pgcm*' 'pgbouncer*'`,
    );

  async function movePrimary(to: ReadmeHost): Promise<void> {
    const command = `pgcm failover --to ${to}`;
    const isReady = async (): Promise<boolean> => (await hosts.run(to, `${command} --dry-run`)).status === 0;
    await eventually(isReady, { limit: 90_000, every: 500, what: `a switchover to ${to} is possible` });
    await run(to, command);
  }

  async function reboot(host: ReadmeHost): Promise<void> {
    await hosts.off(host);
    await hosts.start(host);
    const answers = async (): Promise<boolean> => (await hosts.run(host, 'pg_isready')).status === 0;
    await eventually(answers, { limit: 60_000, every: 200, what: `PostgreSQL on ${host} has started` });
  }

  before(async () => {
    const file = await debianPackage();
    hosts = await Hosts.create({ name: 't-round-trip' });
    await hosts.up('pg01', readmeHosts.pg01);
    await hosts.copy(file, 'pg01', '/root/pgcm.deb');
    await apt('pg01', 'install /root/pgcm.deb');
    for (const name of ['pg02', 'pg03'] as const) await hosts.up(name, readmeHosts[name], 'pg01');
    version = await run('pg01', 'ls /usr/lib/postgresql');
    data = `/var/lib/postgresql/${version}/main`;
    await run('pg01', `pg_createcluster ${version} main --start\n${site}`);
    original = await sums();
  });
  after(() => hosts.end());

  it('the plan names every file that changes, and the takeover keeps a copy and restarts nothing', async (t) => {
    const before = await postmaster();
    assert.match(await fails('pg01', 'pgcm init'), new RegExp(`run: pgcm init --existing ${data}\\. `));
    const plan = await run(
      'pg01',
      `cd /var/lib/postgresql && pgcm init --existing ${version}/main/ --dry-run`,
    );
    assert.equal(await sums(), original);
    await run('pg01', 'test ! -e /etc/pgcm');
    for (const file of (await run('pg01', `ls ${siteFiles}`)).split('\n'))
      assert.ok(plan.includes(file), file);
    assert.match(plan, /limit wal_sender_timeout to 5 s \(now: 120 s\)/);
    assert.match(plan, /does not admit them from 10.0.0.1: shut_out\./);
    const said = await run('pg01', `pgcm init --existing ${data}/`);
    t.diagnostic(said);
    token = tokensIn(said).database;
    assert.equal(await sums('.before-pgcm'), original);
    assert.equal(await postmaster(), before);
  });

  it("Debian's tools neither stop the server nor pretend to restart it", async () => {
    const before = await postmaster();
    const unit = `postgresql@${version}-main`;
    for (const command of ['restart postgresql', 'stop postgresql', `restart ${unit}`, `start ${unit}`]) {
      assert.match(await fails('pg01', `systemctl ${command}`), /refuse/);
    }
    assert.match((await hosts.run('pg01', 'systemctl status postgresql')).stdout, /pgcm status/);
    await psql('pg01', `alter system set lock_timeout = '9s'`);
    await run('pg01', 'systemctl reload postgresql');
    await eventually(async () => (await psql('pg01', 'show lock_timeout')) === '9s');
    const said = await apt('pg01', `install --reinstall postgresql-${version} postgresql-common`);
    assert.match(said, /still runs the old binary/);
    assert.match(await run('pg01', 'pg_lsclusters'), / online /);
    assert.equal(await postmaster(), before);
    assert.equal(await order('pg01'), '2');
    const status = async (): Promise<string> => (await hosts.run('pg01', 'pgcm status --json')).stdout;
    await eventually(
      async () => (await status()).includes("replaced PostgreSQL's files under the running server"),
      { limit: 30_000, every: 500 },
    );
    await run('pg01', 'pgcm restart --pending --force');
  });

  it('hosts join from any subnet, and apt autoremove keeps their server', async () => {
    const device = '$(ip -o route get 10.0.0.9 | sed -E "s/.* dev ([^ ]+).*/\\1/")';
    await run(
      'pg03',
      `ip address add ${otherSubnet}/32 dev ${device}; ip route replace 10.0.0.0/24 dev ${device} src ${otherSubnet}`,
    );
    for (const name of ['pg01', 'pg02'] as const)
      await run(name, `ip route add ${otherSubnet} via ${readmeHosts.pg03}`);
    await run('pg02', `pgcm join 10.0.0.1 --token ${token}`);
    await run('pg03', `pgcm join 10.0.0.1 --token ${token}`);
    await untilWell(hosts, 'pg01');
    assert.match(await psql('pg01', 'select client_addr from pg_stat_replication'), /10\.0\.1\.3/);
    await apt('pg02', 'autoremove postgresql');
    await run('pg02', `test -x /usr/lib/postgresql/${version}/bin/postgres`);
    await fails('pg02', 'systemctl restart postgresql');
  });

  it('no PgBouncer admits a client that pg_hba.conf refuses', async () => {
    for (const port of [5432, 6432, 6433, 6434]) {
      await eventually(() => admits('pg02', '10.0.0.1', port, 'shop'), {
        limit: 30_000,
        what: `shop can use ${port}`,
      });
      for (const role of ['local_only', 'shut_out', 'replicator']) {
        assert.ok(!(await admits('pg02', '10.0.0.1', port, role)), `${role} at ${port}`);
      }
      for (const to of ['10.0.0.1', '10.0.0.2'])
        assert.ok(!(await admits('pg03', to, port, 'shop')), `${to}:${port}`);
    }
    assert.ok(await admits('pg01', 'localhost', 6432, 'local_only'));
    await run(
      'pg02',
      `psql -Xc 'select 1' 'host=localhost port=6432 dbname=app user=app passfile=/etc/pgcm/app.pgpass'`,
    );
  });

  it("the last host gives the database back to Debian's service, with its data and settings", async (t) => {
    await movePrimary('pg03');
    await movePrimary('pg01');
    assert.equal(await order('pg01'), '3');
    assert.match(
      await fails('pg01', 'pgcm leave'),
      /is the primary.*let all other database hosts leave first/,
    );
    await run('pg03', 'pgcm leave');
    await run('pg02', 'pgcm leave');
    assert.equal(await run('pg02', 'cat /etc/pgbouncer/userlist.txt'), '');
    t.diagnostic(await run('pg01', 'pgcm leave'));
    for (const name of ['pg01', 'pg02', 'pg03'] as const) assert.equal(await runningUnits(name), '');
    assert.equal(await order('pg01'), '4');
    assert.equal(await sums(), original);
    const settings = await run('pg01', `grep -v '^#' ${data}/postgresql.auto.conf | sort`);
    assert.equal(settings, "lock_timeout = '9s'\nwal_sender_timeout = '2min'\nwork_mem = '7MB'");
    const left = `select string_agg(rolname, ' ' order by rolname) from pg_roles where rolname !~ '^pg_'; table pg_replication_slots`;
    assert.equal(await psql('pg01', left), 'app local_only postgres replicator shop shut_out');
    const before = await postmaster();
    await run('pg01', 'systemctl restart postgresql');
    await eventually(async () => (await postmaster().catch(() => before)) !== before);
  });

  it('after apt purge and a reboot, the database accepts writes', async () => {
    await apt('pg01', 'autopurge pgcm');
    await reboot('pg01');
    assert.equal(await order('pg01'), '5');
    assert.ok(await admits('pg02', '10.0.0.1', 5432, 'shop'));
  });

  it("etcd's only voter can leave a cluster of two, and a purge without pgcm leave keeps the last host writable", async () => {
    await apt('pg01', 'install /root/pgcm.deb');
    await run('pg02', `pg_dropcluster ${version} main`);
    const { database } = tokensIn(await run('pg01', `pgcm init --existing ${data}`));
    await run('pg02', `pgcm join 10.0.0.1 --token ${database}`);
    await movePrimary('pg02');
    await run('pg02', 'systemctl stop pgcm-etcd');
    assert.match(await fails('pg01', 'pgcm leave'), /etcd on pg02 must become a voting member first/);
    await run('pg01', 'systemctl is-active pgcm-supervise pgbouncer');
    await run('pg02', 'systemctl start pgcm-etcd');
    await run('pg01', 'pgcm leave');
    assert.equal(await order('pg02'), '6');
    assert.match(await apt('pg02', 'autopurge pgcm'), /no longer needs pgcm/);
    await reboot('pg02');
    assert.equal(await order('pg02'), '7');
  });

  it("a database that pgcm has created becomes one of Debian's", async () => {
    await run('pg03', `pg_dropcluster ${version} main; pgcm init --member-address ${readmeHosts.pg03}`);
    await psql('pg03', 'create table orders (id serial)');
    await run('pg03', 'pgcm leave');
    assert.equal(await runningUnits('pg03'), '');
    await apt('pg03', 'autopurge pgcm');
    await reboot('pg03');
    assert.equal(await order('pg03'), '1');
    await run(
      'pg03',
      `psql -Xc 'select 1' 'host=localhost dbname=app user=app sslmode=require passfile=/var/backups/pgcm/app.pgpass'`,
    );
  });
});
