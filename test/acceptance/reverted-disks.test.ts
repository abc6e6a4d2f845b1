import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Hosts } from '../../playground/hosts/hosts.js';
import type { ReadmeHost } from '../../playground/hosts/installed.js';
import { primaryOf, sql, untilWell, Writers } from './installed-cluster.js';
import { bootReadmeCluster } from './readme-disks.js';
import { direct, insert, patient, rejoin, roles, untilStatus, untilWritten } from './recovery.js';

describe('a host whose disks go back to a snapshot', () => {
  let hosts: Hosts;
  before(async () => {
    hosts = await bootReadmeCluster('t-reverted');
    await sql(hosts, 'app1', 'create table t (round text, n int, primary key (round, n))');
  });
  after(() => hosts.end());

  /** Both entitled members lose their power, and `victim` returns without its last 20 commits. */
  async function revert(role: 'primary' | 'sync', round: string): Promise<[ReadmeHost, ReadmeHost]> {
    const { primary, sync } = await roles(hosts);
    const [victim, other] = role === 'primary' ? [primary, sync] : [sync, primary];
    await hosts.snapshot(victim);
    assert.deepEqual({ ...(await roles(hosts)), survivor: '' }, { primary, sync, survivor: '' });
    await insert(hosts, primary, round, 20);
    await Promise.all([victim, other].map((name) => hosts.kill(name)));
    await hosts.revert(victim);
    await hosts.start(victim);
    return [victim, other];
  }

  const rowsOf = (round: string): Promise<string> =>
    sql(hosts, 'app1', `select count(*) from t where round = '${round}'`);

  it('loses no acknowledged row as the primary, nor as the synchronous standby', async () => {
    const writers = await Writers.start(hosts, ['app1']);
    for (const role of ['primary', 'sync'] as const) {
      const [victim, other] = await revert(role, role);
      const log = 'journalctl --boot --unit pgcm-supervise';
      await hosts.check(victim, `until ${log} | grep -q 'the primary is lost'; do sleep 0.5; done`, patient);
      await hosts.start(other);
      await untilWell(hosts, 'app1');
      assert.deepEqual([await primaryOf(hosts), await rowsOf(role)], [other, '20']);
    }
    await writers.stopAndCheck('allowed');
  });

  it('starts without a standby that stays away, and the advice of pgcm status brings the rows back', async () => {
    const { survivor } = await roles(hosts);
    const [victim, other] = await revert('primary', 'late');
    await untilWritten(hosts);
    assert.equal(await rowsOf('late'), '0');
    await hosts.start(other);
    const loss = `(?=.*has 20 commits that the cluster lacks)(?=.*pgcm salvage)`;
    await untilStatus(hosts, 'app1', new RegExp(`${loss}.*${other} has 20`));

    const said = await hosts.check(other, 'until pgcm salvage; do sleep 1; done', patient);
    const dump = /^Get the rows: +(.*) TABLE DATABASE$/m.exec(said)?.[1] ?? 'false';
    await direct(hosts, victim, await hosts.check(other, `${dump} t app`));
    assert.equal(await rowsOf('late'), '20');
    assert.equal((await hosts.run(other, 'pgcm rejoin')).status, 3);
    await rejoin(hosts, [other, survivor]);
  });
});
