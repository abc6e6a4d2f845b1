/** The faults of the runbooks in docs/troubleshooting.md. The commands that cure them come from that page. */
import assert from 'node:assert/strict';
import type { Hosts } from '../../../playground/hosts/hosts.js';
import { readmeHosts, type ReadmeHost } from '../../../playground/hosts/installed.js';
import { eventually } from '../../support/eventually.js';
import { Runbook, type Shell } from '../../support/runbook.js';
import { primaryOf, sql, switchOver, untilWell } from '../installed-cluster.js';
import { whileWriting } from '../journey.js';
import { AS_APP, direct, patient, roles, untilStatus } from '../recovery.js';

const DATA = '$(echo /var/lib/postgresql/*/pgcm)';
const KILL_POSTGRES = `cd / && runuser -u postgres -- /usr/lib/postgresql/*/bin/pg_ctl stop -m immediate -D ${DATA}`;
const STOP_MEMBER = `systemctl stop pgcm-supervise && ${KILL_POSTGRES}`;
const START_MEMBER = 'systemctl start pgcm-supervise';

function shellOn(hosts: Hosts, host: ReadmeHost): Shell {
  return async (command) =>
    command === 'pgcm status' ? (await hosts.run(host, command)).stdout : hosts.check(host, command, patient);
}

/** @returns what the commands have printed */
function runOn(hosts: Hosts, host: ReadmeHost, commands: readonly string[]): Promise<string> {
  assert.notEqual(commands.length, 0);
  return hosts.check(host, ['set -e', ...commands].join('\n'), patient);
}

export async function standbyDown(hosts: Hosts): Promise<void> {
  const book = new Runbook('A standby is down');
  const { primary, survivor: standby } = await roles(hosts);
  const shell = shellOn(hosts, primary);
  await whileWriting(hosts, async () => {
    await hosts.check(standby, STOP_MEMBER);
    await book.untilExample(shell);
    await runOn(hosts, standby, await book.commandsAt(shell, 'is offline'));
    await book.check(shell);

    await hosts.check(standby, `echo 'work_men = 8MB' >>${DATA}/postgresql.conf && ${KILL_POSTGRES}`);
    await book.commandsAt(shell, 'postgres-error');
    assert.match(await shell('pgcm status'), /work_men/);
    await hosts.check(standby, `sed -i /work_men/d ${DATA}/postgresql.conf`);
    await book.check(shell);

    await hosts.check(standby, `${STOP_MEMBER} && find ${DATA} -mindepth 1 -delete && ${START_MEMBER}`);
    const sign = 'its data directory is empty now';
    await runOn(hosts, primary, await book.commandsAt(shell, sign, { MEMBER: standby }));
    await book.check(shell);
  });
}

export async function commitsWait(hosts: Hosts): Promise<void> {
  const book = new Runbook('When commits wait');
  const { primary, sync, survivor } = await roles(hosts);
  const shell = shellOn(hosts, primary);
  await shell('pgcm config set sync-mode=strict');
  for (const standby of [survivor, sync]) await hosts.check(standby, STOP_MEMBER);
  let isCommitted = false;
  const commit = hosts.run('app1', `${AS_APP} -c 'create table waited ()'`, patient);
  void commit.then(() => (isCommitted = true));
  await book.untilExample(shell);
  const [commitAlone = '', undo = ''] = await book.commandsAt(shell, 'member-down');
  assert.equal(isCommitted, false);
  await shell(commitAlone);
  assert.equal((await commit).status, 0);
  await book.check(shell);
  for (const standby of [survivor, sync]) await hosts.check(standby, START_MEMBER);
  await untilWell(hosts, primary);
  await shell(undo);
  await sql(hosts, 'app1', 'drop table waited');
  await shell('pgcm config set sync-mode=async');
}

export async function commitsWaitForPgcm(hosts: Hosts): Promise<void> {
  const book = new Runbook('When commits wait');
  const { primary, sync, survivor } = await roles(hosts);
  const shell = shellOn(hosts, survivor);
  await whileWriting(hosts, async (writers) => {
    await hosts.check(primary, 'systemctl stop pgcm-supervise');
    await hosts.check(sync, STOP_MEMBER);
    const waiting = "select count(*) from pg_stat_activity where wait_event = 'SyncRep'";
    await eventually(async () => Number(await direct(hosts, primary, waiting)) >= 2);
    await runOn(hosts, primary, await book.commandsAt(shell, 'on that host is down'));
    await book.check(shell);
    await writers.untilAllWrite();
    await hosts.check(sync, START_MEMBER);
  });
}

