import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { readmeHosts, type ReadmeHost } from '../../playground/hosts/installed.js';
import { parsePosition } from '../../src/domain/replication/wal-position.js';
import { eventually } from '../support/eventually.js';
import { blocksIn, sectionOf } from '../support/manual.js';
import { databaseHosts, primaryOf, sql, untilWell, Writers } from './installed-cluster.js';
import { bootReadmeCluster } from './readme-disks.js';
import { AS_APP, direct, patient, rejoin, roles, untilStatus, untilWritten } from './recovery.js';

const blocksOf = (heading: string): readonly string[] =>
  blocksIn(sectionOf('docs/emergency-exit.md', heading));
const [stopPgcm = '', restart = '', compare = '', stopOthers = '', promote = '', point = ''] =
  blocksOf('The way out');
const [startEtcd = '', adopt = '', startPgcm = '', failover = ''] = blocksOf('The way back');

describe('docs/emergency-exit.md on installed hosts', () => {
  let hosts: Hosts;
  let version: string;
  let writers: Writers;

  before(async () => {
    hosts = await bootReadmeCluster('t-exit');
    version = (await hosts.check('pg01', 'ls /usr/lib/postgresql')).trim();
    await hosts.check('pg01', 'install -d -o postgres -g postgres /mnt/shared/backups');
    await hosts.check('pg01', 'pgcm backup setup /mnt/shared/backups', patient);
  });
  after(() => hosts.end());

  const asRoot = (host: ReadmeHost, script: string): Promise<string> =>
    hosts.check(host, 'bash -e', { ...patient, input: script });

  const onEach = (names: readonly ReadmeHost[], script: string): Promise<readonly string[]> =>
    Promise.all(names.map((name) => asRoot(name, script)));

  /** The scope stands for a login session: PostgreSQL outlives the command. */
  function asPostgres(host: ReadmeHost, script: string): Promise<string> {
    const [exports = ''] = restart.split('\n');
    const input = `set -e\n${exports}\n${script}\n`.replaceAll('VERSION', version);
    return hosts.check(host, 'systemd-run --quiet --scope su - postgres', { ...patient, input });
  }

  /** systemd's watchdog restarts a frozen daemon, so every new pgcm process hangs too, until the next boot. */
  async function breakPgcm(): Promise<void> {
    const script = `
      printf '#!/bin/sh\\nexec sleep infinity\\n' >/opt/hang && chmod +x /opt/hang
      mount --bind /opt/hang /usr/bin/pgcm
      for unit in pgcm-supervise pgcm-proxy; do
        if systemctl is-active --quiet $unit; then systemctl kill --kill-who=main --signal=STOP $unit; fi
      done`;
    await onEach([...databaseHosts, 'app1'], script);
    await onEach(databaseHosts, 'systemctl stop pgcm-etcd');
  }

  const repairPgcm = (names: readonly ReadmeHost[]): Promise<unknown> =>
    onEach(names, '! cmp --silent /opt/hang /usr/bin/pgcm || umount --lazy /usr/bin/pgcm');

  async function choose(members: readonly ReadmeHost[]): Promise<ReadmeHost> {
    const look = (): Promise<readonly string[]> =>
      Promise.all(members.map((name) => asPostgres(name, compare)));
    let said = await look();
    const standsStill = async (): Promise<boolean> => said.join() === (said = await look()).join();
    await eventually(standsStill, { limit: 60_000, every: 1_000, what: 'xlogpos stands still' });
    const [best] = members
      .map((name, i) => {
        const [, timeline, position = ''] =
          /\| +(\d+) \| (\S+\/\S+)/.exec(said[i] ?? '') ?? assert.fail(said[i]);
        return { name, timeline: Number(timeline), position: parsePosition(position) ?? 0n };
      })
      .sort((a, b) => b.timeline - a.timeline || Number(b.position - a.position));
    for (const text of said) assert.match(text, /"counter":\d+,.*"entitled":\["pg0/);
    return best?.name ?? assert.fail();
  }

  /** @returns the new primary */
  async function wayOut(members: readonly ReadmeHost[]): Promise<ReadmeHost> {
    await onEach([...members, 'app1'], stopPgcm);
    await Promise.all(members.map((name) => asPostgres(name, restart)));
    const chosen = await choose(members);
    for (const name of members) if (name !== chosen) await asPostgres(name, stopOthers);
    await asPostgres(chosen, promote);
    await onEach([...members, 'app1'], point.replace('ADDRESS', readmeHosts[chosen]));
    assert.equal(await untilWritten(hosts), readmeHosts[chosen]);
    for (const port of ['6433', '6434']) {
      const reached = await hosts.check(
        'app1',
        `${AS_APP.replace('6432', port)} -c 'select host(inet_server_addr())'`,
      );
      assert.equal(reached.trim(), readmeHosts[chosen]);
    }
    await writers.untilAllWrite();
    return chosen;
  }

  const startAppHost = (): Promise<string> =>
    asRoot('app1', startPgcm.replace('start pgcm-supervise', 'start'));

  async function wayBack(primary: ReadmeHost, members: readonly ReadmeHost[]): Promise<void> {
    await repairPgcm([...members, 'app1']);
    await onEach(members, startEtcd);
    await asRoot(primary, adopt.replace('NODE', primary));
    await asRoot(primary, startPgcm);
    await onEach(
      members.filter((name) => name !== primary),
      startPgcm,
    );
    await startAppHost();
  }

  async function checkRows(): Promise<void> {
    await writers.stopAndCheck('allowed');
    await sql(hosts, 'app1', 'drop table written_on_app1');
  }

  async function finish(primary: ReadmeHost): Promise<void> {
    await untilWell(hosts, 'app1');
    assert.equal(await primaryOf(hosts), primary);
    await asRoot(primary, failover);
    await untilWell(hosts, 'app1');
    assert.notEqual(await primaryOf(hosts), primary);
    await hosts.check(primary, 'pgcm backup now', patient);
    await checkRows();
  }

  /** Commits a row that no standby receives, and cuts the power. */
  async function losePrimary(primary: ReadmeHost): Promise<void> {
    await hosts.cut(primary);
    await direct(hosts, primary, 'set synchronous_commit = local; create table only_here as select 1');
    await hosts.kill(primary);
    await hosts.heal(primary);
  }

  it('with all hosts: ends a pause, and outlasts a reboot of the primary and of a standby', async () => {
    writers = await Writers.start(hosts, ['app1']);
    await breakPgcm();
    await writers.untilAllWrite();
    // This signal is PgBouncer's PAUSE.
    await hosts.check('app1', 'systemctl kill --kill-who=main --signal=USR1 pgbouncer');
    const primary = await wayOut(databaseHosts);
    const other = databaseHosts.find((name) => name !== primary) ?? assert.fail();
    await Promise.all([hosts.reboot(primary), hosts.reboot(other)]);
    await asPostgres(primary, restart);
    // After a failed login, PgBouncer refuses clients for server_login_retry.
    assert.equal(await untilWritten(hosts), readmeHosts[primary]);
    await writers.untilAllWrite();
    assert.equal((await hosts.run(other, 'pg_isready')).status, 2);
    await wayBack(primary, databaseHosts);
    await finish(primary);
  });

  it('without the primary: finds WAL that is not replayed, and keeps the commits of the host that returns', async () => {
    const { primary: lost, sync, survivor: behind } = await roles(hosts);
    writers = await Writers.start(hosts, ['app1']);
    await breakPgcm();
    await direct(hosts, sync, 'select pg_wal_replay_pause()');
    await writers.untilAllWrite();
    await hosts.cut(behind);
    await writers.untilAllWrite();
    await losePrimary(lost);
    await hosts.heal(behind);
    assert.equal(await wayOut([behind, sync]), sync);

    await hosts.start(lost);
    await hosts.check(lost, 'until pg_isready; do sleep 0.2; done', patient);
    assert.equal(await direct(hosts, lost, 'select pg_is_in_recovery()'), 't');
    await asRoot(lost, stopPgcm);
    await asPostgres(lost, stopOthers);
    await wayBack(sync, databaseHosts);
    await untilStatus(hosts, 'app1', new RegExp(`pgcm keeps the data of ${lost}`));
    await rejoin(hosts, [lost]);
    await finish(sync);
  });

  it('without the primary, whose host returns only after the way back', async () => {
    const { primary: lost, sync, survivor } = await roles(hosts);
    writers = await Writers.start(hosts, ['app1']);
    await breakPgcm();
    await losePrimary(lost);
    const primary = await wayOut([survivor, sync]);
    await wayBack(primary, [survivor, sync]);
    await hosts.start(lost);
    await untilStatus(hosts, 'app1', new RegExp(`pgcm keeps the data of ${lost}`));
    await rejoin(hosts, [lost]);
    await finish(primary);
  });

  it('on a member that has missed a promotion: takes another timeline, and keeps the commits of both others', async () => {
    const { primary, sync, survivor: stale } = await roles(hosts);
    const timelineOn = async (name: ReadmeHost): Promise<number> =>
      Number.parseInt(await direct(hosts, name, 'select left(pg_walfile_name(pg_current_wal_lsn()), 8)'), 16);
    await asRoot(stale, 'systemctl stop pgcm-supervise');
    await asPostgres(stale, stopOthers);
    await hosts.check(primary, `pgcm failover --to ${sync}`, patient);
    await sql(hosts, 'app1', 'create table missed as select 1');
    const missed = await timelineOn(sync);
    await Promise.all([hosts.kill(primary), hosts.kill(sync)]);
    await onEach([stale, 'app1'], stopPgcm);
    await asPostgres(stale, restart);
    await asPostgres(stale, promote);
    assert.ok((await timelineOn(stale)) > missed);
    await direct(hosts, stale, 'create table instead as select 1');

    for (const lost of [primary, sync]) {
      await hosts.start(lost);
      await hosts.check(lost, 'until pg_isready; do sleep 0.2; done', patient);
      await asRoot(lost, stopPgcm);
      await asPostgres(lost, stopOthers);
    }
    await wayBack(stale, databaseHosts);
    for (const lost of [primary, sync])
      await untilStatus(hosts, 'app1', new RegExp(`${lost} has 1 commit that the cluster lacks`));
    await rejoin(hosts, [primary, sync]);
    assert.equal(await direct(hosts, primary, 'table instead'), '1');
    writers = await Writers.start(hosts, ['app1']);
    await finish(stale);
  });

  it('with one member left: returns through pgcm recover', async () => {
    const { primary, sync, survivor } = await roles(hosts);
    writers = await Writers.start(hosts, ['app1']);
    await breakPgcm();
    await Promise.all([hosts.kill(primary), hosts.kill(survivor)]);
    await wayOut([sync]);
    await repairPgcm([sync, 'app1']);
    await onEach([sync, 'app1'], startPgcm.split('\n')[0] ?? '');
    await hosts.check(sync, `pgcm recover --lost ${primary},${survivor}`, patient);
    await startAppHost();
    await untilStatus(hosts, 'app1', new RegExp(`${sync} \\S+ primary`));
    await checkRows();
  });
});
