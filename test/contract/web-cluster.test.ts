import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { connect } from 'node:net';
import { after, before, describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { Browser } from 'playwright-core';
import { sendSignal } from '../../src/adapters/postgres/process/processes.js';
import type { PageAnswer } from '../../src/web/view.js';
import { eventually } from '../support/eventually.js';
import { NARROW, startBrowser, Tab } from './browser.js';
import { monitoredCluster, type MonitoredCluster } from './monitored-cluster.js';
import type { NativeMember } from './native-member.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

export const needsPackages = 'test/contract/monitoring.txt';

const collectors = (): number =>
  execFileSync('ps', ['-eo', 'args'], { encoding: 'utf8' }).split('web-collector.js\n').length - 1;

describe('the web page in Chromium, with a real cluster', () => {
  let monitored: MonitoredCluster, browser: Browser, tab: Tab;
  /** Serves the page. It is the first primary, so the switchover makes it a standby. */
  let host: NativeMember, url: string;
  const stopping = new AbortController();
  const background: Promise<void>[] = [];

  before(async () => {
    monitored = await monitoredCluster();
    host = await monitored.cluster.primary();
    url = `http://${host.address}:8632/`;
    browser = await startBrowser();
  });
  after(async () => {
    stopping.abort();
    await browser.close();
    await monitored.remove();
    await Promise.all(background);
  });

  /** Failures do not matter here: other tests check what clients see. */
  function repeat(work: () => Promise<unknown>, pause: number): void {
    const loop = async (): Promise<void> => {
      while (!stopping.signal.aborted) await Promise.allSettled([work(), delay(pause)]);
    };
    background.push(loop());
  }

  /**
   * A proxy reports its waiting clients only after a quarter of a second, and a switchover can be faster than that. So a
   * frozen backend holds up the shutdown of the old primary.
   */
  async function withSlowShutdown(work: () => Promise<void>): Promise<void> {
    const client = host.client();
    await client.connect();
    const { rows } = await client.query<{ pid: number }>('SELECT pg_backend_pid() AS pid');
    const { pid } = rows[0] ?? assert.fail();
    sendSignal(pid, 'SIGSTOP');
    await work().finally(() => sendSignal(pid, 'SIGCONT'));
    await client.end();
  }

  async function hasSeenWaits(): Promise<boolean> {
    const { view } = (await (await fetch(`${url}page/state`)).json()) as PageAnswer;
    return (
      view?.waits.some(({ at, clients }) => clients > 0 && at > (view.switchover?.startedAt ?? 0)) === true
    );
  }

  it('runs nothing without a viewer, and one process for twenty viewers and a stalled one', async () => {
    await fetch(`${url}metrics`);
    assert.equal(collectors(), 0);
    tab = await Tab.open(browser, url);
    await tab.shows(
      tab.verdict,
      /All is well.* Primary pg01 .* May be promoted pg0[23] Clients none waiting/,
    );
    await tab.shows(tab.section('Proxies'), /app01 serving pg01/);
    for (let i = 0; i < 19; i += 1) repeat(async () => (await fetch(`${url}page/state`)).text(), 1_000);
    const stalled = connect({ host: host.address, port: 8632, signal: stopping.signal }).pause();
    stalled
      .on('error', () => undefined)
      .write('GET /page/main.js HTTP/1.1\r\nHost: localhost\r\n\r\n'.repeat(50));
    assert.equal((await fetch(`${url}healthz`)).status, 200);
    assert.equal(collectors(), 1);
  });

  it('shows the zones that an operation has set, and its event', async () => {
    for (const [i, { name }] of monitored.cluster.members.entries()) {
      const { status, stdout, stderr } = await host.pgcm('member', 'set', name, `zone=fra-${i + 1}`);
      assert.equal(status, 0, stdout + stderr);
    }
    await tab.shows(tab.member('pg03'), /zone fra-3/);
    await tab.shows(tab.section('Events'), /member set pg03 zone=fra-3: done/);
  });

  it('shows a switchover while it runs, and then its steps and the waiting clients', async () => {
    for (let i = 0; i < 6; i += 1) {
      const client = await monitored.bouncer.connect('app');
      repeat(() => client.query('SELECT 1'), 100);
    }
    // The switchover waits for this transaction, so the page has time to show it.
    const slow = await monitored.bouncer.connect('app');
    await slow.query('BEGIN');
    const moving = host.pgcm('failover', '--quiet-timeout=5m');
    await Promise.race([
      tab.shows(tab.section('Switchover'), /from pg01: running .* prepare/),
      moving.then(({ stdout, stderr }) => assert.fail(`the switchover has not waited:\n${stdout}${stderr}`)),
    ]);
    await tab.photograph('real-switching');
    const wide = tab.page.viewportSize() ?? assert.fail();
    await tab.page.setViewportSize(NARROW.viewport);
    await eventually(async () => (await tab.overflow()) === 0);
    await tab.photograph('real-switching-narrow');
    await tab.page.setViewportSize(wide);
    await withSlowShutdown(async () => {
      await slow.query('COMMIT');
      await eventually(hasSeenWaits, { limit: 60_000, every: 50 });
    });
    const { status, stdout } = await moving;
    assert.equal(status, 0, stdout);
    const { name } = await monitored.cluster.primary();
    const last = tab.section('Last switchover');
    await tab.shows(
      last,
      new RegExp(`from pg01 to ${name}: done .* checkpoint .* migrate .* unlock .* up to [1-6] client`),
    );
    await tab.shows(tab.verdict, new RegExp(`All is well.* Primary ${name} `));
    await tab.shows(tab.member('pg01'), /standby/);
    await tab.photograph('real-healthy');
  });

  it('shows the loss of the primary, and the failover', async () => {
    await monitored.cluster.isComplete();
    const lost = await monitored.cluster.primary();
    await lost.crash();
    const { name } = await monitored.cluster.primary(lost);
    await tab.shows(tab.member(lost.name), /offline/);
    await tab.shows(tab.verdict, new RegExp(`Not well: ${lost.name} is offline.* Primary ${name} `));
    await tab.shows(tab.section('What is wrong'), new RegExp(`${lost.name}: this member is offline`));
    await tab.shows(tab.section('Events'), /failover .* switchover from pg01/);
    await tab.photograph('real-broken');
    await tab.page.setViewportSize(NARROW.viewport);
    await eventually(async () => (await tab.overflow()) === 0);
    await tab.photograph('real-broken-narrow');
    assert.deepEqual(tab.complaints, []);
  });

  it('says so if etcd is lost, and then if its own host is lost', async () => {
    await monitored.cluster.etcd.killAll();
    await tab.shows(tab.verdict, /Not (sure|well): .* Clients not known/);
    await tab.photograph('real-without-etcd');
    await host.stop('SIGKILL');
    await tab.shows(tab.page.getByRole('alert'), /This data is stale/);
    await eventually(() => collectors() === 0);
  });
});
