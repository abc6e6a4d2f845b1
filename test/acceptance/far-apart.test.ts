/** The layouts of docs/high-availability.md. The diagnostics show what the distance costs. */
import assert from 'node:assert/strict';
import { after, before, describe, it, type TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { spread } from '../../bench/common/measure.js';
import type { DelayLine } from '../../playground/delay.js';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { readmeHosts, tokensIn, type ReadmeHost } from '../../playground/hosts/installed.js';
import { moveApart } from '../../playground/hosts/sites.js';
import { events } from '../../src/domain/events.js';
import { eventually } from '../support/eventually.js';
import { databaseHosts, primaryOf, sql, targetOf, untilWell, Writers } from './installed-cluster.js';
import { addInstalledHost, bootReadmeCluster } from './readme-disks.js';

const ROUND_TRIP = 30;
const SWITCHOVERS = Number(process.env['PGCM_TEST_SWITCHOVERS'] ?? 1);

/** The helpers use only the name of a host. */
const distant = 'pg04' as ReadmeHost;

const FAILOVER_LOG = '/run/failover.log';

interface Report {
  readonly id: string;
  readonly elapsed_ms: number;
}

describe('members that are 30 ms apart', () => {
  let hosts: Hosts;
  let writers: Writers;
  let line: DelayLine | undefined;

  before(async () => {
    hosts = await bootReadmeCluster('t-far-apart');
    writers = await Writers.start(hosts, ['app1']);
    await sql(
      hosts,
      'app1',
      `alter table written_on_app1 add column at timestamptz default clock_timestamp();
       create table marks (id int)`,
    );
  });
  after(async () => {
    await line?.end().catch(() => undefined);
    await hosts.end();
  });

  const asPostgres = async (host: ReadmeHost, input: string): Promise<string> =>
    (await hosts.check(host, 'cd / && runuser -u postgres -- psql -XAtq app', { input })).trim();

  async function useSites(sites: readonly (readonly ReadmeHost[])[]): Promise<DelayLine> {
    await line?.end();
    line = await moveApart(hosts, sites, ROUND_TRIP);
    for (const site of sites) {
      const [from = assert.fail('a site has no host')] = site;
      for (const to of sites.flat().filter((name) => name !== from)) {
        const ms = await roundTrip(from, to);
        const isRight = site.includes(to) ? ms < ROUND_TRIP / 2 : ms >= ROUND_TRIP && ms < ROUND_TRIP * 1.5;
        assert.ok(isRight, `a round trip from ${from} to ${to} takes ${ms} ms`);
      }
    }
    return line;
  }

  /** The fastest refusal of a closed port. A busy machine cannot make anything faster, so the minimum is reliable. */
  async function roundTrip(from: ReadmeHost, to: ReadmeHost): Promise<number> {
    const now = '${EPOCHREALTIME/./}';
    const script = `for _ in {1..10}; do began=${now}; { : </dev/tcp/${to}/9; } 2>/dev/null; echo $((${now} - began)); done`;
    return Math.min(...(await hosts.check(from, script)).trim().split('\n').map(Number)) / 1_000;
  }

  /** Commits on the primary itself. @returns the time of the fastest one */
  async function fastestCommit(t: TestContext): Promise<number> {
    const inserts = 'insert into marks default values;\n'.repeat(100);
    const said = await asPostgres(await primaryOf(hosts), `\\timing on\n${inserts}`);
    const times = [...said.matchAll(/^Time: ([\d.]+) ms/gm)].map(([, ms]) => Number(ms));
    assert.equal(times.length, 100);
    t.diagnostic(`a commit, in µs: ${JSON.stringify(spread(times.map((ms) => ms * 1_000)))}`);
    return Math.min(...times);
  }

  /** Runs `pgcm failover` on the primary. */
  async function switchOver(from: ReadmeHost): Promise<Report> {
    const command = 'pgcm failover --json --resume-timeout 15s';
    const script = `${command} 2>>${FAILOVER_LOG} || { cat ${FAILOVER_LOG} >&2; false; }`;
    const report = JSON.parse(await hosts.check(from, script, { timeoutMs: 120_000 })) as Report;
    assert.notEqual(await primaryOf(hosts), from);
    return report;
  }

  async function measureSwitchovers(t: TestContext): Promise<readonly Report[]> {
    const reports: Report[] = [];
    const gaps: number[] = [];
    while (reports.length < SWITCHOVERS) {
      await untilWell(hosts, 'app1');
      const since = await sql(hosts, 'app1', 'select now()');
      reports.push(await switchOver(await primaryOf(hosts)));
      const each = `select at - lag(at) over (order by at) as gap from written_on_app1 where at > '${since}'`;
      const longest = `select round(extract(epoch from max(gap)) * 1000) from (${each}) as gaps`;
      gaps.push(Number(await sql(hosts, 'app1', longest)));
    }
    t.diagnostic(`a switchover, ms without a new row: ${JSON.stringify(spread(gaps))}`);
    t.diagnostic(`the whole command, in ms: ${JSON.stringify(spread(reports.map((one) => one.elapsed_ms)))}`);
    return reports;
  }

  async function logLines(host: ReadmeHost, unit: string, event: string): Promise<readonly string[]> {
    const journal = await hosts.check(host, `journalctl --quiet --output=cat --unit ${unit}`);
    return journal.split('\n').filter((text) => text.includes(`"event":"${event}"`));
  }

  async function leaderMoves(): Promise<number> {
    const each = databaseHosts.map((host) => logLines(host, 'pgcm-supervise', events.nativeEtcdLeader));
    return (await Promise.all(each)).flat().length;
  }

  async function etcdTerm(): Promise<number> {
    const tls = '--cacert ca.crt --cert host.crt --key host.key';
    const command = `cd /etc/pgcm/tls && etcdctl --endpoints https://${readmeHosts.pg01}:2379 ${tls} endpoint status -w json`;
    const [found] = JSON.parse(await hosts.check('pg01', command)) as [{ Status: { raftTerm: number } }];
    return found.Status.raftTerm;
  }

  async function timeline(): Promise<number> {
    const query = 'select left(pg_walfile_name(pg_current_wal_lsn()), 8)';
    return Number.parseInt(await asPostgres(await primaryOf(hosts), query), 16);
  }

  /** Fails if `work` sees other promotions than its switchovers, or other elections than pgcm's moves of etcd's leader. */
  async function calmly(switchovers: number, work: () => Promise<unknown>): Promise<void> {
    const [moves, term, first] = [await leaderMoves(), await etcdTerm(), await timeline()];
    await work();
    assert.equal((await timeline()) - first, switchovers, 'the number of promotions');
    const elections = (await etcdTerm()) - term;
    // pgcm logs a move when it is over.
    await eventually(async () => (await leaderMoves()) - moves >= elections, {
      limit: 5_000,
      every: 500,
      what: `pgcm has asked for each of the ${elections} elections in etcd`,
    });
  }

  it('for comparison, a commit at one site takes less than that', async (t) => {
    assert.ok((await fastestCommit(t)) < ROUND_TRIP / 2);
    await measureSwitchovers(t);
  });

  it('three sites: no needless failover or election, and switchovers without an error', async (t) => {
    const others = await Writers.start(hosts, ['pg02', 'pg03']);
    await calmly(SWITCHOVERS, async () => {
      await useSites([['pg01', 'app1'], ['pg02'], ['pg03']]);
      assert.ok((await fastestCommit(t)) >= ROUND_TRIP, 'each commit waits for another site');
      // Longer than hang-timeout, the slowest reason for a failover.
      await sleep(15_000);
      await measureSwitchovers(t);
    });
    await others.stopAndCheck();
    await writers.untilAllWrite();
  });

  describe('three members at one site, and a fourth of priority 0 at another', () => {
    let link: DelayLine;
    let distantWriters: Writers;

    before(async () => {
      await addInstalledHost(hosts, distant, '10.0.0.5');
      link = await useSites([[...databaseHosts, 'app1'], [distant]]);
      const { database } = tokensIn(await hosts.check('pg01', 'pgcm token'));
      await hosts.check(distant, `pgcm join pg01 --token ${database}`, { timeoutMs: 300_000 });
      await hosts.check('pg01', `pgcm member set ${distant} priority=0`);
      await untilWell(hosts, 'app1');
      distantWriters = await Writers.start(hosts, [distant]);
    });

    /** When the proxy on this host last logged such a line. All hosts have the same clock. */
    async function lastTime(host: ReadmeHost, event: string, part: RegExp): Promise<number> {
      const found = (await logLines(host, 'pgcm-proxy', event)).findLast((text) => part.test(text));
      return Date.parse(
        /"ts":"([^"]+)"/.exec(found ?? '')?.[1] ?? assert.fail(`${host} has not logged ${event}`),
      );
    }

    /** PostgreSQL logs every value of the setting, however short its life. */
    async function requireNeverSynchronous(names: readonly ReadmeHost[]): Promise<void> {
      const command = `grep -h 'parameter "synchronous_standby_names" changed' /var/log/postgresql/*.log || true`;
      const values = (await Promise.all(names.map((host) => hosts.check(host, command)))).join('');
      assert.match(values, /FIRST 1 \("pg0[123]"\)/);
      assert.doesNotMatch(values, new RegExp(distant));
    }

    it('no commit waits for the distant member, and the near clients are paused only after its answer', async (t) => {
      await calmly(SWITCHOVERS, async () => {
        assert.ok((await fastestCommit(t)) < ROUND_TRIP / 2);
        for (const { id } of await measureSwitchovers(t)) {
          const paused = await lastTime(distant, events.pgbouncerPaused, new RegExp(id));
          const asked = await lastTime('app1', events.pauseRequest, new RegExp(`${id}.*"phase":"pause"`));
          assert.ok(asked - paused >= ROUND_TRIP / 2, `app1 was asked ${asked - paused} ms after that pause`);
        }
      });
    });

    it('once all clients are paused, the near ones need no packet from the distant site to continue', async (t) => {
      const [target, old] = [await targetOf(hosts, 'app1'), await primaryOf(hosts)];
      await hosts.check(old, `: >${FAILOVER_LOG}`);
      const writeWithoutLink = async (): Promise<string> => {
        await hosts.check(old, `grep -qF clients.native.migrate <(tail -n +1 -f ${FAILOVER_LOG})`);
        const insert = 'insert into marks default values returning host(inet_server_addr())';
        const heldAt = Date.now();
        const address = await link.whileHeld(() => sql(hosts, 'app1', insert));
        const resumed = await lastTime('app1', events.pgbouncerResumed, /./);
        t.diagnostic(`the link was held for the last ${resumed - heldAt} ms of the pause`);
        return address;
      };
      await calmly(1, async () => {
        const [address] = await Promise.all([writeWithoutLink(), switchOver(old)]);
        assert.equal(address, readmeHosts[target]);
      });
      await requireNeverSynchronous(databaseHosts);
    });

    it('is not synchronous while a near standby is down, not even as the only standby after a switchover', async (t) => {
      const [lost, primary] = [await targetOf(hosts, 'app1'), await primaryOf(hosts)];
      await requireNeverSynchronous([lost]);
      await hosts.kill(lost);
      await writers.untilAllWrite();
      assert.ok((await fastestCommit(t)) < ROUND_TRIP / 2);
      const isPossible = async (): Promise<boolean> =>
        (await hosts.run(primary, 'pgcm failover --dry-run')).status === 0;
      await eventually(isPossible, { limit: 60_000, every: 1_000, what: 'a switchover is possible' });
      await switchOver(primary);
      await requireNeverSynchronous(databaseHosts.filter((name) => name !== lost));
    });

    it('no client at either site has seen an error, or lost a row', async () => {
      await distantWriters.stopAndCheck();
      await writers.stopAndCheck();
    });
  });
});