export async function lock(hosts: Hosts): Promise<void> {
  const book = new Runbook('Clients wait for a pool');
  const primary = await primaryOf(hosts);
  const shell = shellOn(hosts, primary);
  await hosts.check(primary, 'pgcm config set database.app.pool-mode=transaction --force', patient);
  await sql(hosts, 'app1', 'create table orders ()');
  const holder = hosts.run('app1', `${AS_APP} -c 'lock orders; select pg_sleep(300)'`, patient);
  const locks = "select count(*) from pg_locks where relation = 'orders'::regclass";
  await eventually(async () => (await direct(hosts, primary, locks)) === '1');
  const readers = hosts.run('app1', "echo 'table orders' | " + pgbench(30), patient);
  await book.untilExample(shell);
  const PID = /pg_terminate_backend\((\d+)\)/;
  await runOn(hosts, primary, await book.commandsAt(shell, 'pg_terminate_backend', { PID }));
  await book.check(shell);
  assert.match((await holder).stderr, /terminating connection/);
  assert.match((await readers).stdout, /actually processed: 30\/30/);
  await sql(hosts, 'app1', 'drop table orders');
  await hosts.check(primary, 'pgcm config unset database.app.pool-mode', patient);
}

const pgbench = (clients: number): string =>
  `PGPASSFILE=/etc/pgcm/app.pgpass pgbench -n -f - -t 1 -c ${clients} -h localhost -p 6432 -U app app`;

export async function noConnection(hosts: Hosts): Promise<void> {
  const book = new Runbook('No connection is free');
  const { primary, survivor: other } = await roles(hosts);
  const shell = shellOn(hosts, primary);
  const password = (await hosts.check('app1', 'cut -d: -f5 /etc/pgcm/app.pgpass | head -1')).trim();
  const target = `host=${readmeHosts[primary]} dbname=app user=app password=${password}`;
  await direct(hosts, primary, 'create extension if not exists dblink');
  // Until it is cancelled, this takes each connection that becomes free. One backend can open only about 330.
  const input = `set application_name = leak; do $$ begin for i in 1..1000000 loop
    begin perform dblink_connect('c' || i, '${target}'); exception when others then perform pg_sleep(0.1); end;
    end loop; end $$;\nselect pg_sleep(300);`;
  const leak = (): Promise<unknown> =>
    hosts.run(other, 'cd / && runuser -u postgres -- psql -X app', { ...patient, input });
  const signalLeaks = (how: string): Promise<string> =>
    direct(
      hosts,
      other,
      `select pg_${how}_backend(pid) from pg_stat_activity where application_name = 'leak'`,
    );
  const leaks = [leak(), leak()];
  await book.untilExample(shell);
  await signalLeaks('cancel');
  const values = { ADDRESS: readmeHosts[other], ROLE: 'app' };
  const [list = '', close = ''] = await book.commandsAt(shell, 'Otherwise', values);
  assert.match(
    await shell(list),
    new RegExp(`^\\d{3} +${primary} +direct +app +app +\\S+ +${values.ADDRESS} +idle`, 'm'),
  );
  await shell(close);
  await book.check(shell);
  await signalLeaks('terminate');
  await Promise.all(leaks);
}

export async function etcdDown(hosts: Hosts): Promise<void> {
  const book = new Runbook('etcd is down');
  const { primary, sync, survivor } = await roles(hosts);
  const shell = shellOn(hosts, primary);
  await whileWriting(hosts, async (writers) => {
    for (const host of [sync, survivor]) await hosts.check(host, 'systemctl stop pgcm-etcd');
    await book.untilExample(shell);
    await writers.untilAllWrite();
    const commands = await book.commandsAt(shell, 'Otherwise');
    for (const host of [sync, survivor]) await runOn(hosts, host, commands);
    await book.check(shell);
  });
}

/** Runs `work` while clients write. They may see errors, but lose no row. */
const withOutage = (hosts: Hosts, work: () => Promise<void>): Promise<void> =>
  whileWriting(hosts, work, { errors: 'allowed' });

export async function afterFailover(hosts: Hosts): Promise<void> {
  const book = new Runbook('After a failover');
  const { primary: old, sync } = await roles(hosts);
  const shell = shellOn(hosts, sync);
  await withOutage(hosts, async () => {
    await hosts.kill(old);
    await book.untilExample(shell);
    await book.commandsAt(shell, 'is offline');
    await hosts.start(old);
    await book.check(shell);
    const said = await runOn(hosts, old, await book.commandsAt(shell, 'Otherwise'));
    assert.match(said, new RegExp(`${sync} has replaced ${old}`));
  });
}

