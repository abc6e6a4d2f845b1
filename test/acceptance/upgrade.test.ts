import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { addEmptyHost, type ReadmeHost } from '../../playground/hosts/installed.js';
import { lastRelease } from '../../playground/last-release.js';
import { databaseHosts, primaryOf, sql, untilWell } from './installed-cluster.js';
import { bouncerPids, checkEndpoints } from './installed-endpoints.js';
import { ETCDCTL, etcdVersion, PACKAGED } from './installed-etcd.js';
import { checksum, rollingUpgrade, type Release, type Upgraded } from './rolling-upgrade.js';
import { keys } from '../../src/adapters/etcd/stores/keys.js';
import { LOG_LINE_PREFIX } from '../../src/adapters/postgres/output/log-pieces.js';
import { events } from '../../src/domain/events.js';
import { eventually } from '../support/eventually.js';
import { upgradeSteps } from '../support/upgrade-steps.js';

export const needsMachineAlone = 'clients write on all four hosts, while the packages are installed';

const release: Release = { commit: lastRelease, keepsDebiansPgbouncer: false };

const steps = upgradeSteps();
const everyHost = [...databaseHosts, 'app1'] as const;
const patient = { timeoutMs: 600_000 };
const builds = "select string_agg(build, ' ' order by build desc) from marks";

/** What the release has left for a restore. */
let saved: { kit: string; time: string; rows: string; backups: string };
const listBackups = 'ls -d /mnt/shared/backups/backup/*/20*';

const password = 'of-the-migrator';
const asMigrator = 'host=localhost port=6432 dbname=app user=migrator';

const asSuperuser = (hosts: Hosts, host: ReadmeHost, input: string): Promise<string> =>
  hosts.check(host, 'cd / && runuser -u postgres -- psql -XAtq -v ON_ERROR_STOP=1', { input });

