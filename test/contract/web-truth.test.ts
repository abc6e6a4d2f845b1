import assert from 'node:assert/strict';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { Client } from 'pg';
import type { Browser } from 'playwright-core';
import { Cluster } from '../../demo/cluster.js';
import { databaseHosts, type DatabaseHost } from '../../demo/names.js';
import { findPrograms } from '../../demo/programs.js';
import { eventually } from '../support/eventually.js';
import { startBrowser, Tab } from './browser.js';
import { becomeServerUser } from './server-process.js';

export const needsPackages = 'test/contract/monitoring.txt';
export const needsMachineAlone = 'as a third cluster on two processors, the demo misses the default timeouts';

becomeServerUser();

/** How far the page may be behind: the pause between two checks, and a check that waits for a silent host. */
const LAG = 12_000;
const PATIENCE = { limit: 90_000, every: 100 };

interface Shown {
  readonly at: number;
  readonly level: string;
  readonly headline: string;
  readonly facts: Readonly<Record<string, string | undefined>>;
  readonly members: Readonly<Record<string, string | undefined>>;
  readonly text: string;
}

/** Runs in the page. It records every change, and also an unchanged page four times a second. */
const RECORDER = `{
  window.views = [];
  const levelOf = (node) => ['well', 'busy', 'unknown', 'problem'].find((one) => node.classList.contains(one));
  const record = () => {
    const banner = document.querySelector('main:not(.stale) .verdict');
    if (banner) views.push({
      at: Date.now(),
      level: levelOf(banner),
      headline: banner.querySelector('.headline').textContent,
      facts: Object.fromEntries([...banner.querySelectorAll('dt')].map((dt) => [dt.textContent, dt.nextSibling.firstChild.textContent])),
      members: Object.fromEntries([...document.querySelectorAll('.member')].map((card) => [card.ariaLabel, levelOf(card)])),
      text: document.querySelector('main').textContent,
    });
  };
  new MutationObserver(record).observe(document.body, { subtree: true, childList: true, characterData: true, attributes: true });
  setInterval(record, 250);
}`;

/** What SQL shows. Each member is asked again and again, and a client writes through PgBouncer. */
class Witness {
  readonly #events: { readonly at: number; readonly what: string }[] = [];
  readonly #stop = new AbortController();
  readonly #loops: readonly Promise<void>[];

  constructor(cluster: Cluster) {
    const received = new Map<string, unknown>();
    const look = async (host: DatabaseHost): Promise<string> => {
      const [row] = await cluster.ask(
        host,
        'SELECT pg_is_in_recovery() AS standby, pg_last_wal_receive_lsn() AS lsn',
      );
      const last = received.get(host) ?? row?.['lsn'];
      received.set(host, row?.['lsn']);
      return row?.['standby'] === false
        ? 'is the primary'
        : row?.['lsn'] === last
          ? 'gets no WAL'
          : 'gets WAL';
    };
    this.#loops = [
      this.#repeat('a client', () =>
        cluster.askAsClient('INSERT INTO written DEFAULT VALUES').then(() => 'writes'),
      ),
      ...databaseHosts.map((host) => this.#repeat(host, () => look(host))),
    ];
  }

  async #repeat(who: string, work: () => Promise<string>): Promise<void> {
    while (!this.#stop.signal.aborted) {
      const what = `${who} ${await work().catch(() => 'fails')}`;
      this.#events.push({ at: Date.now(), what });
      await delay(200);
    }
  }

  async stop(): Promise<void> {
    this.#stop.abort();
    await Promise.all(this.#loops);
  }

  /** When this happened in the LAG before a time, or just after it. */
  timesOf(what: string, time: number): readonly number[] {
    return this.#events.flatMap((one) =>
      one.what === what && one.at > time - LAG && one.at < time + 2_000 ? one.at : [],
    );
  }

  /** The claims of a view for which SQL gives no reason. */
  lies({ at, level, facts, members, text }: Shown): readonly string[] {
    const saw = (what: string): boolean => this.timesOf(what, at).length > 0;
    const primaries = databaseHosts.filter((host) => saw(`${host} is the primary`));
    const writes = this.timesOf('a client writes', at);
    const hasGap = [...writes, at].some(
      (time, i) => time - (writes[i - 1] ?? writes[0] ?? -Infinity) > 2_000,
    );
    const wasCalm =
      primaries.length === 1 && !saw(`${primaries[0]} fails`) && !saw('a client fails') && !hasGap;
    const named = databaseHosts.find((host) => host === facts['Primary']);
    const green = databaseHosts.filter((host) => members[host] === 'well' && host !== named);
    return [
      named !== undefined && !primaries.includes(named) && `${named} is the primary`,
      (level === 'well' || facts['Writes'] === 'clients can write') &&
        writes.length === 0 &&
        'clients can write',
      /clients cannot write|there is no primary|No primary|no queries/.test(text) &&
        wasCalm &&
        'clients cannot write',
      facts['Data']?.startsWith('commits are on') === true &&
        !databaseHosts.some((host) => saw(`${host} gets WAL`)) &&
        'the data is safe',
      ...green.map(
        (host) =>
          !saw(`${host} gets WAL`) && !primaries.includes(host) && writes.length === 0 && `${host} is well`,
      ),
    ].filter((lie) => lie !== false);
  }
}

