import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { statusFindings } from '../../src/checks/findings/all.js';
import type { LockBlocker } from '../../src/domain/checks/checkup.js';
import type { OpenTransaction } from '../../src/domain/checks/inspection.js';
import { judge, type HealthVerdict } from '../../src/domain/checks/verdict.js';
import type { BouncerPool } from '../../src/domain/routing/bouncer.js';
import type { PoolQueue } from '../../src/domain/routing/pool-waits.js';
import { Episodes } from '../../src/notify/episodes.js';
import { messageOf } from '../../src/notify/message.js';
import { QueueWatch } from '../../src/proxy/pools/queue-watch.js';
import { sleep } from '../../src/util/time/deadline.js';
import { assertFound } from '../support/found.js';
import { FakeBouncer } from '../fakes/bouncer.js';
import { checkupWith } from '../fakes/checkup.js';
import { healthyFacts, withInspection } from '../fakes/facts.js';
import { FakeCluster } from '../fakes/switchover.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { Statement } from '../../src/domain/checks/statements.js';

useVirtualTime();

const pool = { database: 'shop', user: 'app', clientsWaiting: 40, servers: 2, longestWait: 12_000 };

describe('a proxy that watches a queue', () => {
  /** Returns what it publishes within 25 s, as `second:wait`. */
  async function reports(at: (second: number) => Partial<BouncerPool>, pausedUntil = 0): Promise<string> {
    const { signal } = new AbortController();
    let second = 1;
    const watch = new QueueWatch({
      endpoint: 'pooled',
      bouncers: [new FakeBouncer()],
      isPaused: () => second <= pausedUntil,
    });
    const all: string[] = [];
    for (; second <= 25; second += 1) {
      await sleep(1_001, signal);
      const [before, pools] = [watch.lasting.value, [{ ...pool, poolMode: undefined, ...at(second) }]];
      await watch.look(signal, () => Promise.resolve(pools));
      const { value } = watch.lasting;
      if (value !== before) all.push(`${second}:${value ? Math.round(value.longestWait / 1_000) : 'none'}`);
    }
    return all.join(' ');
  }

  it('reports a long wait, rarely renews it, and withdraws it at once', async () => {
    assert.equal(
      await reports((second) => ({ longestWait: second < 23 ? second * 1_000 : 5 })),
      '10:10 20:20 23:none',
    );
  });

  it('ignores one that moves quickly', async () => {
    assert.equal(await reports(() => ({ longestWait: 700 })), '');
  });

  it('does not count a pause or a hold', async () => {
    assert.equal(await reports((second) => ({ longestWait: second * 1_000 }), 20), '');
  });

  it('notices clients that give up and return', async () => {
    assert.equal(await reports((second) => ({ longestWait: (second % 3) * 1_000 })), '10:1 20:2');
  });

  it('times the logins that PgBouncer does not', async () => {
    assert.equal(await reports(() => ({ longestWait: 0, servers: 0 })), '11:10 21:20');
  });
});

describe('the finding about clients that wait', () => {
  const open = (pid: number, age: number): OpenTransaction => ({
    ...{ pid, age, user: 'app', database: 'shop', application: '', address: '10.0.0.9' },
    ...{ state: 'active', query: new Statement('SELECT secret') },
  });
  const blocker = (parts: Partial<LockBlocker> = {}): LockBlocker => ({
    ...open(7, 60_000),
    kind: 'transaction',
    gid: '',
    waiters: [1, 2, 8],
    ...parts,
  });

  async function verdict(
    queue: Partial<PoolQueue>,
    blockers: readonly LockBlocker[],
    age = 13_000,
    member = 'pg01',
  ): Promise<HealthVerdict> {
    const cluster = new FakeCluster();
    const [proxy = assert.fail()] = (await cluster.proxies.list()).proxies;
    const slowQueues = [{ ...pool, endpoint: 'pooled', ...queue }];
    cluster.proxies.put({ ...proxy, slowQueues, backends: { pooled: [1, 2], sessions: [] } });
    const transactions = [open(9, 90_000), open(1, age), open(2, age)];
    const facts = withInspection((await healthyFacts(cluster)).facts, member, (node) => ({
      ...node,
      postgres: node.postgres && { ...node.postgres, transactions },
      checkup: checkupWith({ blockers }),
    }));
    return judge(statusFindings(facts).filter(({ kind }) => kind === 'clients-wait'));
  }
  const finds = async (
    code: string,
    values: Record<string, unknown>,
    ...given: Parameters<typeof verdict>
  ): Promise<void> => assertFound((await verdict(...given)).findings, [code, ['app01'], values]);

  it('names the oldest blocker of that pool', () =>
    finds(
      'pool-locked-by-transaction',
      { clientsWaiting: 40, endpoint: 'pooled', blocker: { pid: 7, member: 'pg01' } },
      {},
      [blocker({ pid: 9, age: 90_000, waiters: [5] }), blocker(), blocker({ pid: 6, age: 20_000 })],
    ));

  it('is a notification, without the statement', async () => {
    const [{ findings }, episodes] = [await verdict({}, [blocker()]), new Episodes()];
    for (const now of [0, 20_000, 40_000]) episodes.see(findings, now);
    const message = messageOf(
      { event: 'problem', findings: episodes.begun([]) },
      { host: 'pg01', cluster: '' },
      'https://chat.example.com/hooks/x',
    );
    assert.match(message, /critical\): clients-wait/);
    assert.ok(message.includes(findings[0]?.wayOut ?? assert.fail()));
    assert.doesNotMatch(message, /secret/);
  });

  it('names a prepared transaction', () =>
    finds('pool-locked-by-prepared', { blocker: { gid: 'tx-1' } }, {}, [
      blocker({ kind: 'prepared', gid: 'tx-1' }),
    ]));

  it('looks on the standbys for readers', () =>
    finds(
      'pool-locked-by-replay',
      { blocker: { member: 'pg03' } },
      { endpoint: 'read-only' },
      [blocker({ kind: 'replay' })],
      13_000,
      'pg03',
    ));

  it('explains a wait without a lock', async () => {
    await finds('pool-occupied', { blocker: { pid: 1 } }, {}, []);
    await finds('pool-exhausted', { servers: 2 }, {}, [blocker({ age: 50 })], 100);
    await finds('pool-exhausted', { servers: 0 }, { endpoint: 'session', servers: 0 }, [blocker()]);
  });

  it('reports shorter waits only if the pool stands still', async () => {
    assertFound((await verdict({ longestWait: 3_000 }, [], 500)).findings);
    await finds('pool-occupied', { blocker: { pid: 1 } }, { longestWait: 3_000 }, []);
    await finds(
      'pool-locked-by-transaction',
      { blocker: { pid: 7 } },
      { longestWait: 3_000 },
      [blocker()],
      2_000,
    );
  });
});
