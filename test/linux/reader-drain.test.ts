import assert from 'node:assert/strict';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { ReaderDrain, type ReaderDrainOptions } from '../../src/member/act/reader-drain.js';
import { parseAddress } from '../../src/domain/address.js';
import type { MemberReport } from '../../src/domain/cluster/coordination.js';
import { haveLeft, type Readers } from '../../src/domain/routing/readers.js';
import { nextHealth } from '../../src/domain/replication/replica-health.js';
import { routeView, type ReplicaFallback } from '../../src/domain/routing/route-view.js';
import { topology as stored } from '../../src/adapters/etcd/stores/cluster/topology-store.js';
import { untilReadersLeft } from '../../src/setup/leave/leave-readers.js';
import type { System } from '../../src/setup/system.js';
import { FakeLog } from '../fakes/log.js';
import { topologyOf } from '../fakes/topologies.js';
import { eventually, stays } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const FOREVER = 600_000;
const stillWanted = (): Promise<void> => Promise.resolve();

describe('readers leave a standby before it is stopped or promoted', () => {
  let stop: AbortController;
  let running: Promise<void>[];
  let members: Map<string, ReaderDrain>;
  let readers: Readers;
  let isPrimaryUp: boolean;
  let coordination: object | undefined;

  function start(member: string, timeout = FOREVER): ReaderDrain {
    const report = (name: string): Partial<MemberReport> => ({
      ...(name === 'pg01' ? { state: 'primary', primaryOf: isPrimaryUp ? 3 : 0 } : { state: 'standby' }),
      ...{ readers: members.get(name)?.state, drain: members.get(name)?.request },
    });
    const shared = {
      trusted: { primary: 'pg01', timeline: 3 },
      report,
      get coordination() {
        return coordination;
      },
    };
    const drain = new ReaderDrain({
      ...{ member, timeout, log: new FakeLog(), count: () => Promise.resolve(readers) },
      shared: shared as unknown as ReaderDrainOptions['shared'],
      onChange: () => members.forEach((one) => one.wake()),
    });
    members.set(member, drain);
    running.push(drain.run(stop.signal));
    return drain;
  }

  beforeEach(() => {
    [stop, running, members, isPrimaryUp] = [new AbortController(), [], new Map<string, ReaderDrain>(), true];
    readers = { sessions: 2, oldest: FOREVER };
    coordination = undefined;
  });
  afterEach(async () => {
    stop.abort();
    await Promise.all(running);
  });

  it('a switchover waits for the readers, and they return when its command is gone', async () => {
    const [primary, standby] = [start('pg01'), start('pg02')];
    let [isDone, isAlive] = [false, true];
    const check = (): Promise<void> => (isAlive ? Promise.resolve() : Promise.reject(new Error('lock lost')));
    const draining = primary.drain('pg02', FOREVER, check, stop.signal).then(() => (isDone = true));
    await eventually(() => standby.state === 'leaving');
    await stays(() => !isDone, 250);
    readers = { sessions: 0, oldest: undefined };
    await draining;
    assert.equal(standby.state, 'gone');
    isAlive = false;
    await eventually(() => standby.state === 'welcome');
  });

  it('a switchover marks no standby without readers, and asks none that runs an earlier release', async () => {
    readers = { sessions: 0, oldest: undefined };
    const [primary, standby] = [start('pg01'), start('pg02')];
    await primary.drain('pg03', FOREVER, stillWanted, stop.signal);
    assert.equal(primary.request, undefined);
    await primary.drain('pg02', FOREVER, stillWanted, stop.signal);
    assert.equal(standby.state, 'none');
  });

  it('a stop waits for drain-timeout at most, and readers return if it is called off', async () => {
    const standby = start('pg02', 200);
    assert.equal(standby.delaysStop(true), true);
    await eventually(() => !standby.delaysStop(true));
    assert.equal(standby.state, 'gone');
    standby.delaysStop(false);
    await eventually(() => standby.state === 'welcome');
  });

  it('a stop does not take a moment without sessions for the end of the readers', async () => {
    // PgBouncer has just closed its connections for a reload, and still has this standby in its list.
    readers = { sessions: 0, oldest: undefined };
    const standby = start('pg02');
    await stays(() => standby.delaysStop(true), 700);
    assert.equal(standby.state, 'leaving');
    readers = { sessions: 1, oldest: undefined };
    await stays(() => standby.delaysStop(true), 700);
    readers = { sessions: 0, oldest: undefined };
    await stays(() => standby.delaysStop(true), 700);
    await eventually(() => !standby.delaysStop(true), { limit: 500 });
  });

  /** pg02 restarts first, and then pg03. */
  function restartAt(phase: string, ofFirst: object = {}): void {
    const orders = [{ id: 'a.1', member: 'pg02', kind: 'restart' }];
    coordination = {
      moves: [],
      operations: [{ kind: 'restart', phase, spared: 'pg02', todo: ['pg02', 'pg03', 'pg01'], orders }],
      reports: [
        { name: 'pg02', state: 'standby', ...ofFirst },
        { name: 'pg03', state: 'standby' },
      ],
    };
    members.forEach((one) => one.wake());
  }

  it('a standby without readers spends its quiet time before its turn, but only while the other one serves', async () => {
    readers = { sessions: 0, oldest: undefined };
    const [first, second] = [start('pg02'), start('pg03')];
    restartAt('spare');
    await eventually(() => first.state === 'leaving');
    await stays(() => first.state === 'leaving', 2_000);
    await eventually(() => !first.delaysStop(true), { limit: 500 });
    first.delaysStop(false);
    restartAt('standby', { answer: { order: 'a.1' }, streams: false });
    await stays(() => second.state === 'welcome', 2_000);
    restartAt('standby', { answer: { order: 'a.1' }, streams: true });
    await eventually(() => first.state === 'welcome' && second.state === 'leaving');
    // The restart was cancelled.
    coordination = undefined;
    second.wake();
    await eventually(() => second.state === 'welcome');
  });

  it('a stop still waits for a reader that has come meanwhile', async () => {
    readers = { sessions: 0, oldest: undefined };
    const first = start('pg02');
    restartAt('spare');
    await eventually(() => first.state === 'leaving');
    await stays(() => first.state === 'leaving', 10_000);
    readers = { sessions: 1, oldest: 1_000 };
    await stays(() => first.delaysStop(true), 3_000);
  });

  it('a standby keeps its readers until its turn', async () => {
    const first = start('pg02');
    restartAt('spare');
    await stays(() => first.state === 'welcome', 2_000);
  });

  it('a stop no longer waits once the primary is lost', async () => {
    const standby = start('pg02');
    const waiting = standby.beforeStop(FOREVER, stop.signal);
    await eventually(() => standby.state === 'leaving');
    isPrimaryUp = false;
    standby.wake();
    await waiting;
    assert.equal(standby.delaysStop(true), false);
  });

  it('does not wait for clients that connect directly, once their early transactions have ended', () => {
    assert.equal(haveLeft({ sessions: 1, oldest: undefined }, 1_000, 0), false);
    assert.equal(haveLeft({ sessions: 1, oldest: 5_000 }, 6_000, 0), false);
    assert.equal(haveLeft({ sessions: 1, oldest: 100 }, 6_000, 0), true);
  });

  it('stores the mark as a role, which earlier releases obey and overwrite', () => {
    const whole = topologyOf('pg01');
    const members = whole.members.map((one) => (one.name === 'pg02' ? { ...one, draining: true } : one));
    const text = stored.stored({ ...whole, members });
    assert.deepEqual(text.match(/.{7}"draining"/g), ['"role":"draining"']);
    assert.deepEqual(stored.parse(Buffer.from(text), 'topology').members, members);
  });

  it('the last standby keeps its readers while its pgcm restarts, unless it stops streaming', () => {
    const replicas = (lag: number | undefined): readonly string[] => {
      const whole = topologyOf('pg01');
      const [primary = assert.fail(), standby = assert.fail()] = whole.members;
      const topology = {
        ...whole,
        members: [primary, { ...standby, role: 'unknown' as const, up: false, lag }],
      };
      const health = nextHealth(topology, new Map(), 1_000, 0);
      return routeView(parseAddress(primary.address), topology, health, 'none').replicas.map(
        ({ name }) => name,
      );
    };
    assert.deepEqual([replicas(0), replicas(undefined)], [['pg02'], []]);
  });

  it('pgcm leave waits until the readers are gone', async () => {
    const answers = ['2|700.5', '0|', '1|', ...Array<string>(5).fill('0|'), 'not asked for'];
    const system = {
      read: () => Promise.resolve(`${process.pid}\n/data\n1\n5433\n`),
      run: (_: string, args: readonly string[]) =>
        Promise.resolve(args.includes('5433') ? answers.shift() : 'NaN'),
    } as unknown as System;
    await untilReadersLeft(system, '/data', stop.signal);
    assert.deepEqual(answers, ['not asked for']);
  });

  it('the proxies use a draining standby only if readers have nowhere else to go', () => {
    const replicas = (fallback: ReplicaFallback, ...draining: readonly string[]): readonly string[] => {
      const whole = topologyOf('pg01');
      const members = whole.members.map((one) =>
        draining.includes(one.name) ? { ...one, draining: true } : one,
      );
      const topology = { ...whole, members };
      const health = nextHealth(topology, new Map(), 1_000, 0);
      const view = routeView(parseAddress(members[0]?.address ?? ''), topology, health, fallback);
      assert.equal(view.standbys.length, 2);
      return view.replicas.map(({ name }) => name);
    };
    assert.deepEqual(replicas('none', 'pg02'), ['pg03']);
    assert.deepEqual(replicas('primary', 'pg02', 'pg03'), ['pg01']);
    assert.deepEqual(replicas('none', 'pg02', 'pg03'), ['pg02', 'pg03']);
  });
});
