import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Hosts } from '../../playground/hosts/hosts.js';
import type { ReadmeHost } from '../../playground/hosts/installed.js';
import { eventually } from '../support/eventually.js';
import { databaseHosts, primaryOf, sql, targetOf, untilWell, Writers } from './installed-cluster.js';
import { Readers } from './readers.js';
import { bootReadmeCluster } from './readme-disks.js';

describe('operations on installed hosts, while pooled clients work', () => {
  let hosts: Hosts;
  let writers: Writers;
  let readers: Readers;
  let booted: string;
  before(async () => {
    hosts = await bootReadmeCluster('t-operations');
    booted = new Date().toISOString();
    writers = await Writers.start(hosts, ['app1']);
    readers = new Readers(hosts);
  });
  after(() => hosts.end());

  const pgcm = (words: string, on: ReadmeHost = 'pg02'): Promise<string> =>
    hosts.check(on, `pgcm ${words}`, { timeoutMs: 300_000 });

  it('an application host may look, but not change anything', async () => {
    assert.match(await pgcm('config list', 'app1'), /^# Revision 1/);
    await pgcm('history', 'app1');
    const { status, stdout } = await hosts.run('app1', 'pgcm config set work_mem=8MB');
    assert.equal(status, 3);
    assert.match(stdout, /application host/);
  });

  it('a rule is checked against the real proxies and clients', async () => {
    await pgcm(`config set hba='host all visitor all reject'`);
    const { status, stdout } = await hosts.run(
      'pg01',
      `pgcm config set hba='host all all 10.0.0.4/32 reject'`,
    );
    assert.equal(status, 3);
    assert.match(stdout, /logs in as pgcm_proxy from 10\.0\.0\.4/);
    assert.match(
      await pgcm(`config set hba='host app app all reject' --dry-run`),
      /a rule rejects app, which is connected/,
    );
  });

  it('a rolling restart for a lower max_connections leaves nothing pending', async (t) => {
    t.diagnostic(await pgcm('config set max_connections=90 --restart'));
    assert.equal(await sql(hosts, 'app1', 'show max_connections'), '90');
    await pgcm('reload');
    assert.doesNotMatch((await hosts.run('pg01', 'pgcm status')).stdout, /pending-restart/);
  });

  it('a minor upgrade', async () => {
    await untilWell(hosts, 'pg01');
    const host = await targetOf(hosts, 'pg01');
    await hosts.check(host, 'apt-get --yes install --reinstall postgresql-$(ls /usr/lib/postgresql)', {
      timeoutMs: 300_000,
    });
    const says = async (): Promise<boolean> =>
      (await hosts.run('pg01', 'pgcm status')).stdout.includes(`old version still runs on ${host}.`);
    await eventually(says, { limit: 30_000, every: 500 });
    assert.match(
      await pgcm('restart --pending'),
      new RegExp(`^Restarting ${host}\\b.*\\n(?:(?!Restarting|Moving).*\\n)*Done`),
    );
    await eventually(async () => !(await says()), { limit: 30_000, every: 500 });
  });

  it('a rebuild, and maintenance', async (t) => {
    await untilWell(hosts, 'pg01');
    t.diagnostic(await pgcm(`rebuild ${await targetOf(hosts, 'pg01')}`));
    await untilWell(hosts, 'pg01');
    const old = await primaryOf(hosts);
    await pgcm(`maintenance on ${old}`);
    assert.notEqual(await primaryOf(hosts), old);
    await pgcm(`maintenance off ${old}`);
  });

  it('a reboot of a standby and of the primary causes no failover', async () => {
    await untilWell(hosts, 'pg01');
    for (const host of [await targetOf(hosts, 'pg01'), await primaryOf(hosts)]) {
      await untilWell(hosts, 'app1');
      await hosts.off(host);
      await writers.untilAllWrite();
      await hosts.start(host);
    }
    await untilWell(hosts, 'app1');
    // Each entry begins with its time. The boot from copied disks may have been a failover.
    const entries = (await pgcm('history')).split(/^(?=\d{4}-)/m).filter((entry) => entry > booted);
    assert.match(entries.join(''), /done \(exit status 0\)/);
    assert.doesNotMatch(entries.join(''), /has replaced/);
  });

  it('no client has seen an error, and no row is lost', async () => {
    await writers.stopAndCheck();
    await readers.stopAndCheck();
  });

  it('with a witness, two database hosts survive the loss of one', async () => {
    await untilWell(hosts, 'app1');
    const primary = await primaryOf(hosts);
    const [witness, standby] = databaseHosts.filter((name) => name !== primary) as [ReadmeHost, ReadmeHost];
    await pgcm('leave', witness);
    const join = (await pgcm('token', primary)).trim();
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
    await pgcm('leave', witness);
    assert.match((await hosts.run(standby, 'pgcm status')).stdout, /only 2 voting members/);
  });
});
