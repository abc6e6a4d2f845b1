import assert from 'node:assert/strict';
import { after, afterEach, before, describe, it } from 'node:test';
import axe from 'axe-core';
import type { Browser, BrowserContextOptions } from 'playwright-core';
import { withMember, EMPTY_SPEC } from '../../src/domain/operations/spec.js';
import { reportOf } from '../fakes/history.js';
import { WatchedCluster } from '../fakes/watched-cluster.js';
import { eventually } from '../support/eventually.js';
import { servePage, type PageServer } from '../support/page-server.js';
import { NARROW, startBrowser, Tab, WIDE } from './browser.js';
import { operationOf } from '../support/operations.js';

export const needsPackages = 'test/contract/monitoring.txt';

const entry = { id: 'e', at: '2026-01-01T03:12:09Z', by: '', elapsed: 840, outcome: undefined };

describe('the web page in Chromium, with a made-up cluster', () => {
  let browser: Browser, cluster: WatchedCluster, server: PageServer, tab: Tab;
  before(async () => (browser = await startBrowser()));
  after(() => browser.close());
  afterEach(async () => {
    await tab.page.close();
    await Promise.all([server.stop(), cluster.stop()]);
  });

  async function open(given = new WatchedCluster(), options?: BrowserContextOptions): Promise<void> {
    cluster = given.start({ gap: 200, interval: 1_000, frame: 100 });
    server = await servePage(() => cluster.view);
    tab = await Tab.open(browser, server.url, options);
  }

  /** Among other things, axe checks contrasts, labels and the order of headings. */
  async function isUsable(name: string): Promise<void> {
    await tab.photograph(name);
    assert.deepEqual([tab.complaints, await tab.overflow()], [[], 0], name);
    await tab.page.evaluate(axe.source);
    const { violations } = await tab.page.evaluate<axe.AxeResults>('axe.run({ preload: false })');
    assert.deepEqual(
      violations.flatMap(({ help, nodes }) => nodes.map(({ html }) => `${help}: ${html}`)),
      [],
      name,
    );
  }

  for (const [name, options] of [
    ['wide', WIDE],
    ['narrow-dark', { ...NARROW, colorScheme: 'dark' }],
  ] as const) {
    it(`shows a healthy, a switching and a broken cluster: ${name}`, async () => {
      await open(undefined, options);
      await tab.shows(
        tab.verdict,
        /All is well.* Primary pg01 .* Synchronous pg02 Clients none waiting Writes clients can write Data .* Failover should work/,
      );
      await tab.shows(tab.section('Members'), /asynchronous lag 48 kB pg03 standby 10.77.0.13 zone fra-3/);
      await isUsable(`healthy-${name}`);

      const id = cluster.takeLock();
      await tab.shows(tab.section('Switchover'), /running .* prepare/);
      cluster.ask('pause');
      await tab.shows(tab.section('Switchover'), /prepare .* pause \d/);
      cluster.pauseProxies(9);
      await tab.shows(tab.section('Switchover'), /migrate \d.* up to 18 clients/);
      await tab.shows(
        tab.verdict,
        /a switchover is running.* 18 waiting Writes clients wait for the switchover/,
      );
      const left = async (step: number): Promise<number> =>
        (await tab.page.locator('.bar').nth(step).boundingBox())?.x ?? assert.fail();
      assert.ok((await left(0)) < (await left(2)));
      assert.ok(await tab.section('Switchover').locator('canvas').isVisible());
      await isUsable(`switching-${name}`);

      cluster.promote('pg02');
      cluster.resumeProxies();
      cluster.unlock();
      cluster.reports = [reportOf(id, { startedAt: new Date().toISOString(), longestWait: 2_650 })];
      cluster.entries = [{ ...entry, kind: 'failover', text: 'pg01 has replaced pg03' }];
      await tab.shows(
        tab.section('Last switchover'),
        /from pg01 to pg02: done .* longest wait was 2.[67] s check 80 ms/,
      );
      cluster.losePrimary();
      await tab.shows(tab.verdict, /Not well: .* Primary none .* 25 waiting Writes clients cannot write/);
      await tab.shows(tab.member('pg02'), /offline/);
      await tab.shows(tab.section('What is wrong'), /receives no WAL/);
      await tab.shows(tab.section('Events'), /switchover from pg01 to pg02: done .* pg01 has replaced pg03/);
      await isUsable(`broken-${name}`);
    });
  }

  it('shows hostile names and messages as text', async () => {
    const hostile = (where: string): string =>
      `<img src=x onerror=alert(1)>"'></p><script>alert(2)</script>&amp;${where}${'W'.repeat(80)}`;
    const given = new WatchedCluster([hostile('member'), 'pg02'], [hostile('proxy')]);
    const operation = operationOf('restart', {
      id: hostile('id'),
      summary: hostile('summary'),
      by: hostile('by'),
      requestedAt: 'never',
    });
    given.coordination.set({
      ...given.coordination.value,
      spec: withMember(EMPTY_SPEC, 'pg02', { zone: hostile('zone') }),
      operations: [{ ...operation, phase: 'begin', steps: [hostile('progress')], waitsFor: hostile('wait') }],
    });
    given.changeProxies(() => ({ error: hostile('error') }));
    const steps = [{ name: hostile('step'), ms: 1, error: hostile('failure') }];
    given.reports = [reportOf('run', { outcome: hostile('outcome'), message: hostile('message'), steps })];
    given.entries = [{ ...entry, kind: hostile('kind'), text: hostile('event') }];
    await open(given, NARROW);
    await tab.shows(tab.verdict, /Not well/);
    const text = await tab.page.innerText('main');
    const places =
      'member proxy id summary by zone progress wait error step failure outcome message kind event';
    assert.deepEqual(
      places.split(' ').filter((where) => !text.includes(hostile(where))),
      [],
    );
    assert.equal(await tab.page.locator('body img, body script').count(), 0);
    await isUsable('hostile');
  });

  it('stays short with a thousand proxies, and unfolds with the keyboard', async () => {
    const given = new WatchedCluster(
      undefined,
      Array.from({ length: 1_000 }, (_, i) => `app${i + 1}`),
    );
    given.changeProxies((_, i) => (i === 776 ? { error: 'RELOAD has failed' } : {}));
    await open(given, { ...WIDE, colorScheme: 'dark' });
    const proxies = tab.section('Proxies');
    await tab.shows(proxies, /1 failing 999 serving .* Waiting app777 failing RELOAD has failed/);
    assert.ok((await tab.page.evaluate<number>('document.body.scrollHeight')) < 1_200);
    await isUsable('thousand');
    await tab.page.keyboard.press('Tab');
    await tab.page.keyboard.press('Enter');
    // New data must neither fold the list again, nor take the focus away.
    cluster.changeProxies((_, i) => (i === 0 ? { clientsWaiting: 3 } : {}));
    await tab.shows(proxies, /app1 serving pg01 3 .* app49 .* To see all 1,000 proxies/);
    assert.equal(await tab.page.locator(':focus').innerText(), '45 more');
  });

  it('says that its data is stale if pgcm does not answer, until it answers again', async () => {
    await open();
    await tab.shows(tab.verdict, /^All is well/);
    await tab.page.context().setOffline(true);
    await tab.shows(
      tab.page.locator('main'),
      /^ ?This data is stale 127.0.0.1:\d+ does not answer.* Last known: All is well/,
    );
    await eventually(async () => (await tab.page.title()) === 'Stale data · pgcm');
    await tab.photograph('stale');
    await tab.page.context().setOffline(false);
    await tab.shows(tab.page.locator('main'), /^ ?All is well/);
  });

  it('says that its data is stale if pgcm answers with old checks', async () => {
    await open();
    await tab.shows(tab.verdict, /^All is well/);
    await cluster.stop();
    cluster.view = cluster.view && { ...cluster.view, checkAge: 180_000 };
    await tab.shows(tab.page.locator('main'), /This data is stale .* no new checks.* as it was 3 min ago/);
    await isUsable('old');
  });
});