describe("the web page in Chromium, beside SQL, in the demo's cluster", () => {
  let cluster: Cluster, browser: Browser, tab: Tab, witness: Witness;
  /** The page comes from the last standby. */
  let primary: DatabaseHost, standby: DatabaseHost, server: DatabaseHost;

  const views = (): Promise<readonly Shown[]> => tab.page.evaluate<readonly Shown[]>('views');

  /** Waits until the page has shown this without a break for `span`. */
  async function shows(fits: (view: Shown) => boolean, span = 0): Promise<Shown> {
    const from = Date.now();
    let recent: readonly Shown[] = [];
    const holds = async (): Promise<boolean> => {
      recent = await tab.page.evaluate<readonly Shown[]>(
        `views.filter(({ at }) => at >= Date.now() - ${span + 500})`,
      );
      return Date.now() > from + span && recent.length > 0 && recent.every(fits);
    };
    await eventually(holds, PATIENCE).catch(() => assert.fail(`${String(fits)}\n${recent.at(-1)?.text}`));
    return recent.at(-1) ?? assert.fail();
  }

  async function whileFrozen(pids: readonly number[], work: () => Promise<unknown>): Promise<void> {
    for (const pid of pids) process.kill(pid, 'SIGSTOP');
    await work().finally(() => pids.forEach((pid) => process.kill(pid, 'SIGCONT')));
  }

  before(async () => {
    const { signal } = new AbortController();
    cluster = await Cluster.prepare(await findPrograms(() => undefined, signal), signal);
    await cluster.start();
    await cluster.askAsClient('CREATE TABLE written ()');
    witness = new Witness(cluster);
    browser = await startBrowser();
  });
  after(async () => {
    await Promise.all([browser.close(), witness.stop()]).finally(() => cluster.stop());
  });

  beforeEach(async () => {
    await cluster.isComplete();
    primary = await cluster.primary();
    [standby = primary, server = primary] = databaseHosts.filter((host) => host !== primary);
    tab = await Tab.open(browser, cluster.pageOf(server));
    await tab.page.evaluate(RECORDER);
    await shows(({ level }) => level === 'well', 2_000);
    await tab.page.evaluate('views.length = 0');
  });
  afterEach(async () => {
    await shows(({ level }) => level === 'well', 2_000);
    const all = await views();
    await tab.page.close();
    const lies = new Map(all.flatMap((view) => witness.lies(view).map((lie) => [lie, view.text] as const)));
    assert.deepEqual([...lies], []);
  });

  for (const round of [1, 2, 3])
    it(`is red from a kill of the primary until it shows the new one: round ${round}`, async () => {
      process.kill(cluster.postmaster(primary), 'SIGKILL');
      await shows(({ level, facts }) => level === 'well' && facts['Primary'] !== primary);
      const all = await views();
      const first = all.findIndex(({ level }) => level === 'problem');
      const believed = all
        .slice(first)
        .filter(({ level, facts }) => level === 'well' && facts['Primary'] === primary);
      assert.deepEqual([first >= 0, believed.map(({ text }) => text).slice(0, 1)], [true, []]);
      // The proxies on the page come straight from a watch.
      const behind = all.filter(
        ({ level, facts, text }) => level === 'well' && !text.includes(`serving${facts['Primary']}`),
      );
      assert.deepEqual(behind.map(({ text }) => text).slice(0, 1), []);
    });

  it("says that it does not know, while only the primary's supervise is stopped", async () => {
    await cluster.withoutSupervise(primary, async () => {
      const { level, facts, text } = await shows(
        (view) => view.members[primary] !== 'well' && /offline/.test(view.text),
        LAG,
      );
      assert.ok(witness.timesOf('a client writes', Date.now()).length > 0);
      assert.equal(level, 'unknown', text);
      assert.match(`${facts['Primary']}, ${facts['Writes']}`, /^not known, not known/);
    });
  });

  it('says that data is at risk while both WAL receivers are frozen', async () => {
    const receivers = await Promise.all(
      [standby, server].map((host) => cluster.ask(host, 'SELECT pid FROM pg_stat_wal_receiver')),
    );
    await whileFrozen(
      receivers.flat().map(({ pid }) => Number(pid)),
      async () => {
        await shows(
          ({ facts, members }) =>
            /^at risk/.test(facts['Data'] ?? '') &&
            members[standby] === 'problem' &&
            members[server] === 'problem',
          LAG,
        );
        await assert.rejects(
          cluster.pgcm('status'),
          ({ message }: Error) => /^Data +at risk/m.test(message) && !/ streaming /.test(message),
        );
      },
    );
  });

  it('names the transaction for which a switchover waits', async () => {
    const client = new Client({ ...cluster.pgbouncer, user: 'app', database: 'app' });
    await client.connect();
    await client.query('BEGIN');
    const { rows } = await client.query<{ pid: number }>('SELECT pg_backend_pid() AS pid');
    const moving = cluster.pgcm('failover', '--quiet-timeout=5m', '--to', standby);
    await shows(({ headline }) => headline.includes(`pid ${rows[0]?.pid} (user app)`), 3_000).finally(() =>
      client.query('COMMIT').finally(() => client.end()),
    );
    await moving;
    await shows(({ facts }) => facts['Primary'] === standby);
  });

  it('names a standby whose supervise is frozen, with a next step', async () => {
    await whileFrozen([cluster.pidOf(standby)], () =>
      shows(
        ({ level, headline, text }) =>
          level !== 'well' && headline.includes(standby) && /Next: .*pgcm-supervise/.test(text),
      ),
    );
  });

  it('notices a frozen PgBouncer', async () => {
    await whileFrozen([cluster.pidOf('pgbouncer')], () =>
      shows(({ level, facts }) => level !== 'well' && facts['Clients'] === 'not known', 3_000),
    );
  });

  it('shows no switchover after pgcm cleanup', async () => {
    await cluster.pgcm('cleanup');
    await delay(3_000);
    assert.doesNotMatch((await views()).at(-1)?.text ?? '', /switchover is running|: ending/i);
  });

  it('shows a restart and a rebuild as planned work', async () => {
    await cluster.pgcm('restart', standby);
    await cluster.pgcm('rebuild', standby);
    const all = await views();
    const alarming = all.filter(
      ({ level, members, text }) =>
        level === 'problem' || members[standby] === 'problem' || text.includes('ENOENT'),
    );
    assert.deepEqual(
      [
        all.some(({ level }) => level === 'busy'),
        [...new Set(alarming.map(({ text }) => text.slice(0, 900)))],
      ],
      [true, []],
    );
  });

  it('names the member in the command that ends its maintenance', async () => {
    await cluster.pgcm('maintenance', 'on', standby);
    await shows(({ text }) => text.includes(`pgcm maintenance off ${standby}`), 3_000).finally(() =>
      cluster.pgcm('maintenance', 'off', standby),
    );
    assert.ok((await views()).every(({ text }) => !text.includes('off MEMBER')));
  });
});