export async function twoHostsDown(hosts: Hosts): Promise<void> {
  const book = new Runbook('The primary is lost');
  const { primary, sync, survivor } = await roles(hosts);
  const shell = shellOn(hosts, survivor);
  await withOutage(hosts, async () => {
    await Promise.all([hosts.kill(primary), hosts.kill(sync)]);
    const commands = await book.commandsAt(shell, 'no-quorum');
    await Promise.all([hosts.start(primary), hosts.start(sync)]);
    for (const host of [primary, sync]) await runOn(hosts, host, commands);
    await book.check(shell);
  });
}

export async function forgottenMaintenance(hosts: Hosts): Promise<void> {
  const book = new Runbook('The primary is lost');
  const { primary, sync } = await roles(hosts);
  const shell = shellOn(hosts, sync);
  await withOutage(hosts, async () => {
    await shell('pgcm maintenance on');
    await hosts.check(primary, KILL_POSTGRES);
    await book.untilExample(shell);
    await runOn(hosts, sync, await book.commandsAt(shell, 'maintenance'));
    await book.check(shell);
  });
}

export async function archiveFails(hosts: Hosts): Promise<void> {
  const book = new Runbook('Backups fail');
  const primary = await primaryOf(hosts);
  const shell = shellOn(hosts, primary);
  const repository = '/mnt/shared/backups';
  await shell(`install -d -o postgres -g postgres ${repository}`);
  await shell(`pgcm backup setup ${repository} && pgcm backup wait`);
  await shell(`chmod 0 ${repository}`);
  await direct(hosts, primary, 'select pg_current_xact_id(), pg_switch_wal(); '.repeat(3));
  await book.untilExample(shell);
  const [list = '', errors = '', backUp = ''] = await book.commandsAt(shell, 'archive-failing');
  // `backup list` fails while the backups have a problem.
  assert.match(await shell(`${list}; ${errors}`), /Permission denied/);
  await shell(`chmod 750 ${repository}`);
  await shell(backUp);
  await book.check(shell);
}

/** It leaves the data of one member in memory. */
export async function fullDisk(hosts: Hosts): Promise<void> {
  const book = new Runbook('A disk is nearly full');
  const { survivor: host } = await roles(hosts);
  const shell = shellOn(hosts, host);
  const disk = '/var/lib/postgresql';
  // Without a limit of the site's own, pgcm would cap the slot.
  await shell(
    'pgcm config set max_slot_wal_keep_size=10GB max_wal_size=64MB min_wal_size=32MB wal_keep_size=0',
  );
  await runOn(hosts, host, [
    STOP_MEMBER,
    `cp -a ${disk} /root/before; mount -t tmpfs -o size=3G disk ${disk}; cp -a /root/before/. ${disk}; rm -r /root/before`,
    `cp -a /var/log/postgresql ${disk}/log; mount --bind ${disk}/log /var/log/postgresql`,
    START_MEMBER,
  ]);
  await switchOver(hosts, host, host);
  await untilWell(hosts, host);
  const leaveFree = (megabytes: number): Promise<string> =>
    shell(`mount -o remount,size=$(( $(df -m --output=used ${disk} | tail -1) + ${megabytes} ))M ${disk}`);
  const fill = async (work: () => Promise<unknown>): Promise<void> => {
    await leaveFree(1_000);
    await work();
    await direct(hosts, host, 'checkpoint');
    await leaveFree(40);
    await untilStatus(hosts, host, /disk-full/);
  };
  const FOLDER = /the disk of (\S+)/;

  const useWal = "select pg_logical_emit_message(true, '', ''); select pg_switch_wal(); ".repeat(20);
  await fill(() =>
    direct(hosts, host, `select pg_create_physical_replication_slot('feed', true); ${useWal}`),
  );
  await book.untilExample(shell);
  const SLOT = /unused replication slot (\w+)/;
  await runOn(hosts, host, await book.commandsAt(shell, 'unused replication slot', { SLOT }));
  await book.check(shell);

  await fill(() => shell('fallocate -l 200M /var/log/postgresql/postgresql.log.1'));
  const [measure = '', ...deleteLogs] = await book.commandsAt(shell, 'Otherwise', { FOLDER });
  assert.match(await shell(measure), /^2\d\dM\s+\S+\/log$/m);
  await runOn(hosts, host, deleteLogs);
  await book.check(shell);

  await fill(() =>
    sql(hosts, 'app1', "create table big as select repeat('x', 1000) from generate_series(1, 100000)"),
  );
  await book.commandsAt(shell, 'Otherwise');
  assert.match(await shell(measure), /^1\d\dM\s+\S+\/base$/m);
  await leaveFree(1_000);
  await book.check(shell);
}
