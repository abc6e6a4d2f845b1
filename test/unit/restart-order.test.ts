import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { EMPTY_SPEC } from '../../src/domain/operations/spec.js';
import { Orders, type OrdersOptions } from '../../src/member/act/orders.js';
import type { View } from '../../src/member/decide/decide.js';
import { SharedState, type SharedStateOptions } from '../../src/member/shared.js';
import { plan } from '../../src/operations/plan.js';
import type { World } from '../../src/operations/planning.js';
import { sleep } from '../../src/util/time/deadline.js';
import { FakeEntitlements } from '../fakes/entitlements.js';
import { FakeLog } from '../fakes/log.js';
import { SimulatedCluster } from '../fakes/operated-cluster.js';
import { operationOf } from '../support/operations.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { memberReport, serialiseReport } from '../../src/adapters/etcd/stores/cluster/member-records.js';
import { failedLogins } from '../../src/domain/problems/members/reports.js';
import { UNCODED, type Problem } from '../../src/domain/problems/problem.js';
import { memberReport as reportOf } from '../fakes/checkup.js';

useVirtualTime({ limit: 70_000 });

const members = ['a', 'b', 'c'];

/** What the planner does after an hour. The primary is a. */
function after(fields: object, answering = ''): string {
  const reports = members.map((name) => ({
    ...{ name, state: name === 'a' ? 'primary' : 'standby', streams: name !== 'a' },
    answer: name === answering ? { order: '1', problem: '' } : undefined,
  }));
  const next = plan({
    operation: operationOf('restart', { todo: members, ...fields }),
    ...{ members, spec: EMPTY_SPEC, reports, primary: 'a', entitled: ['b'], waited: 3_600_000 },
  } as unknown as World);
  if (next.kind !== 'step') return next.kind;
  return next.operation.orders.map(({ kind, member }) => `${kind} ${member}`).join() || next.operation.phase;
}

describe('the checkpoints before the restart of a standby', () => {
  const asked = (member: string): object => ({
    ...{ phase: 'spare', spared: 'c' },
    orders: [{ id: '1', member, kind: 'confirm' }],
  });

  it('come in order, and may take any time', () => {
    assert.equal(after({ phase: 'next' }), 'confirm a');
    assert.equal(after(asked('a')), 'wait');
    assert.equal(after(asked('a'), 'a'), 'confirm c');
    assert.equal(after(asked('c')), 'wait');
    assert.equal(after(asked('c'), 'c'), 'restart c');
  });

  it('do not wait for a former primary', () => {
    assert.equal(after(asked('b')), 'confirm c');
  });

  function member(checkpoint: (signal: AbortSignal) => Promise<unknown>): {
    orders: Orders;
    given: object[];
  } {
    const given: object[] = [operationOf('restart', asked('a'))];
    const orders = new Orders({
      ...{ member: 'a', shared: { coordination: { operations: given } }, server: { checkpoint } },
      ...{ task: { keepOnly: () => undefined }, log: new FakeLog(), onAnswer: () => undefined },
    } as unknown as OrdersOptions);
    orders.keep({ record: 'good', local: 'primary' } as View);
    return { orders, given };
  }

  it('are answered even if they fail', async () => {
    const { orders } = member(() => setTimeout(1_000).then(() => assert.fail('no login')));
    await setTimeout(500);
    assert.equal(orders.open?.kind, 'confirm');
    await setTimeout(1_000);
    assert.equal(orders.answer?.problem, '');
  });

  it('are given up with their order', async () => {
    let result = '';
    const { orders, given } = member(async (signal) => (result = await sleep(10_000, signal)));
    given.pop();
    orders.wake();
    await setTimeout(1);
    assert.equal(result, 'aborted');
  });
});

