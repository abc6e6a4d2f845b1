import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { addEmptyHost, type ReadmeHost } from '../../playground/hosts/installed.js';
import { lastRelease } from '../../playground/last-release.js';
import { databaseHosts, primaryOf, sql, untilWell } from './installed-cluster.js';
import { bouncerPids, checkEndpoints } from './installed-endpoints.js';
import { checksum, rollingUpgrade, type Release, type Upgraded } from './rolling-upgrade.js';
import { events } from '../../src/domain/events.js';
import { eventually } from '../support/eventually.js';

export const needsMachineAlone = 'clients write on all four hosts, while the packages are installed';

const release: Release = { commit: lastRelease, keepsDebiansPgbouncer: false };

const patient = { timeoutMs: 600_000 };
const builds = "select string_agg(build, ' ' order by build desc) from marks";

/** What the release has left for a restore. */
let saved: { kit: string; time: string; rows: string; backups: string };
const listBackups = 'ls -d /mnt/shared/backups/backup/*/20*';

describe('a rolling upgrade from the last release', () =>
  rollingUpgrade(release, {
    before: backupTests,
    mixed: operationTests,
    underLoad: updateTests,
    last: restoreTests,
  }));

function backupTests({ cluster }: Upgraded): void {
  it('the release makes an encrypted backup and a recovery kit', async () => {
    const run = (command: string): Promise<string> => cluster().check('pg01', command, patient);
    await run('install -d -o postgres -g postgres /mnt/shared/backups');
    await run('pgcm backup setup /mnt/shared/backups --encrypt');
    await run('pgcm backup now');
    await sql(cluster(), 'app1', "create table marks as select 'old'::text as build");
    saved = {
      kit: await run('pgcm backup kit'),
      time: await sql(cluster(), 'app1', 'select now()'),
      rows: await sql(cluster(), 'app1', checksum),
      backups: await run(listBackups),
    };
  });
}

function operationTests({ cluster }: Upgraded, oldHost: () => ReadmeHost): void {
  it('the new build finishes a rolling restart that the release has begun', async (t) => {
    const old = oldHost();
    const upgraded = databaseHosts.filter((host) => host !== old);
    const postmasters = () =>
      Promise.all(
        databaseHosts.map((host) =>
          cluster().check(host, 'head -n 1 /var/lib/postgresql/*/pgcm/postmaster.pid'),
        ),
      );
    await untilWell(cluster(), old);
    const before = await postmasters();
    const due = Math.ceil(Date.now() / 1_000) + 10;
    const { id } = JSON.parse(await cluster().check(old, `pgcm restart --json --at @${due}`)) as {
      id: string;
    };
    const hasLogged = async (host: ReadmeHost, event: string) =>
      (await cluster().run(host, `journalctl -q -u pgcm-supervise | grep ${id} | grep -F ${event}`))
        .stdout !== '';

    // Any member may take an operation. These two sleep through the moment at which it is due.
    await setTimeout(due * 1_000 - 1_000 - Date.now());
    const signal = 'systemctl kill --kill-who=main pgcm-supervise --signal';
    await Promise.all(
      upgraded.map((host) => cluster().check(host, `${signal} STOP; sleep 2; ${signal} CONT`)),
    );
    await eventually(() => hasLogged(old, events.operationStep), { limit: 60_000, every: 200 });
    await cluster().check(old, 'systemctl restart pgcm-supervise');

    t.diagnostic(await cluster().check(old, `pgcm operations ${id}`, patient));
    const ends = await Promise.all(upgraded.map((host) => hasLogged(host, events.operationEnd)));
    assert.ok(ends.includes(true), 'no host with the new build has ended the operation');
    for (const [at, pid] of (await postmasters()).entries()) assert.notEqual(pid, before[at]);
  });
}

function restoreTests({ cluster }: Upgraded): void {
  it("the release's backup is restored to a time before the upgrade", async () => {
    // A scope outlives its command, like a login session.
    const restore = `systemd-run --scope pgcm restore --to '${saved.time}' --into /var/tmp/old`;
    await cluster().check('pg02', restore, patient);
    const psql = 'cd / && runuser -u postgres -- psql -XAt -h /var/tmp/old app';
    const input = `${checksum}; ${builds}`;
    assert.equal(await cluster().check('pg02', psql, { input }), `${saved.rows}\nold\n`);
  });

  it("when all hosts are gone, the release's kit and backup get the commits of both builds back", async () => {
    for (const host of [...databaseHosts, 'app1']) await cluster().kill(host);
    const host = 'new1' as ReadmeHost;
    const run = (command: string): Promise<string> => cluster().check(host, command, patient);
    await addEmptyHost(cluster(), host);
    await run('apt-get install --yes ./pgcm.deb --with-source ./pgbouncer.deb');
    assert.equal(await run(listBackups), saved.backups);
    await cluster().check(host, 'cat >pgcm-kit.json', { input: saved.kit });
    await run('pgcm init --from-backup pgcm-kit.json --force');
    assert.equal(await sql(cluster(), host, `${checksum}; ${builds}`), `${saved.rows}\nold new`);
    await run('pgcm backup now');
  });
}

