import assert from 'node:assert/strict';
import { afterEach, describe, it } from 'node:test';
import { parseAddress } from '../../src/domain/address.js';
import type { PublishedTopology } from '../../src/domain/cluster/published-topology.js';
import {
  DATABASE_SHUT,
  type ClientWay,
  type ProxyTrials,
  type Trial,
} from '../../src/domain/checks/rehearsal.js';
import { routeView } from '../../src/domain/routing/route-view.js';
import { ProxyRehearser } from '../../src/proxy/rehearsal/rehearsal.js';
import type { VerifiedRoute } from '../../src/proxy/routing/route-applier.js';
import { sleep } from '../../src/util/time/deadline.js';
import { Latest } from '../../src/util/tasks/latest.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { Random } from '../torture/random.js';
import type { PauseRequest } from '../../src/domain/cluster/switchover.js';

useVirtualTime({ limit: 2_000_000 });

const never = new AbortController().signal;
const addressOf = (name: string) => parseAddress(`10.0.0.${name.slice(-1)}`);
const nameOf = (address: string): string => `pg0${address.slice(-1)}`;
const tls = { mode: 'verify-full', ca: '', cert: '', key: '' };
const wayOf = (user: string): ClientWay => ({ port: 5432, tls, client: { user, database: 'shop' } });
const passed: Trial = { kind: 'passed', method: 'scram-sha-256' };

const topologyWith = (down = ''): PublishedTopology => ({
  ...{ systemIdentifier: '1', timeline: 1, primary: { state: 'up', name: 'pg01', since: '' } },
  members: ['pg01', 'pg02', 'pg03'].map((name) => ({
    ...{ name, address: addressOf(name), syncState: 'unknown', lag: 0, up: name !== down },
    role: name === 'pg01' ? 'primary' : 'standby',
  })),
});

const stops: (() => Promise<void>)[] = [];
afterEach(() => Promise.all(stops.splice(0).map((stop) => stop())));

class Site {
  readonly topology = new Latest<PublishedTopology | undefined>(topologyWith());
  readonly asked = new Latest<string | undefined>(undefined);
  readonly log = new FakeLog();
  readonly knocks: { member: string; user: string | undefined; at: number }[] = [];
  ways: readonly ClientWay[] = [wayOf('app')];
  isPaused = false;
  phase: PauseRequest['phase'] | undefined;
  answer: (member: string, user: string | undefined) => Trial = () => passed;

  /** @param running how many of the proxies to simulate */
  start(proxies = 1, running = proxies): readonly ProxyRehearser[] {
    const route = { address: addressOf('pg01'), revision: 1n };
    const verified = new Latest({ route } as VerifiedRoute | undefined);
    const knock = (address: string, user: string | undefined): Promise<Trial> => {
      this.knocks.push({ member: nameOf(address), user, at: performance.now() });
      return Promise.resolve(this.answer(nameOf(address), user));
    };
    const trials: ProxyTrials = {
      ways: () => Promise.resolve(this.ways),
      knock: (address, { client }) => knock(address, client?.user),
      login: (address) => knock(address, 'probe'),
      own: () => Promise.resolve([]),
      proxies: () => Promise.resolve(proxies),
    };
    const [stop, random] = [new AbortController(), new Random(1)];
    const { signal } = stop;
    const all = Array.from(
      { length: running },
      () =>
        new ProxyRehearser({
          ...{ trials, verified, topology: this.topology, asked: this.asked, log: this.log },
          viewOf: (host) => routeView(host, this.topology.value, new Map(), 'none'),
          phase: () => this.phase,
          isPaused: () => this.isPaused,
          random: () => random.between(0, 1),
        }),
    );
    const ended = Promise.all(all.map((one) => one.run(signal)));
    stops.push(async () => {
      stop.abort();
      await ended;
    });
    return all;
  }
}

function startOne(): { site: Site; failures: () => readonly string[]; rehearsal: ProxyRehearser } {
  const site = new Site();
  const [rehearsal = assert.fail()] = site.start();
  const failures = () =>
    rehearsal.state.value.failures.map(({ member, about }) => `${member} ${about}`.trim());
  return { site, rehearsal, failures };
}

const failsOn =
  (name: string, kind: 'failed' | 'refused' | 'busy', only?: string): Site['answer'] =>
  (member, user) =>
    member === name && (only === undefined || user === only) ? { kind, why: 'no' } : passed;

