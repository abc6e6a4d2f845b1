import assert from 'node:assert/strict';
import { beforeEach, describe, it } from 'node:test';
import { parseAddress } from '../../src/domain/address.js';
import type { Topology } from '../../src/domain/cluster/topology.js';
import { addressOf } from '../../src/domain/cluster/cluster.js';
import { hasCode, PgcmError, type ErrorCode } from '../../src/domain/errors.js';
import { events } from '../../src/domain/events.js';
import type { PostgresInspection, WalSender } from '../../src/domain/checks/inspection.js';
import type { Mandate, MandateCheck, OnBehalfOf } from '../../src/domain/cluster/mandate.js';
import type { Postgres } from '../../src/domain/postgres.js';
import { sleep } from '../../src/util/time/deadline.js';
import { LocalBouncers } from '../../src/member/api/local-bouncers.js';
import { MandateGate } from '../../src/member/api/mandate-gate.js';
import { SuperviseNode } from '../../src/member/api/node-service.js';
import { FakeBouncer } from '../fakes/bouncer.js';
import { FakeLog } from '../fakes/log.js';
import { FakeManager, healthyTopology, member, viewOf } from '../fakes/manager.js';
import { FakeNode, inspection, mandate } from '../fakes/node.js';
import { eventually } from '../support/eventually.js';
import { FakeRoutes } from '../fakes/routes.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { spanOf } from '../../src/util/time/limits.js';

useVirtualTime();

const database = { host: '10.77.0.11', port: 5432, paused: false };

const never = new AbortController().signal;

const sender = (name: string, rest: Partial<WalSender> = {}): WalSender => ({
  name,
  address: undefined,
  state: 'streaming',
  syncState: 'sync',
  lag: 0,
  stale: undefined,
  ...rest,
});

class FakePostgres implements Postgres {
  readonly done: string[] = [];
  found: PostgresInspection = { ...must(inspection().postgres), senders: [sender('pg02')] };

  state = () => Promise.resolve({ inRecovery: this.found.inRecovery });
  probe = () =>
    Promise.resolve({ inRecovery: this.found.inRecovery, timeline: 7, takesWrites: !this.found.inRecovery });
  replication = () => Promise.resolve({ receiving: true, lag: 0 });
  senders = () => Promise.resolve(this.found.senders);
  inspect = () => Promise.resolve(this.found);
  checkpoint = () => this.#do('checkpoint', undefined);
  terminate = (olderThan: number) =>
    this.#do(`terminate ${olderThan}`, [{ pid: 1, user: 'app', age: olderThan }]);
  endSessions = () => this.#do('end sessions', []);
  dataDirectory = () => Promise.resolve('/data');

  #do<T>(what: string, answer: T): Promise<T> {
    this.done.push(what);
    return Promise.resolve(answer);
  }
}

/** Checks whether a request comes from `owner`, the holder of the failover lock. */
class FakeCheck implements MandateCheck {
  owner: OnBehalfOf = mandate;
  verified = 0;
  /** How long the next read of the lock takes, in ms. */
  slow = 0;
  /** Called during each read of the lock. */
  meanwhile: () => void = () => undefined;

  async verify(asked: OnBehalfOf, signal: AbortSignal): Promise<void> {
    this.verified += 1;
    const ms = this.slow;
    this.slow = 0;
    const { owner } = this;
    if (ms > 0) await sleep(ms, signal);
    this.meanwhile();
    if (nameOf(asked) !== nameOf(owner))
      throw new PgcmError('lock-lost', 'another switchover holds the failover lock');
  }
}

function nameOf(whom: OnBehalfOf): string | undefined {
  return typeof whom === 'object' ? whom.switchover : whom;
}

function must<T>(value: T | undefined): T {
  assert.ok(value !== undefined);
  return value;
}

const isCode = (code: ErrorCode) => (error: unknown) => hasCode(error, code);