describe('a restart while the primary admits nobody', () => {
  const LOST_MEMORY = failedLogins({ cause: 'lost-memory' });
  const RIDDLE = failedLogins({ cause: 'faulty', detail: 'a riddle' });

  function restart(unserved: Problem | undefined, request: object = {}): string {
    const cluster = new SimulatedCluster();
    cluster.unserved = unserved;
    const { result, problem } = cluster.run({ kind: 'restart', ...request });
    assert.deepEqual(cluster.harms, []);
    const { turns, why, isCurable } = problem?.values ?? {};
    const values = JSON.stringify({ turns, isCurable, why });
    return `${result} [${cluster.actions.map((action) => action.split(' ')[0]).join()}] ${values}`;
  }

  it('begins with the primary if that is the known cure', () => {
    assert.match(restart(LOST_MEMORY), /^done \[restart-primary,restart,restart\]/);
    assert.match(restart(LOST_MEMORY, { flags: ['dry-run'] }), /\[\] \{"turns":\[\{"name":"a","how":"alone"/);
  });

  it('ends no session for an unknown error, unless it is forced', () => {
    assert.match(restart(RIDDLE), /^refused \[\]/);
    assert.ok(restart(RIDDLE).includes(`"isCurable":false,"why":${JSON.stringify(RIDDLE)}`));
    assert.match(restart(failedLogins({ cause: 'damaged' })), /^refused \[\].*"isCurable":false/);
    assert.match(restart(RIDDLE, { flags: ['force'] }), /^done \[restart-primary,restart,restart\]/);
  });

  it('stops nothing on the word of 0.6.0, unless it is forced', () => {
    const of060 = (unserved: string): Problem | undefined => {
      const stored = { ...JSON.parse(serialiseReport(reportOf('a'))), unserved } as object;
      return memberReport.parse(Buffer.from(JSON.stringify(stored)), 'key').unserved;
    };
    for (const text of [
      'PostgreSQL cannot begin a session: could not open shared memory segment "/PostgreSQL.1" (SQLSTATE 58P01)',
      'PostgreSQL lacks the processes, memory or files for a new session: no fork',
    ]) {
      assert.match(restart(of060(text)), /^refused \[\]/);
      assert.match(restart(of060(text), { flags: ['force'] }), /^done \[restart-primary,restart,restart\]/);
    }
    assert.equal(of060('the disk of /wal (wal) hangs')?.code, UNCODED);
  });

  it('stops no standby that could not connect again', () => {
    assert.match(restart(LOST_MEMORY, { members: ['c'] }), /^refused \[\].*"isCurable":true/);
  });

  it('keeps the role for the primary while its restart advances, and no longer', async () => {
    let tell: (found: object) => void = () => undefined;
    const shared = new SharedState({
      member: 'b',
      record: { follow: () => Promise.resolve() },
      coordination: { follow: (listener: typeof tell) => Promise.resolve(void (tell = listener)) },
      memory: { read: () => Promise.resolve(undefined), write: () => Promise.resolve() },
      ...{ heardAt: () => performance.now(), onChange: () => undefined },
    } as unknown as SharedStateOptions);
    await shared.run(new AbortController().signal);
    const store = new FakeEntitlements();
    store.put({
      system: '7',
      counter: 1,
      primary: 'a',
      timeline: 1,
      highest: 1,
      claim: undefined,
      entitled: new Map([['a', 0n]]),
    });
    shared.see(store.reading);
    const operations = [operationOf('restart', { phase: 'alone', from: 'a' })];
    const returning = (...reports: object[]): string | undefined => {
      tell({ members: [], moves: [], operations, reports: reports.map((one) => ({ name: 'a', ...one })) });
      return shared.returning;
    };
    assert.equal(returning({}), 'a');
    await setTimeout(10_000);
    assert.equal(returning({ progress: 'more' }), 'a');
    await setTimeout(10_000);
    assert.equal(shared.returning, 'a');
    await setTimeout(6_000);
    assert.equal(shared.returning, undefined);
    assert.equal(returning({ problem: 'it does not start' }), undefined);
    assert.equal(returning(), undefined);

    operations[0] = operationOf('restart', { phase: 'in-place', from: 'a' });
    assert.equal(returning({ progress: 'last', problem: 'it does not start' }), 'a');
    await setTimeout(20_000);
    assert.equal(returning(), 'a');
    await setTimeout(11_000);
    assert.equal(shared.returning, undefined);
  });

  it('goes on after a failover that has come first', () => {
    const orders = [{ id: '1', member: 'b', kind: 'restart-primary' }];
    assert.equal(after({ phase: 'alone', from: 'b', orders }), 'next');
  });
});