describe('the rehearsal of a proxy', () => {
  it('names a member that it cannot reach within 11 s, logs that once, and notices the repair', async () => {
    const { site, failures } = startOne();
    await sleep(30_000, never);
    assert.deepEqual([failures(), site.log.lines], [[], []]);
    site.answer = failsOn('pg02', 'failed');
    await sleep(11_000, never);
    assert.deepEqual(failures(), ['pg02']);
    await sleep(60_000, never);
    site.answer = () => passed;
    await sleep(10_000, never);
    assert.deepEqual([failures(), site.log.lines.length], [[], 2]);
  });

  it('logs in to the primary in every third round, unless a standby fails or a switchover asks', async () => {
    const { site, failures } = startOne();
    const logins = (name: string): number =>
      site.knocks.filter(({ member, user }) => member === name && user === 'probe').length;
    await sleep(300_000, never);
    const usual = logins('pg01');
    assert.equal(usual, Math.ceil(logins('pg02') / 3));
    site.asked.set('now');
    await sleep(100, never);
    assert.equal(logins('pg01'), usual + 1);
    site.answer = (_, user) => (user === 'probe' ? { kind: 'failed', why: 'no' } : passed);
    await eventually(() => failures().length > 0, { limit: 20_000 });
    assert.deepEqual(failures(), ['pg01 probe-user', 'pg02 probe-user', 'pg03 probe-user']);
  });

  it('takes neither one failed attempt nor a busy minute for a failure, but a server that stays busy', async () => {
    const { site, failures } = startOne();
    let left = 1;
    site.answer = (member) => (member === 'pg02' && left-- > 0 ? { kind: 'failed', why: 'reset' } : passed);
    await sleep(5_000, never);
    site.answer = failsOn('pg02', 'busy');
    await sleep(70_000, never);
    assert.deepEqual(site.log.lines, []);
    await sleep(70_000, never);
    assert.deepEqual(failures(), ['pg02']);
  });

  it('finds the one client of many that a standby refuses, with a few attempts in each round', async () => {
    const { site, failures } = startOne();
    site.ways = Array.from({ length: 20 }, (_, n) => wayOf(`role${n}`));
    site.answer = failsOn('pg03', 'refused', 'role17');
    await sleep(5_000, never);
    assert.equal(site.knocks.filter(({ member }) => member === 'pg03').length, 3);
    await sleep(100_000, never);
    assert.deepEqual(failures(), ['pg03 role17 to the database shop']);
  });

  it('names a standby that wants another kind of password', async () => {
    const { site, failures } = startOne();
    site.answer = (member) => (member === 'pg02' ? { kind: 'passed', method: 'password' } : passed);
    await sleep(5_000, never);
    assert.deepEqual(failures(), ['pg02 app to the database shop']);
  });

  it('leaves a client alone that the primary refuses, until the primary serves it', async () => {
    const { site, failures } = startOne();
    site.answer = (_, user) => (user === 'app' ? { kind: 'refused', why: 'no' } : passed);
    await sleep(100_000, never);
    assert.deepEqual([failures(), site.knocks.filter(({ user }) => user === 'app').length], [[], 3]);
    site.ways = [{ ...wayOf('app'), isServed: true }];
    site.answer = failsOn('pg02', 'refused', 'app');
    await sleep(10_000, never);
    assert.deepEqual(failures(), ['pg02 app to the database shop']);
  });

  it('forgets a member that is down, and tries it soon after its return', async () => {
    const { site, failures } = startOne();
    site.answer = failsOn('pg02', 'failed');
    await sleep(60_000, never);
    site.topology.set(topologyWith('pg02'));
    await sleep(3_000, never);
    assert.deepEqual(failures(), []);
    site.topology.set(topologyWith());
    await sleep(3_000, never);
    assert.deepEqual(failures(), ['pg02']);
  });

  it('does nothing while clients wait, unless a switchover asks', async () => {
    const { site, failures, rehearsal } = startOne();
    site.isPaused = true;
    site.answer = failsOn('pg02', 'failed');
    await sleep(60_000, never);
    assert.deepEqual(site.knocks, []);
    site.asked.set('run-1');
    await sleep(500, never);
    assert.deepEqual([failures(), rehearsal.state.value.answers], [['pg02'], 'run-1']);
  });

  it('in a switchover, tries all members before the move, and only the primary after it', async () => {
    const { site, rehearsal } = startOne();
    site.ways = [wayOf('app'), { port: 5432, tls }];
    await sleep(5_000, never);
    site.knocks.length = 0;
    site.phase = 'abort';
    site.asked.set('before');
    for (const down of ['', 'pg02', 'pg03']) {
      site.topology.set(topologyWith(down));
      await sleep(10_000, never);
    }
    assert.equal(site.knocks.splice(0).length, 6);
    site.phase = 'release';
    site.asked.set('after');
    await sleep(500, never);
    assert.equal(rehearsal.state.value.answers, 'after');
    site.phase = undefined;
    site.topology.set(topologyWith());
    await sleep(6_000, never);
    assert.deepEqual(
      site.knocks.splice(0).map(({ member }) => member),
      ['pg01', 'pg01'],
    );
    await sleep(3_500, never);
    assert.equal(site.knocks.length, 6, 'the regular rounds go on');
  });

  it('names a client that the primary refuses after the move, and which other member does so too', async () => {
    const { site, failures } = startOne();
    await sleep(5_000, never);
    site.answer = (member, user) =>
      member !== 'pg03' && user === 'app' ? { kind: 'refused', why: 'no' } : passed;
    site.phase = 'release';
    site.asked.set('after');
    await sleep(500, never);
    assert.deepEqual(failures(), ['pg01 app to the database shop', 'pg02 app to the database shop']);
  });

  it('with 1,000 proxies, a member gets few logins a second, and all answer a switchover in 10 s', async () => {
    const site = new Site();
    // The logins of a tenth of the proxies in ten seconds stand for those of all in one.
    const all = site.start(1_000, 100);
    const mostInASecond = (): number => {
      const seconds = site.knocks
        .splice(0)
        .flatMap(({ member, at }) => (member === 'pg02' ? Math.floor(at / 10_000) : []));
      const counts = new Map<number, number>();
      for (const second of seconds) counts.set(second, (counts.get(second) ?? 0) + 1);
      return Math.max(...counts.values());
    };
    await sleep(60_000, never);
    assert.ok(mostInASecond() <= 80, 'after a start of all proxies');
    await sleep(500_000, never);
    assert.ok(site.knocks.length / 3 / 50 <= 5, 'on average');
    assert.ok(mostInASecond() <= 50, 'in the regular rounds');
    site.asked.set('run-1');
    await sleep(10_100, never);
    assert.ok(all.every(({ state }) => state.value.answers === 'run-1'));
    assert.ok(mostInASecond() <= 300, 'for a switchover');
  });
});

