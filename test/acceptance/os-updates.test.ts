import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Hosts } from '../../playground/hosts/hosts.js';
import {
  bootReadmeHosts,
  createCluster,
  debianPackage,
  readmeHosts,
  type ReadmeHost,
} from '../../playground/hosts/installed.js';
import { eventually } from '../support/eventually.js';
import { databaseHosts, primaryOf, sql, untilWell, Writers } from './installed-cluster.js';
import { restartPooled } from './installed-endpoints.js';
import { releasedPackage } from '../../playground/hosts/released-package.js';
import { goThroughLastRelease } from './rolling-upgrade.js';
import { updatedPostgresql } from './updated-postgresql.js';

/** The last release in which an update of PostgreSQL broke the running server. */
const release = '86659d97';

const names = Object.keys(readmeHosts) as ReadmeHost[];
const patient = { timeoutMs: 600_000 };
const APT =
  'DEBIAN_FRONTEND=noninteractive NEEDRESTART_MODE=a apt-get --yes -o Dpkg::Options::=--force-unsafe-io';

describe('updates of the operating system, on hosts that an earlier release has installed', () => {
  let hosts: Hosts;
  const onAll = (some: readonly ReadmeHost[], command: string): Promise<string[]> =>
    Promise.all(some.map((name) => hosts.check(name, command, patient)));
  const status = async (): Promise<string> => (await hosts.run('app1', 'pgcm status --json')).stdout;
  const says = (text: RegExp): Promise<unknown> =>
    eventually(async () => text.test(await status()), {
      limit: 60_000,
      every: 500,
      what: `the status matches ${text}`,
    });
  const restartPending = (): Promise<string> => hosts.check('pg01', 'pgcm restart --pending', patient);
  const servers = (): Promise<string[]> =>
    onAll(names, 'pidof pgbouncer etcd; head -qn 1 /var/lib/postgresql/*/pgcm/postmaster.pid; true');

  /** Each insert calls a PL/pgSQL function. */
  async function startWriters(): Promise<Writers> {
    await sql(hosts, 'app1', 'drop table if exists written_on_app1');
    const writers = await Writers.start(hosts, ['app1']);
    await sql(
      hosts,
      'app1',
      'create trigger noop before insert on written_on_app1 for each row execute function noop()',
    );
    return writers;
  }

  before(async () => {
    const preinstalled = { name: 'updates', packages: ['needrestart'] };
    const file = await releasedPackage(release);
    hosts = await bootReadmeHosts({
      name: 't-os-updates',
      isInstalled: true,
      file,
      preinstalled,
      keepsDebiansPgbouncer: false,
    });
    // The test's own clients run as transient units.
    await onAll(names, `echo '$nrconf{override_rc}{qr(^run-)} = 0;' >/etc/needrestart/conf.d/test.conf`);
    await createCluster(hosts, () => undefined);
    await untilWell(hosts, 'app1');
    await sql(
      hosts,
      'app1',
      'create function noop() returns trigger language plpgsql as $$ begin return new; end $$',
    );
  });
  after(() => hosts.end());

  it("the manual's upgrade protects the hosts, and no client notices it", async () => {
    await hosts.check(
      'pg01',
      'install -d -o postgres /mnt/shared/backups && pgcm backup setup /mnt/shared/backups --encrypt >/root/kit',
      patient,
    );
    const writers = await startWriters();
    await goThroughLastRelease(hosts, names);
    await onAll(names, 'pgcm update-setup');
    for (const name of names) {
      await hosts.copy(await debianPackage(), name, '/root/pgcm.deb');
      await hosts.check(name, `${APT} install ./pgcm.deb`, patient);
      await untilWell(hosts, 'app1');
    }
    await onAll(names, 'pgcm update-setup');
    await says(/pg01, pg02, pg03: PostgreSQL runs from the files of its package/);
    await untilWell(hosts, 'app1');
    await restartPending();
    await untilWell(hosts, 'app1');
    await eventually(async () => !/files of its package/.test(await status()), { limit: 30_000, every: 500 });
    await writers.stopAndCheck();
  });

  it("etcd no longer has the repository's passphrase as text, and backups go on", async () => {
    const tls = '--cacert /etc/pgcm/tls/ca.crt --cert /etc/pgcm/tls/host.crt --key /etc/pgcm/tls/host.key';
    const stored = await hosts.check(
      'pg01',
      `ETCDCTL_API=3 etcdctl --endpoints https://127.0.0.1:2379 ${tls} get --prefix /pgcm/repositories/`,
    );
    assert.match(stored, /"sealed"/);
    assert.doesNotMatch(stored, /cipher-pass/);
    await hosts.check('pg02', 'pgcm backup now', patient);
  });

  it('all hosts update at once, with needrestart: nothing restarts, no client sees an error, and a failover works', async () => {
    const file = await updatedPostgresql(hosts);
    const before = await servers();
    let writers = await startWriters();
    const libraries =
      "--reinstall $(dpkg-query -Wf '${Package} ' libpq5 pgbouncer) --with-source ./pgbouncer.deb";
    // This is what a package of pgcm with a patch release of etcd does.
    await onAll(databaseHosts, 'cd /usr/lib/pgcm && cp --remove-destination etcd/etcd etcd-in-use/etcd');
    await Promise.all([
      onAll(databaseHosts, `${APT} install ${libraries} ${file}`),
      onAll(['app1'], `${APT} install ${libraries}`),
    ]);
    assert.deepEqual(await servers(), before);
    assert.match(
      await status(),
      /pg01, pg02, pg03: these services still run the code from before an update: pgcm-etcd, pgbouncer/,
    );
    assert.match(await status(), /app1: these services still run the code from before an update: pgbouncer/);
    await says(/the old version still runs on pg01, pg02, pg03/);
    // Only a new connection loads plpgsql.so.
    await hosts.check(
      'app1',
      'PGPASSWORD=$(cat /etc/pgcm/pgbouncer-password) psql -h /var/run/postgresql -p 6432 -U pgbouncer -c RECONNECT',
    );
    await writers.untilAllWrite();
    await writers.stopAndCheck();

    writers = await startWriters();
    await untilWell(hosts, 'app1');
    const lost = await primaryOf(hosts);
    await hosts.kill(lost);
    const streams = async (): Promise<boolean> =>
      /^pg0\d +\S+ +standby +sync /m.test((await hosts.run('app1', 'pgcm status')).stdout) &&
      (await primaryOf(hosts).catch(() => lost)) !== lost;
    await eventually(streams, {
      limit: 90_000,
      every: 500,
      what: 'the last standby follows the new primary',
    });
    await writers.stopAndCheck('allowed');
    await hosts.start(lost);
    await untilWell(hosts, 'app1');
  });

  it('pgcm restart --pending leaves etcd alone while another of its members is down', async () => {
    const old = (await onAll(databaseHosts, 'readlink /proc/$(pidof etcd)/exe')).map((path) =>
      path.includes('deleted'),
    );
    const down = databaseHosts[old.indexOf(false)] ?? assert.fail();
    const kept = databaseHosts.filter((name) => name !== down);
    const pids = await onAll(kept, 'pidof etcd');
    await hosts.check(down, 'systemctl stop pgcm-etcd');
    const { status: exit, stdout } = await hosts.run('pg01', 'pgcm restart --pending', patient);
    assert.notEqual(exit, 0);
    assert.match(
      stdout.replace(/\s+/g, ' '),
      new RegExp(
        `was not restarted, because it would have no majority meanwhile: it does not work on ${down}`,
      ),
    );
    assert.deepEqual(await onAll(kept, 'pidof etcd'), pids);
    await hosts.check(down, 'systemctl start pgcm-etcd');
    await untilWell(hosts, 'app1');
  });

  it('otherwise it brings every update into effect', async () => {
    const writers = await startWriters();
    await restartPending();
    await writers.stopAndCheck();
    await untilWell(hosts, 'app1');
    assert.doesNotMatch(await status(), /old version|before an update/);
    assert.deepEqual(await onAll(names, 'needrestart -b -r l | grep -E "SVC: (pgcm|pgbouncer)"; true'), [
      '',
      '',
      '',
      '',
    ]);
    await eventually(
      async () =>
        (await onAll(names, 'systemctl is-active pgcm-upkeep; true')).every(
          (state) => state === 'inactive\n',
        ),
      { limit: 30_000, every: 500 },
    );
  });

  it('a restart of PgBouncer refuses no connection, and lets a transaction end', async () => {
    await restartPooled(hosts, 'app1');
    await hosts.check(
      'app1',
      'systemctl stop pgbouncer && ! ss -Hlt "sport = :6432" | grep . && systemctl start pgbouncer',
    );
  });
});
