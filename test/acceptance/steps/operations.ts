/** Operations on the whole cluster. */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import type { Hosts } from '../../../playground/hosts/hosts.js';
import type { ReadmeHost } from '../../../playground/hosts/installed.js';
import { eventually } from '../../support/eventually.js';
import { withCrowd } from '../awkward-crowd.js';
import { databaseHosts, primaryOf, sql, targetOf, untilWell } from '../installed-cluster.js';
import { setPooling } from '../installed-endpoints.js';
import { whileWriting } from '../journey.js';
import { undisturbed } from './undisturbed.js';

const pgcm = (hosts: Hosts, words: string, on: ReadmeHost = 'pg02'): Promise<string> =>
  hosts.check(on, `pgcm ${words}`, { timeoutMs: 300_000 });

export async function askFromApplicationHost(hosts: Hosts): Promise<void> {
  assert.match(await pgcm(hosts, 'config list', 'app1'), /^# Revision 2\b[^]*^silence-timeout = "500ms"$/m);
  await pgcm(hosts, 'history', 'app1');
  const { status, stdout } = await hosts.run('app1', 'pgcm config set work_mem=8MB');
  assert.equal(status, 3);
  assert.match(stdout, /application host/);
}

export async function checkRules(hosts: Hosts): Promise<void> {
  await whileWriting(hosts, async () => {
    await pgcm(hosts, `config set hba='host all visitor all reject'`);
    const { status, stdout } = await hosts.run(
      'pg01',
      `pgcm config set hba='host all all 10.0.0.4/32 reject'`,
    );
    assert.equal(status, 3);
    assert.match(stdout, /logs in as pgcm_proxy from 10\.0\.0\.4/);
    // pgcm's own logins use TLS.
    await pgcm(hosts, `config set hba='hostnossl all all all reject' --dry-run`);
    const dryRun = (...rules: string[]): Promise<string> =>
      pgcm(hosts, `config set ${rules.map((rule) => `hba='${rule}'`).join(' ')} --dry-run`);
    for (const type of ['host', 'hostssl'])
      assert.match(await dryRun(`${type} app app all reject`), /a rule rejects app, which is connected/);
    assert.doesNotMatch(
      await dryRun('hostssl app app all scram-sha-256', 'host app app all reject'),
      /a rule rejects/,
    );
  });
}

export async function restartAll(hosts: Hosts, t: TestContext): Promise<void> {
  await setPooling(hosts, true);
  await undisturbed(hosts, async () => {
    await withCrowd(hosts, async () => {
      t.diagnostic(await pgcm(hosts, 'config set max_connections=90 --restart'));
    });
    assert.equal(await sql(hosts, 'app1', 'show max_connections'), '90');
    await pgcm(hosts, 'reload');
    assert.doesNotMatch((await hosts.run('pg01', 'pgcm status')).stdout, /pending-restart/);
  });
  await setPooling(hosts, false);
}

export async function upgradeMinorVersion(hosts: Hosts): Promise<void> {
  await undisturbed(hosts, async () => {
    const host = await targetOf(hosts, 'pg01');
    await hosts.check(host, 'apt-get --yes install --reinstall postgresql-$(ls /usr/lib/postgresql)', {
      timeoutMs: 300_000,
    });
    const says = async (): Promise<boolean> =>
      (await hosts.run('pg01', 'pgcm status')).stdout.includes(`old version still runs on ${host}.`);
    await eventually(says, { limit: 30_000, every: 500 });
    assert.match(
      await pgcm(hosts, 'restart --pending'),
      new RegExp(`^Restarting ${host}\\b.*\\n(?:(?!Restarting|Moving).*\\n)*Done`),
    );
    await eventually(async () => !(await says()), { limit: 30_000, every: 500 });
  });
}

export async function rebuildAndMaintain(hosts: Hosts, t: TestContext): Promise<void> {
  await undisturbed(hosts, async () => {
    t.diagnostic(await pgcm(hosts, `rebuild ${await targetOf(hosts, 'pg01')}`));
    await untilWell(hosts, 'pg01');
    const old = await primaryOf(hosts);
    await pgcm(hosts, `maintenance on ${old}`);
    assert.notEqual(await primaryOf(hosts), old);
    await pgcm(hosts, `maintenance off ${old}`);
  });
}

export async function useWitness(hosts: Hosts): Promise<void> {
  const primary = await primaryOf(hosts);
  const [witness, standby] = databaseHosts.filter((name) => name !== primary) as [ReadmeHost, ReadmeHost];
  await pgcm(hosts, 'leave', witness);
  const join = (await pgcm(hosts, 'token', primary)).trim();
  assert.match(
    await hosts.check(witness, `${join} --witness`, { timeoutMs: 300_000 }),
    /survives the loss of any one host/,
  );
  await hosts.check(witness, 'pgcm renew --force && ! pidof postgres pgbouncer');
  await untilWell(hosts, witness);
  await hosts.kill(primary);
  await eventually(async () => (await primaryOf(hosts).catch(() => primary)) === standby, {
    limit: 60_000,
    every: 500,
  });
  await hosts.start(primary);
  await untilWell(hosts, standby);
  await pgcm(hosts, 'leave', witness);
  assert.match((await hosts.run(standby, 'pgcm status')).stdout, /only 2 voting members/);
}