describe('roles that come and go', () => {
  const whyClosed = 'role-is-missing';
  const leases = (more: Partial<ClientWay>): readonly ClientWay[] =>
    Array.from({ length: 5_000 }, (_, n) => ({ ...wayOf(`lease_${n}`), ...more }));

  it('a closed login is not tried and is no failure, and only some that have connections are named', async () => {
    const { site, failures, rehearsal } = startOne();
    site.ways = leases({ whyClosed, isServed: true });
    await sleep(30_000, never);
    assert.deepEqual([failures(), site.log.lines], [[], []]);
    assert.deepEqual(new Set(site.knocks.map(({ user }) => user)), new Set([undefined, 'probe']));
    assert.equal(rehearsal.state.value.closedLogins?.length, 6);
    site.ways = leases({ whyClosed });
    await sleep(11_000, never);
    assert.deepEqual(rehearsal.state.value, { failures: [] });
  });

  it('a database that is shut while its pool has connections is a failure', async () => {
    const { site, failures } = startOne();
    site.ways = [{ ...wayOf('app'), whyClosed: DATABASE_SHUT, isServed: true }];
    await sleep(11_000, never);
    assert.deepEqual(failures(), ['app to the database shop']);
  });

  for (const [what, dead, app] of [
    ['known to be closed', { whyClosed }, {}],
    ['not known to be closed', {}, { isServed: true }],
  ] as const) {
    it(`thousands of pools that are ${what} do not hide a rule that one member lacks`, async () => {
      const { site, failures } = startOne();
      site.ways = [...leases(dead), { ...wayOf('app'), ...app }];
      await sleep(30_000, never);
      site.answer = failsOn('pg02', 'refused', 'app');
      await sleep(11_000, never);
      assert.deepEqual(failures(), ['pg02 app to the database shop']);
    });
  }
});