describe('supervise as the server of the failover API', () => {
  let manager: FakeManager;
  let postgres: FakePostgres;
  let check: FakeCheck;
  let proxy: FakeNode;
  let proxyRuns: boolean;
  let keeper: { paused: boolean; pause: () => Promise<void>; resume: () => Promise<void> };
  let kept: string[];
  let recent: Topology | undefined;
  let expected: number;
  let demotions: number;
  let waited: number;
  let prepared: Mandate[];
  let log: FakeLog;
  let node: SuperviseNode;

  beforeEach(() => {
    manager = new FakeManager();
    postgres = new FakePostgres();
    check = new FakeCheck();
    proxy = new FakeNode();
    proxyRuns = true;
    kept = [];
    recent = undefined;
    expected = 0;
    demotions = 0;
    waited = 0;
    prepared = [];
    log = new FakeLog();
    keeper = {
      paused: false,
      pause: () => Promise.resolve(void kept.push('pause')),
      resume: () => Promise.resolve(void kept.push('resume')),
    };
    const reach = <T>(ask: () => Promise<T>): Promise<T> =>
      proxyRuns ? ask() : Promise.reject(new PgcmError('unavailable', 'nothing listens there'));
    const bouncers = new LocalBouncers({
      proxy: {
        healthCheck: () => reach(() => proxy.healthCheck()),
        pause: (order) => reach(() => proxy.pause({ ...order, timeout: spanOf(order.timeout) }, undefined)),
        resume: (target, timeout) => reach(() => proxy.resume(target, spanOf(timeout), undefined)),
      },
      keeper,
      bouncers: [
        new FakeBouncer([
          { ...database, name: 'shop', poolMode: 'session' },
          { ...database, name: 'other' },
          { ...database, name: 'standby', host: '10.77.0.13', poolMode: 'session' },
        ]),
      ],
      primary: () => parseAddress(database.host),
    });
    node = new SuperviseNode({
      manager,
      cluster: {
        recent: () => recent && viewOf(recent),
        known: () => parseAddress('10.77.0.12'),
        addressOf: (name, view = viewOf(healthyTopology())) => addressOf(view, name),
      },
      recordSeen: () => Promise.resolve(undefined),
      routes: new FakeRoutes(),
      bouncers,
      postgres,
      gate: new MandateGate(check, 3_000),
      onPrepared: (served) => prepared.push(served),
      onDemotion: () => void (demotions += 1),
      rejoin: { run: (_order, pass) => pass().then(() => ({ kind: 'streaming', already: false })) },
      promotion: {
        expect: () => void (expected += 1),
        happened: (ms) => {
          waited = ms;
          return Promise.resolve({ inRecovery: false, timeline: 9, takesWrites: true });
        },
      },
      log,
    });
  });

  const order = { timeout: 100, expiry: 1_000 };
  const acts: Record<string, (on: Mandate) => Promise<unknown>> = {
    pause: (on) => node.pause({ ...order, timeout: spanOf(order.timeout) }, on, never),
    resume: (on) => node.resume(undefined, 100, on, never),
    migrate: (on) => node.migrate(undefined, on, never),
    unmigrate: (on) => node.unmigrate(on, never),
    checkpoint: (on) => node.checkpoint(on, never),
    terminate: (on) => node.terminate({ olderThan: 30_000 }, on, never),
    endSessions: (on) => node.endSessions({ pids: [7], idleFor: 10, timeout: 50 }, on, never),
    rejoin: (on) =>
      node.rejoin(
        { primary: { name: 'pg02', address: parseAddress('10.77.0.12') }, timeout: 100 },
        on,
        never,
      ),
  };

  const deeds = (): unknown[] => [...proxy.calls, ...kept, ...manager.moved, ...postgres.done];

  for (const [name, act] of Object.entries(acts)) {
    it(`${name}: works for the holder of the failover lock, and does nothing for a switchover that has lost the lock`, async () => {
      await act(mandate);
      const before = deeds().length;
      check.owner = { ...mandate, switchover: 'another' };
      manager.requests.push(mandate.switchover);
      await assert.rejects(act(mandate), isCode('lock-lost'));
      assert.equal(deeds().length, before);
      assert.ok(manager.requests.includes(mandate.switchover));
    });
  }

  it('logs a health check failure once, and again if it recurs after a recovery', async () => {
    const unhealthy = async (): Promise<unknown[]> => {
      await node.healthCheck(never);
      return log.of(events.unhealthy).map(({ part, error }) => [part, error]);
    };
    assert.deepEqual(await unhealthy(), []);
    const { state } = postgres;
    postgres.state = () => Promise.reject(new PgcmError('unavailable', 'PostgreSQL does not run'));
    await unhealthy();
    assert.deepEqual(await unhealthy(), [['postgres', 'PostgreSQL does not run']]);
    manager.failure = new PgcmError('timed-out', 'crm_mon did not end');
    await unhealthy();
    assert.deepEqual((await unhealthy()).slice(1), [['pacemaker', 'crm_mon did not end']]);
    postgres.state = state;
    manager.failure = undefined;
    assert.equal((await unhealthy()).length, 2);
    manager.failure = new PgcmError('timed-out', 'crm_mon did not end');
    assert.equal((await unhealthy()).length, 3);
  });

  // A request normally carries the id of its switchover, which must match the id in the failover lock. But pgcm's
  // predecessor, pgsql-cluster-manager, never sends an id.
  it('requires a switchover id in pause and move requests, except while pgsql-cluster-manager holds the lock', async () => {
    const [pause, migrate] = [
      () => node.pause({ ...order, timeout: spanOf(order.timeout) }, undefined, never),
      () => node.migrate(undefined, undefined, never),
    ];
    for (const owner of [undefined, mandate]) {
      check.owner = owner;
      await assert.rejects(pause(), isCode('lock-lost'));
      await assert.rejects(migrate(), isCode('lock-lost'));
    }
    assert.deepEqual(deeds(), []);
    check.owner = 'unnamed-run';
    await pause();
    await migrate();
    assert.equal(deeds().length, 2);
    check.owner = undefined;
    // Even if nobody holds the lock, clients can be resumed, and a request to move the primary can be withdrawn.
    await node.resume(undefined, 100, undefined, never);
    await node.unmigrate(undefined, never);
  });

  // `pgcm failover` can die before it has restarted the old primary as a standby. Then `pgcm supervise` on the old
  // primary does the restart. For this, supervise must remember the switchover. See orphan-rejoin.test.ts.
  it('remembers the switchover that asks for a checkpoint, but only if that switchover holds the lock', async () => {
    check.owner = { ...mandate, switchover: 'another' };
    await assert.rejects(node.checkpoint(mandate, never), isCode('lock-lost'));
    assert.deepEqual(prepared, []);
    check.owner = mandate;
    await node.checkpoint(mandate, never);
    assert.deepEqual(prepared, [mandate]);
  });

  it('also remembers the switchover that asks to move the primary, because the checkpoint may have been skipped', async () => {
    check.owner = { ...mandate, switchover: 'another' };
    await assert.rejects(node.migrate(undefined, mandate, never), isCode('lock-lost'));
    assert.deepEqual(prepared, []);
    check.owner = mandate;
    // Even a failed move can stop the old primary, and supervise may then have to restart it. So supervise must
    // remember the switchover before it starts the move.
    manager.switchover = () => {
      assert.deepEqual(prepared, [mandate]);
      return Promise.resolve();
    };
    await node.migrate(undefined, mandate, never);
    manager.local = 'pg03';
    await node.migrate(undefined, mandate, never);
    assert.deepEqual(prepared, [mandate], 'a node that is not the primary must not remember the switchover');
    assert.equal(demotions, 1, 'onDemotion must be called only on the node of the primary');
  });

  it('reports a lost lock to a move request, even if the cluster manager fails before etcd answers', async () => {
    manager.localName = () => Promise.reject(new PgcmError('unavailable', 'the cluster manager is down'));
    await assert.rejects(node.migrate(undefined, mandate, never), isCode('unavailable'));
    check.owner = { ...mandate, switchover: 'another' };
    check.slow = 20;
    await assert.rejects(node.migrate(undefined, mandate, never), isCode('lock-lost'));
  });

  it('if the last check of the lock is more than 1 s old, checks the lock again before moving the primary', async () => {
    check.slow = 1_050;
    check.meanwhile = () => (check.owner = { ...mandate, switchover: 'another' });
    await assert.rejects(node.migrate(undefined, mandate, never), isCode('lock-lost'));
    assert.equal(check.verified, 2);
    assert.deepEqual(manager.moved, []);
  });

  it('moves the primary to the synchronous standby, or to the requested member if that member is synchronous', async () => {
    assert.equal((await node.migrate(undefined, mandate, never)).name, 'pg02');
    assert.equal((await node.migrate('pg02', mandate, never)).name, 'pg02');
    assert.deepEqual(manager.requests, [mandate.switchover, mandate.switchover]);
    await assert.rejects(node.migrate('pg03', mandate, never), isCode('no-sync-standby'));
    await assert.rejects(node.migrate('pg09', mandate, never), isCode('no-sync-standby'));
    assert.deepEqual(manager.moved, ['pg02', 'pg02']);
  });

  it('moves the primary only to a standby that PostgreSQL shows as streaming and synchronous', async () => {
    for (const senders of [
      [],
      [sender('pg02', { state: 'catchup' })],
      [sender('pg02', { syncState: 'async' })],
      [sender('pg03')],
    ]) {
      postgres.found = { ...postgres.found, senders };
      await assert.rejects(node.migrate(undefined, mandate, never), isCode('no-sync-standby'));
    }
    // If the application_name of a standby is not its node name, the standby is found by its address.
    postgres.found = { ...postgres.found, senders: [sender('walreceiver', { address: '10.77.0.12' })] };
    await node.migrate(undefined, mandate, never);
    assert.deepEqual(manager.moved, ['pg02']);
  });

  it('migrate: the primary uses its cached topology, but other nodes query the cluster manager', async () => {
    recent = healthyTopology();
    await node.migrate(undefined, mandate, never);
    assert.equal(manager.looks, 0);
    manager.local = 'pg03';
    await node.migrate(undefined, mandate, never);
    assert.equal(manager.looks, 1);
  });

  it('asks the cluster manager again before refusing a move, because the cached topology may be outdated', async () => {
    const before = healthyTopology();
    const pg03 = [sender('pg03')];
    postgres.found = { ...postgres.found, senders: pg03 };
    recent = before;
    manager.topology = {
      ...before,
      members: [member('pg01', { role: 'primary' }), member('pg03', { syncState: 'sync' })],
    };
    await node.migrate('pg03', mandate, never);
    recent = { ...before, quorum: false };
    await node.migrate('pg03', mandate, never);
    assert.deepEqual(manager.moved, ['pg03', 'pg03']);
  });

  it('requires quorum, a synchronous standby and exactly one primary for a switchover', async () => {
    const healthy = healthyTopology();
    for (const [topology, code] of [
      [{ ...healthy, quorum: false }, 'no-quorum'],
      [{ ...healthy, primary: { kind: 'none', why: 'demoting' } }, 'no-primary'],
      [{ ...healthy, primary: { kind: 'several', names: ['pg01', 'pg02'] } }, 'two-primaries'],
      [{ ...healthy, members: [member('pg01', { role: 'primary' }), member('pg02')] }, 'no-sync-standby'],
    ] as const) {
      manager.topology = topology;
      await assert.rejects(node.migrate(undefined, mandate, never), isCode(code));
    }
    assert.deepEqual(manager.moved, []);
  });

  it('delegates pausing and resuming to the local proxy if one is running', async () => {
    await node.pause(order, mandate, never);
    await node.resume(undefined, 100, mandate, never);
    assert.deepEqual(
      proxy.calls.map(([rpc]) => rpc),
      ['pause', 'resume'],
    );
    assert.deepEqual(kept, []);
    proxy.failure = new PgcmError('timed-out', 'a transaction stayed open');
    await assert.rejects(node.pause(order, mandate, never), isCode('timed-out'));
    assert.deepEqual(kept, []);
  });

  it('pauses PgBouncer directly if no proxy runs, and ends this pause even if a proxy has started in the meantime', async () => {
    proxyRuns = false;
    await node.pause(order, mandate, never);
    keeper.paused = true;
    proxyRuns = true;
    await node.resume(undefined, 100, mandate, never);
    assert.deepEqual(kept, ['pause', 'resume']);
    assert.deepEqual(
      proxy.calls.map(([rpc]) => rpc),
      ['resume'],
    );
  });

  it('inspects the cluster manager, PostgreSQL and PgBouncer, and reports which of them do not answer', async () => {
    const found = await node.inspect(never);
    assert.equal(found.proxy, 'pg01');
    assert.equal(found.manager?.topology.primary.kind, 'one');
    assert.deepEqual(found.problems, []);
    assert.deepEqual(found.bouncers, [
      { name: 'fake', error: '', sessionPooled: ['shop'], queryWaitTimeout: 120_000 },
    ]);
    manager.failure = new PgcmError('timed-out', 'crm_mon: killed');
    proxyRuns = false;
    const less = await node.inspect(never);
    assert.equal(less.proxy, '');
    assert.equal(less.manager, undefined);
    assert.deepEqual(less.postgres, postgres.found);
    assert.match(less.problems.join(), /crm_mon: killed/);
  });

  it('while an inspection is running, new inspect() calls wait, and then share a single new inspection', async () => {
    const { inspect } = postgres;
    let [asked, atOnce, most] = [0, 0, 0];
    postgres.inspect = async () => {
      asked += 1;
      atOnce += 1;
      most = Math.max(most, atOnce);
      await sleep(20, never);
      atOnce -= 1;
      return await inspect();
    };
    const first = node.inspect(never);
    await eventually(() => asked === 1);
    const impatient = node.inspect(AbortSignal.timeout(1));
    const later = Array.from({ length: 300 }, () => node.inspect(never));
    for (const found of await Promise.all([first, ...later]))
      assert.deepEqual(found.postgres, postgres.found);
    assert.match((await impatient).problems.join(), /the database server/);
    // The 300 callers share the answer of a second inspection, which began after their requests.
    assert.deepEqual([asked, most], [2, 1]);
    assert.deepEqual((await node.inspect(never)).problems, []);
    assert.equal(asked, 3);
  });

  it('returns from inspect() at the deadline even if the cluster manager does not answer', async () => {
    manager.inspect = () => new Promise(() => undefined);
    const { manager: found, problems, node: name } = await node.inspect(AbortSignal.timeout(50));
    assert.equal(found, undefined);
    assert.equal(name, 'pg01');
    assert.equal(problems.length, 1);
  });

  it('probe: on a standby, supervise takes a probe as a hint that a promotion will follow soon', async () => {
    await node.probe(0, never);
    assert.equal(expected, 0);
    postgres.found = { ...postgres.found, inRecovery: true };
    await node.probe(0, never);
    assert.equal(expected, 1);
    assert.equal(waited, 0);
  });

  it('probe: if the caller passes a wait time, a standby delays its answer until it has been promoted', async () => {
    postgres.found = { ...postgres.found, inRecovery: true };
    assert.equal((await node.probe(700, never)).timeline, 9);
    assert.equal(waited, 700);
    waited = 0;
    postgres.found = { ...postgres.found, inRecovery: false };
    assert.equal(
      (await node.probe(700, never)).inRecovery,
      false,
      'a primary must answer at once, without waiting for a promotion',
    );
    assert.equal(waited, 0);
  });
});
