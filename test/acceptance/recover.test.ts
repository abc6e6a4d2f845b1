import assert from 'node:assert/strict';
import { after, before, describe, it, type TestContext } from 'node:test';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { readmeHosts } from '../../playground/hosts/installed.js';
import { commandsOf } from '../support/manual.js';
import { sql, untilWell, Writers } from './installed-cluster.js';
import { addInstalledHost, bootReadmeCluster } from './readme-disks.js';
import { direct, patient, statusOn, untilCopied, untilWritten } from './recovery.js';

describe('pgcm recover on installed hosts', () => {
  let hosts: Hosts;
  /** The machine that has the name of each member now. */
  const machines = new Map(['pg01', 'pg02', 'pg03'].map((name) => [name, name]));
  const addresses = new Map<string, string>(Object.entries(readmeHosts));
  const on = (member: string): string => machines.get(member) ?? assert.fail(`there is no ${member}`);
  const [dryRun = ''] = commandsOf('docs/recover.md', 'Recover');

  before(async () => {
    hosts = await bootReadmeCluster('t-recover');
    await hosts.check('pg01', 'install -d -o postgres -g postgres /mnt/shared/backups');
    await hosts.check('pg01', 'pgcm backup setup /mnt/shared/backups', patient);
    await hosts.check('pg01', 'pgcm config set work_mem=7MB', patient);
  });
  after(() => hosts.end());

  async function roles(): Promise<Record<'primary' | 'sync' | 'async', string>> {
    const status = await untilWell(hosts, 'app1');
    const find = (role: string): string =>
      new RegExp(`^(pg0[123]) +\\S+ +${role} `, 'm').exec(status)?.[1] ?? assert.fail(status);
    return { primary: find('primary'), sync: find('standby +sync'), async: find('standby +async') };
  }

  async function addHosts(via: string, names: readonly string[]): Promise<void> {
    const printed = await hosts.check(on(via), `pgcm token --hosts ${names.length}`);
    const token = /^echo (\S+)/.exec(printed)?.[1] ?? '';
    const add = async (name: string): Promise<void> => {
      const [machine, address] = [`new${addresses.size}`, `10.0.0.${10 + addresses.size}`];
      addresses.set(machine, address);
      await addInstalledHost(hosts, machine, address);
      const join = `pgcm join ${addresses.get(on(via)) ?? ''} --token ${token} --member-name ${name}`;
      await hosts.check(machine, join, patient);
      machines.set(name, machine);
    };
    await Promise.all(names.map(add));
  }

  const idsOn = async (member: string): Promise<readonly string[]> =>
    (await direct(hosts, on(member), 'select id from written_on_app1')).split('\n');

  /** @returns the lost members */
  async function loseAllBut(survivor: string): Promise<readonly string[]> {
    const lost = [...machines.keys()].filter((name) => name !== survivor).sort();
    for (const name of lost) await untilCopied(hosts, on(survivor), addresses.get(on(name)) ?? '');
    await Promise.all(lost.map((name) => hosts.kill(on(name))));
    return lost;
  }

  async function recover(t: TestContext, survivor: string, lost: readonly string[]): Promise<string> {
    const began = performance.now();
    const written = untilWritten(hosts).then((address) => [address, performance.now() - began] as const);
    written.catch(() => undefined);
    const said = await hosts.check(on(survivor), `pgcm recover --lost ${lost.join()}`, patient);
    const [address, ms] = await written;
    assert.equal(address, addresses.get(on(survivor)));
    t.diagnostic(`writes were back ${(ms / 1_000).toFixed(1)} s after the start of the command\n${said}`);
    return said;
  }

  async function replaceAndSwitchOver(survivor: string, names: readonly string[]): Promise<void> {
    for (const name of [...machines.keys()].filter((one) => one !== survivor)) {
      await hosts.discard(on(name));
      machines.delete(name);
    }
    await addHosts(survivor, names);
    await untilWell(hosts, 'app1');
    await sql(hosts, 'app1', 'drop table if exists written_on_app1');
    const writers = await Writers.start(hosts, ['app1']);
    await hosts.check(on(survivor), 'pgcm failover', patient);
    assert.notEqual(await untilWritten(hosts), addresses.get(on(survivor)));
    await writers.stopAndCheck();
    await sql(hosts, 'app1', 'drop table written_on_app1');
  }

  it('refuses while the cluster works', async () => {
    const { primary, sync } = await roles();
    const [onStandby, onPrimary] = [await hosts.run(on(sync), dryRun), await hosts.run(on(primary), dryRun)];
    assert.deepEqual([onStandby.status, onPrimary.status], [3, 3]);
    assert.match(onStandby.stderr, new RegExp(`${primary} runs as a primary`));
    assert.match(onPrimary.stderr, /needs no recovery/);
  });

  it('on the synchronous standby: says what may be lost, wants the right names, and keeps everything', async (t) => {
    const { sync } = await roles();
    const writers = await Writers.start(hosts, ['app1']);
    const lost = await loseAllBut(sync);
    assert.match(await statusOn(hosts, 'app1'), /sees no primary.* pgcm recover --dry-run/);
    const plan = await hosts.check(on(sync), dryRun);
    assert.match(
      plan,
      /The last commit that pg0\d has is from 20\d\d-.*\n.*it had every acknowledged commit/,
    );
    for (const flags of ['', `--lost ${lost[0] ?? ''}`, `--lost ${[...lost, sync].join()}`])
      assert.equal((await hosts.run(on(sync), `pgcm recover ${flags}`)).status, 3, flags);
    assert.equal(await direct(hosts, on(sync), 'select pg_is_in_recovery()'), 't');
    await recover(t, sync, lost);
    await writers.stopAndCheck('allowed');
    assert.match(await hosts.check(on(sync), 'pgcm config list'), /work_mem.*7MB/);
    assert.match(await hosts.check(on(sync), 'pgcm history'), /in a recovery, without pg0/);
    await hosts.check(on(sync), 'pgcm backup now', patient);
    await replaceAndSwitchOver(sync, lost);
  });

  it('on the primary: can be killed at any step, and run again', async () => {
    const { primary } = await roles();
    const writers = await Writers.start(hosts, ['app1']);
    const lost = await loseAllBut(primary);
    const killedIn = async (step: string, seconds: number): Promise<void> => {
      const script = `pgcm recover --lost ${lost.join()} >/run/said & until grep -q '${step}' /run/said; do kill -0 $! || exit 1; sleep 0.02; done; sleep ${seconds}; kill -9 $!`;
      await hosts.check(on(primary), `rm -f /run/said; ${script}`, patient);
    };
    await killedIn('find the end', 0.7);
    for (const seconds of [0, 1, 2]) await killedIn('start a new etcd', seconds);
    const said = await statusOn(hosts, on(primary));
    assert.match(said, /pgcm recover has not finished on this host/);
    assert.doesNotMatch(said, /pgcm create/);
    await killedIn('promote', 0.2);
    assert.match(await hosts.check(on(primary), 'pgcm recover', patient), /An earlier run has confirmed/);
    await writers.stopAndCheck('allowed');
    await replaceAndSwitchOver(primary, lost);
  });

  it('on a standby that was cut off: replays the later WAL of the archive', async (t) => {
    const { primary, async } = await roles();
    const writers = await Writers.start(hosts, ['app1']);
    for (const name of machines.keys()) await untilCopied(hosts, on(async), addresses.get(on(name)) ?? '');
    await hosts.cut(on(async));
    await writers.untilAllWrite();
    const archived = await idsOn(primary);
    const file = await direct(hosts, on(primary), 'select pg_walfile_name(pg_switch_wal())');
    await hosts.check(
      on(primary),
      `until find /mnt/shared/backups -name '${file}-*' ! -name '*.tmp' | grep -q .; do sleep 0.2; done`,
    );
    const lost = await loseAllBut(async);
    await hosts.heal(on(async));
    assert.ok((await idsOn(async)).length < archived.length);
    assert.match(await recover(t, async, lost), /only pg0\d, pg0\d had every[^]*The archive has later WAL/);
    const kept = new Set(await idsOn(async));
    assert.deepEqual(
      archived.filter((id) => !kept.has(id)),
      [],
    );
    await writers.abandon();
    await replaceAndSwitchOver(async, lost);
  });

  it('on a fourth member of priority 0 that never ran etcd, with sync-mode=strict', async (t) => {
    const { primary } = await roles();
    await addHosts(primary, ['pg04']);
    await hosts.check(on(primary), 'pgcm member set pg04 priority=0', patient);
    await hosts.check(on(primary), 'pgcm config set sync-mode=strict', patient);
    await untilCopied(hosts, on('pg04'), 'strict');
    assert.notEqual((await hosts.run(on('pg04'), 'systemctl is-active pgcm-etcd')).status, 0);
    const writers = await Writers.start(hosts, ['app1']);
    const lost = await loseAllBut('pg04');
    const had = await idsOn('pg04');
    const said = await hosts.check(on('pg04'), `pgcm recover --lost ${lost.join()}`, patient);
    t.diagnostic(said);
    await hosts.check(on('pg04'), /sync-mode is strict.*run: (.*)/.exec(said)?.[1] ?? 'false', patient);
    assert.equal(await untilWritten(hosts), addresses.get(on('pg04')));
    await writers.untilAllWrite();
    const kept = new Set(await idsOn('pg04'));
    assert.deepEqual(
      had.filter((id) => !kept.has(id)),
      [],
    );
    await writers.abandon();
    await replaceAndSwitchOver('pg04', lost.slice(0, 2));
  });
});