function updateTests({ cluster, switchOverUnderLoad }: Upgraded): void {
  it('update-setup begins on the primary, and asks before it refuses a connected client', async () => {
    await untilWell(cluster(), 'app1');
    assert.match(await cluster().check('app1', 'pgcm update-setup'), /app1 is not closed yet/);
    const primary = await primaryOf(cluster());
    const psql = (port: number): string =>
      `psql -XAt 'host=${primary} port=${port} user=app dbname=app passfile=/etc/pgcm/app.pgpass sslmode=disable'`;
    const sleeping = "select count(*) from pg_stat_activity where query = 'select pg_sleep(20)'";
    const clients = [5432, 6433].map((port) =>
      cluster().check('app1', `${psql(port)} -c 'select pg_sleep(20)'`),
    );
    await eventually(async () => (await sql(cluster(), 'app1', sleeping)) === '2', {
      limit: 15_000,
      every: 200,
    });
    const { status, stdout } = await cluster().run(primary, 'pgcm update-setup');
    assert.notEqual(status, 0);
    assert.match(stdout, /5432 +app +app +10\.0\.0\.4 +no\n +6433 +app +app +10\.0\.0\.4 +no\n\n/);
    await cluster().check('app1', `${psql(6432)} -c 'select 1'`);
    await cluster().check(primary, 'pgcm update-setup --yes');
    await Promise.all(clients);
    for (const port of [5432, 6432, 6433, 6434])
      assert.match((await cluster().run('app1', `${psql(port)} -c 'select 1'`)).stderr, /reject/);
  });

  it('update-setup closes each host, and restarts no PgBouncer', async () => {
    for (const host of [...databaseHosts, 'app1'] as const) {
      await untilWell(cluster(), host);
      const pids = await bouncerPids(cluster(), host);
      // Nobody has edited the template, so no value may pass for the site's own.
      assert.doesNotMatch(await cluster().check(host, 'pgcm update-setup'), /^ {2}keep |not closed/m);
      assert.match(await cluster().check(host, 'cat /etc/pgbouncer/pgbouncer.ini'), /^auth_type = hba$/m);
      await checkEndpoints(cluster(), host);
      assert.deepEqual(await bouncerPids(cluster(), host), pids);
    }
    // The last host has ended the login that all of them shared.
    const logins = `select count(*) || ' ' || bool_and(rolname ~ '^pgcm_host_') from pg_roles where rolcanlogin and rolname ~ '^pgcm_'`;
    await eventually(async () => (await sql(cluster(), 'app1', logins)) === '4 true', { limit: 60_000 });
    await switchOverUnderLoad('pg02');
  });

  it('etcd restarts on one host at a time, as the changelog asks', async () => {
    for (const host of databaseHosts) {
      await cluster().check(host, 'systemctl restart pgcm-etcd');
      await untilWell(cluster(), host);
      const nice = 'ps -o nice= "$(systemctl show --value -p MainPID pgcm-etcd)"';
      assert.equal(Number(await cluster().check(host, nice)), -10);
    }
  });

  it('pgcm restart --pending works as the last step of the update, and for a new setting', async (t) => {
    const pgcm = async (words: string): Promise<string> => {
      await untilWell(cluster(), 'pg01');
      return cluster().check('pg01', `pgcm ${words}`, patient);
    };
    await sql(cluster(), 'app1', "insert into marks values ('new')");
    t.diagnostic(await pgcm('restart --pending'));
    await pgcm('config set max_locks_per_transaction=70');
    t.diagnostic(await cluster().check('pg01', 'pgcm restart --pending', patient));
    const show = "cd / && runuser -u postgres -- psql -XAtc 'show max_locks_per_transaction'";
    for (const host of databaseHosts) assert.equal(await cluster().check(host, show), '70\n', host);
  });
}