describe('a rolling upgrade from the last release, as the changelog describes it', () =>
  rollingUpgrade(release, {
    before: backupTests,
    mixed: operationTests,
    underLoad: (upgraded) => [preparationTests, updateTests].forEach((declare) => declare(upgraded)),
    last: (upgraded) => [settingTests, restoreTests].forEach((declare) => declare(upgraded)),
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
    for (const host of everyHost) await cluster().kill(host);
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

function preparationTests({ cluster }: Upgraded): void {
  it("the dry run names an unlogged table, and passes after the changelog's remedy", async () => {
    await sql(cluster(), 'app1', 'create unlogged table sessions as select 1 as id');
    await untilWell(cluster(), 'pg01');
    const refused = await cluster().run('pg01', steps.trySwitchover);
    assert.equal(refused.status, 3, refused.stdout + refused.stderr);
    assert.match(refused.stdout, /app\.public\.sessions/);
    await asSuperuser(cluster(), await primaryOf(cluster()), steps.acceptLoss);
    // Unlike a switchover, a dry run does not wait for a transient problem to clear.
    const passes = async (): Promise<boolean> =>
      (await cluster().run('pg01', steps.trySwitchover)).status === 0;
    await eventually(passes, { limit: 30_000, every: 500, what: 'the dry run passes' });
    await sql(cluster(), 'app1', 'drop table sessions');
  });

  it('a privileged role is named for a host that is still open', async () => {
    const primary = await primaryOf(cluster());
    await asSuperuser(cluster(), primary, `create role migrator login createrole password '${password}'`);
    await cluster().check(primary, steps.serveRole);
  });
}

function updateTests({ cluster, switchOverUnderLoad }: Upgraded): void {
  it('update-setup begins on the primary, and asks before it refuses a connected client', async () => {
    await untilWell(cluster(), 'app1');
    assert.match(await cluster().check('app1', steps.close), /app1 is not closed yet/);
    const primary = await primaryOf(cluster());
    const refusal = await cluster().run(primary, `pgcm config set hba='host all all 192.0.2.0/24 reject'`);
    assert.equal(refusal.status, 3, refusal.stdout + refusal.stderr);
    assert.match(refusal.stderr, /pgcm update-setup/);
    const psql = (port: number): string =>
      `psql -XAt 'host=${primary} port=${port} user=app dbname=app passfile=/etc/pgcm/app.pgpass sslmode=disable'`;
    const sleeping = "select count(*) from pg_stat_activity where query = 'select pg_sleep(30)'";
    const clients = [5432, 6433].map((port) =>
      cluster().check('app1', `${psql(port)} -c 'select pg_sleep(30)'`),
    );
    await eventually(async () => (await sql(cluster(), 'app1', sleeping)) === '2', {
      limit: 15_000,
      every: 200,
    });
    const listed = /5432 +app +app +10\.0\.0\.4 +no\n +6433 +app +app +10\.0\.0\.4 +no\n\n/;
    assert.match(await cluster().check(primary, steps.tryClosing), listed);
    const { status, stdout } = await cluster().run(primary, steps.close);
    assert.notEqual(status, 0);
    assert.match(stdout, listed);
    await cluster().check('app1', `${psql(6432)} -c 'select 1'`);
    await cluster().check(primary, `${steps.close} --yes`);
    await Promise.all(clients);
    for (const port of [5432, 6432, 6433, 6434])
      assert.match((await cluster().run('app1', `${psql(port)} -c 'select 1'`)).stderr, /reject/);
  });

  it('update-setup closes each host, and restarts no PgBouncer', async () => {
    for (const host of everyHost) {
      await untilWell(cluster(), host);
      const pids = await bouncerPids(cluster(), host);
      // Nobody has edited the template, so no value may pass for the site's own.
      for (const command of [steps.tryClosing, steps.close])
        assert.doesNotMatch(await cluster().check(host, command), /^ {2}keep |not closed/m);
      assert.match(await cluster().check(host, 'cat /etc/pgbouncer/pgbouncer.ini'), /^auth_type = hba$/m);
      await checkEndpoints(cluster(), host);
      assert.deepEqual(await bouncerPids(cluster(), host), pids);
    }
    // The last host has ended the login that all of them shared.
    const logins = `select count(*) || ' ' || bool_and(rolname ~ '^pgcm_host_') from pg_roles where rolcanlogin and rolname ~ '^pgcm_'`;
    await eventually(async () => (await sql(cluster(), 'app1', logins)) === '4 true', { limit: 60_000 });
    await switchOverUnderLoad('pg02');
  });

  it('a privileged role can log in only through the host that names it', async () => {
    const logIn = (host: ReadmeHost) =>
      cluster().run(host, `PGPASSWORD=${password} psql -XAtw -c 'select 1' '${asMigrator}'`);
    await eventually(async () => (await logIn('app1')).stdout === '1\n', { limit: 30_000, every: 500 });
    assert.match((await logIn('pg02')).stderr, /FATAL/);
  });

  it("the last step starts the package's etcd, and restarts no PgBouncer", async (t) => {
    const pids = () => Promise.all(everyHost.map((host) => bouncerPids(cluster(), host)));
    const before = await pids();
    const packaged = await etcdVersion(cluster(), 'pg01', PACKAGED);
    assert.notEqual(await etcdVersion(cluster(), 'pg01'), packaged);
    await untilWell(cluster(), 'pg01');
    t.diagnostic(await cluster().check('pg01', steps.restart, patient));
    for (const host of databaseHosts) {
      assert.equal(await etcdVersion(cluster(), host), packaged, host);
      const nice = 'ps -o nice= "$(systemctl show --value -p MainPID pgcm-etcd)"';
      assert.equal(Number(await cluster().check(host, nice)), -10);
    }
    assert.deepEqual(await pids(), before);
    await switchOverUnderLoad('pg03');
  });

  it('a new setting takes effect with a rolling restart', async (t) => {
    await sql(cluster(), 'app1', "insert into marks values ('new')");
    await untilWell(cluster(), 'pg01');
    await cluster().check('pg01', 'pgcm config set max_locks_per_transaction=70', patient);
    t.diagnostic(await cluster().check('pg01', 'pgcm restart --pending', patient));
    for (const host of databaseHosts)
      assert.equal(await asSuperuser(cluster(), host, 'show max_locks_per_transaction'), '70\n', host);
  });
}

function settingTests({ cluster }: Upgraded): void {
  it("the changelog's commands keep the old silence-timeout, and name the clients in the log", async () => {
    await cluster().check('pg01', steps.nameClients, patient);
    const prefix = await asSuperuser(cluster(), 'pg01', 'show log_line_prefix');
    assert.equal(prefix, `${LOG_LINE_PREFIX}\n`);
    await cluster().check('pg01', steps.keepSilence, patient);
    const topology = `${ETCDCTL} get --print-value-only ${keys.topology}`;
    const isInForce = async (): Promise<boolean> =>
      /"silence_timeout_ms":500\b/.test(await cluster().check('pg01', topology));
    await eventually(isInForce, { limit: 30_000, every: 500 });
    await untilWell(cluster(), 'pg01');
  });
}
