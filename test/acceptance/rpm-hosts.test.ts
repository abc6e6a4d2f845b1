import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { createCluster, readmeHosts, tokensIn, type ReadmeHost } from '../../playground/hosts/installed.js';
import { unpackPostgresql } from '../../playground/hosts/postgresql.js';
import {
  bootRhelHosts,
  installCommand,
  RHEL_POSTGRES as VERSION,
  RPMS,
  SCRIPTS,
} from '../../playground/hosts/rhel.js';
import { eventually } from '../support/eventually.js';
import { commandsOf } from '../support/manual.js';
import { databaseHosts, primaryOf, sql, switchOver, untilWell } from './installed-cluster.js';
import { whileWriting } from './journey.js';

/** conda-forge's build. Its newer versions lag behind Debian's minor releases, and reject what those write. */
const OLDER = '16';
/** A major upgrade keeps this path. */
const DATA = `/var/lib/pgsql/${OLDER}/pgcm`;
const STOCK_DATA = `/var/lib/pgsql/${VERSION}/data`;
const everyHost = Object.keys(readmeHosts) as readonly ReadmeHost[];

describe("hosts with the layout of the PostgreSQL project's RPMs, and none of Debian's tools", () => {
  let hosts: Hosts;
  before(async () => {
    hosts = await bootRhelHosts({ name: 't-rpm-hosts' });
  });
  after(() => hosts.end());

  const run = async (host: ReadmeHost, ...commands: readonly string[]): Promise<string> =>
    (await hosts.check(host, ['set -e', 'cd /', ...commands].join('\n'), { timeoutMs: 300_000 })).trim();
  /** A scriptlet that fails gives only a warning. */
  const rpm = async (host: ReadmeHost, command: string): Promise<void> =>
    assert.doesNotMatch(await run(host, `${command} 2>&1`), /scriptlet failed|not found|could not/);
  const psql = (host: ReadmeHost, statement: string, flags = ''): Promise<string> =>
    run(host, `runuser -u postgres -- psql -XAtq -v ON_ERROR_STOP=1 ${flags} -c "${statement}"`);
  const postmaster = (host: ReadmeHost, data = DATA): Promise<string> =>
    run(host, `pid=$(head -n 1 ${data}/postmaster.pid)`, 'kill -0 $pid', 'echo $pid');
  const bouncers = (host: ReadmeHost): Promise<string> =>
    run(host, 'systemctl show --value --property=MainPID pgbouncer pgcm-pgbouncer@{session,read-only}');
  const answers = (host: ReadmeHost): Promise<void> =>
    eventually(async () => (await hosts.run(host, 'cd / && runuser -u postgres -- psql -Xl')).status === 0, {
      limit: 60_000,
      what: `PostgreSQL on ${host} has started`,
    });

  it('rpm installs pgcm, and pgcm init refuses a closed firewall with the command that opens it', async () => {
    const debian = 'apt apt-get dpkg adduser deb-systemd-invoke pg_ctlcluster pg_lsclusters';
    assert.equal(
      await run('pg01', `command -v ${debian} || ls -d /{usr/lib,var/lib,etc}/postgresql* || :`),
      '',
    );
    await Promise.all(everyHost.map((host) => rpm(host, installCommand(host))));
    const { status, stderr } = await hosts.run('pg01', 'pgcm init');
    assert.notEqual(status, 0);
    assert.equal(await run('pg01', `ls -d /etc/pgcm ${DATA} || :`), '');
    const [cure] =
      /firewall-cmd --zone.*--permanent/.exec(stderr.replace(/\s+/g, ' ')) ?? assert.fail(stderr);
    await run('pg01', cure);
    const manual = commandsOf('docs/rhel.md', 'The firewall');
    await Promise.all((['pg02', 'pg03'] as const).map((host) => run(host, ...manual)));
  });

  it('pgcm init and pgcm join make a cluster', async () => {
    // The application host has no package of PostgreSQL, and so has got its user from pgcm's.
    await run('pg01', 'cp /usr/bin/psql /mnt/shared');
    await run('app1', 'cp /mnt/shared/psql /usr/bin');
    const request = { environment: process.env, log: () => undefined, signal: new AbortController().signal };
    await unpackPostgresql(hosts, ['pg01'], `bash ${SCRIPTS}/packages.sh ${OLDER} files.tar`, OLDER, request);
    await Promise.all(
      databaseHosts.map((host) => rpm(host, `rpm --install ${RPMS}/postgresql${OLDER}-server.rpm`)),
    );
    await createCluster(hosts, () => undefined, `pgcm init --postgres-version ${OLDER}`);
    await untilWell(hosts, 'app1');
    assert.equal(await psql('pg01', 'show data_directory'), DATA);
    assert.equal(await psql('pg01', 'show logging_collector'), 'off');
  });

  it('a major upgrade fails no statement', async () => {
    await whileWriting(hosts, async () => {
      await run('pg01', `pgcm upgrade --to ${VERSION} --max-pause 2m`, 'pgcm upgrade --finish');
    });
    await untilWell(hosts, 'app1');
    assert.match(await sql(hosts, 'app1', 'show server_version'), new RegExp(`^${VERSION}\\.`));
    assert.equal(await psql('pg01', 'show logging_collector'), 'off');
  });

  it("PostgreSQL runs from a copy and finds its extensions, and the package's unit cannot start", async () => {
    assert.match(
      await run('pg01', `readlink /proc/${await postmaster('pg01')}/exe`),
      /^\/var\/lib\/pgcm\/programs\//,
    );
    await psql(await primaryOf(hosts), 'create extension hstore');
    assert.notEqual((await hosts.run('pg02', `systemctl start postgresql-${VERSION}`)).status, 0);
    await run('pg01', 'systemctl start pgcm-logs');
  });

  it('a switchover fails no statement', () => whileWriting(hosts, () => switchOver(hosts, 'pg01')));

  it('a power loss loses no commit, and the host returns as a standby', async () => {
    await untilWell(hosts, 'app1');
    const primary = await primaryOf(hosts);
    await whileWriting(
      hosts,
      async (writers) => {
        await hosts.kill(primary);
        // A query that is on its way to the lost host fails.
        const hasMoved = async (): Promise<boolean> =>
          (await primaryOf(hosts).catch(() => primary)) !== primary;
        await eventually(hasMoved, { limit: 60_000, what: 'another host is the primary' });
        await writers.untilAllWrite();
        await hosts.start(primary);
        await untilWell(hosts, 'app1');
      },
      { errors: 'allowed' },
    );
  });

  it('a backup is restored', async () => {
    await sql(hosts, 'app1', 'create table kept as select 42');
    await run(
      'pg01',
      'install -d -o postgres /mnt/shared/backups',
      'pgcm backup setup /mnt/shared/backups --verify-every 0',
      'pgcm backup now',
      // Otherwise the restored server would end with this command's unit.
      'systemd-run --scope pgcm restore --to latest --into /var/tmp/drill',
    );
    assert.equal(await psql('pg01', 'table kept', '-h /var/tmp/drill -d app'), '42');
    await run('pg01', `runuser -u postgres -- /usr/pgsql-${VERSION}/bin/pg_ctl stop -D /var/tmp/drill`);
  });

  it('updates of pgcm, PgBouncer and PostgreSQL disconnect nobody, and routes still change', async () => {
    const primary = await primaryOf(hosts);
    const supervise = (): Promise<string> =>
      run(primary, 'systemctl show --value --property=MainPID pgcm-supervise');
    const servers = (): Promise<readonly string[]> =>
      Promise.all([postmaster(primary), bouncers(primary), bouncers('app1')]);
    await whileWriting(
      hosts,
      async () => {
        const [before, daemon] = [await servers(), await supervise()];
        await rpm(primary, `rpm --reinstall ${RPMS}/pgcm.rpm`);
        assert.notEqual(await supervise(), daemon);
        await run(primary, 'test -d /usr/lib/pgcm/dist/compiled');
        await rpm(primary, `rpm --upgrade ${RPMS}/updates/*.rpm`);
        await rpm('app1', `rpm --upgrade ${RPMS}/updates/pgbouncer.rpm`);
        assert.deepEqual(await servers(), before);
        await run(primary, 'pgcm failover');
        assert.notEqual(await primaryOf(hosts), primary);
      },
      { on: ['app1', primary] },
    );
    const old = await bouncers('app1');
    await run(primary, 'pgcm restart --pending');
    assert.notEqual(await bouncers('app1'), old);
    await untilWell(hosts, 'app1');
  });

  it("the last host gives the database to the package's unit, which outlasts pgcm and a reboot", async () => {
    const last = await primaryOf(hosts);
    for (const host of [...everyHost.filter((one) => one !== last).toReversed(), last])
      await run(host, 'pgcm leave');
    await rpm(last, 'rpm --erase pgcm');
    await hosts.reboot(last);
    await answers(last);
    await run(last, `systemctl is-active postgresql-${VERSION}`);
    assert.equal(await psql(last, 'insert into kept values (43); select count(*) from kept', '-d app'), '2');
    assert.equal(await psql(last, 'show ssl'), 'on');
    // The next test needs the unit as its package has it.
    const unit = `postgresql-${VERSION}.service`;
    await run(
      last,
      `systemctl disable --now ${unit}`,
      `rm -r /etc/systemd/system/${unit}.d`,
      'systemctl daemon-reload',
    );
    await rpm(last, `rpm --install ${RPMS}/pgcm.rpm`);
  });

  it("pgcm takes the package's own server over without a restart, and gives it back", async () => {
    const unit = `postgresql-${VERSION}`;
    await run(
      'pg02',
      `runuser -u postgres -- /usr/pgsql-${VERSION}/bin/initdb --auth=scram-sha-256 --auth-local=peer ${STOCK_DATA} --pwfile=/etc/hostname`,
      `echo "listen_addresses = '*'" >>${STOCK_DATA}/postgresql.conf`,
      `systemctl enable --now ${unit}`,
    );
    await psql('pg02', 'create table orders as select 1');
    const pid = await postmaster('pg02', STOCK_DATA);
    const { database } = tokensIn(await run('pg02', `pgcm init --existing ${STOCK_DATA}`));
    await rpm('pg02', `rpm --upgrade --force ${RPMS}/updates/postgresql${VERSION}-server.rpm`);
    assert.notEqual((await hosts.run('pg02', `systemctl restart ${unit}`)).status, 0);
    assert.equal(await postmaster('pg02', STOCK_DATA), pid);
    await run('pg03', `pgcm join pg02 --token ${database}`);
    assert.equal(await psql('pg03', 'table orders'), '1');

    await run('pg03', 'pgcm leave');
    // Without pgcm, the database goes on.
    await rpm('pg02', 'rpm --erase pgcm');
    assert.equal(await postmaster('pg02', STOCK_DATA), pid);
    await rpm('pg02', `rpm --install ${RPMS}/pgcm.rpm`);
    await run(
      'pg02',
      'systemctl start pgcm-supervise pgcm-proxy',
      'pgcm leave',
      `systemctl is-enabled ${unit}`,
      `systemctl is-active ${unit}`,
    );
    assert.equal(await psql('pg02', 'insert into orders values (2); select count(*) from orders'), '2');
  });
});
