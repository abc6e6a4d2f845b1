import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { PgcmError } from '../../src/domain/errors.js';
import { events } from '../../src/domain/events.js';
import type { OpenTransaction } from '../../src/domain/checks/inspection.js';
import { describeReport } from '../../src/operations/switchover/report.js';
import { assertRefused, errorsOf, leftovers, nothing, order, run } from '../fakes/switchover-run.js';
import { fail, FakeCluster } from '../fakes/switchover.js';
import { eventually, stays } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { Statement } from '../../src/domain/checks/statements.js';

useVirtualTime();

function transaction(age: number, state = 'active'): OpenTransaction {
  return {
    pid: 4711,
    user: 'app',
    database: 'shop',
    application: '',
    address: '',
    age,
    state,
    query: new Statement('SELECT 1'),
  };
}

/** A cluster whose proxy cannot pause while a transaction is open. */
function clusterWith(...transactions: readonly OpenTransaction[]): FakeCluster {
  const cluster = new FakeCluster();
  cluster.transactionsBlock = true;
  cluster.join('app01');
  cluster.transactions = transactions;
  return cluster;
}

/** How long each attempt allowed PgBouncer to wait for open transactions. */
function attempts({ requests }: FakeCluster): readonly number[] {
  return requests.written.filter(({ phase }) => phase === 'pause').map(({ timeout }) => timeout);
}

const logged = (cluster: FakeCluster, event: (typeof events)[keyof typeof events]): Promise<unknown> =>
  eventually(() => cluster.log.of(event).length > 0);

describe('a switchover while transactions are open', () => {
  it('does not wait for short transactions, and asks the primary nothing more while clients are paused', async () => {
    const cluster = clusterWith(transaction(20));
    cluster.transactionsBlock = false;
    const report = await run(cluster);
    assert.equal(report.status, 0, report.message);
    assert.deepEqual(cluster.log.of(events.blockersWaiting), []);
    const { deeds } = cluster;
    const between = deeds.slice(deeds.lastIndexOf('checkpoint pg01') + 1, deeds.indexOf('migrate via pg01'));
    assert.equal(between.lastIndexOf('inspect pg01'), 0, between.join());
  });

  for (const age of [300, 6_000]) {
    it(`pauses nobody until a report that began ${age} ms ago has ended`, async () => {
      const cluster = clusterWith(transaction(age));
      const running = run(cluster, cluster.context({ pauseTimeout: 5_000 }));
      await logged(cluster, events.blockersWaiting);
      await stays(() => !order(cluster).includes('pause'), 300);
      cluster.transactions = [];
      const report = await running;
      assert.equal(report.status, 0, report.message);
      assert.deepEqual(attempts(cluster), [300]);
    });
  }

  it('repeats the checkpoint after a long wait', async () => {
    const cluster = clusterWith(transaction(6_000));
    const running = run(cluster);
    await logged(cluster, events.blockersWaiting);
    await stays(() => !order(cluster).includes('pause'), 3_100);
    cluster.transactions = [];
    assert.equal((await running).status, 0);
    assert.equal(cluster.deeds.filter((deed) => deed === 'checkpoint pg01').length, 4);
  });

  it('gives up without a pause if a transaction becomes older than quiet-timeout', async () => {
    const cluster = clusterWith(transaction(6_000));
    const running = run(cluster);
    await logged(cluster, events.blockersWaiting);
    cluster.transactions = [transaction(30_000)];
    const report = await running;
    // Scripts rely on status 3 for a transaction that the check has already seen.
    assert.deepEqual([report.status, report.pause], [3, 0]);
    assertRefused(report, { code: 'blocker-too-old', pid: 4711 });
  });

  it('ends a transaction that reaches the age of --terminate-blockers during the wait', async () => {
    const cluster = clusterWith(transaction(6_000));
    const running = run(cluster, cluster.context({ terminateBlockers: 30_000 }));
    await logged(cluster, events.blockersWaiting);
    cluster.transactions = [transaction(30_000)];
    assert.equal((await running).status, 0);
    assert.deepEqual(cluster.transactions, []);
  });

  it('needs no --force and no quiet moment in a steady stream of transactions of 1 to 2 s', async () => {
    const cluster = clusterWith(transaction(1_500, 'idle in transaction'));
    cluster.transactionsBlock = false;
    const report = await run(cluster, cluster.context({ pauseTimeout: 5_000, quietTimeout: 3_600_000 }));
    assert.equal(report.status, 0, report.message);
  });

  it('resumes the clients after a failed attempt, tries a longer one, and reports both', async () => {
    const cluster = clusterWith(transaction(20));
    const running = run(cluster);
    await logged(cluster, events.pauseRetry);
    assert.deepEqual([...cluster.paused], []);
    cluster.transactions = [];
    const report = await running;
    assert.equal(report.status, 0, report.message);
    assert.deepEqual(attempts(cluster).slice(0, 2), [300, 600]);
    assert.equal(report.earlierPauses?.length, attempts(cluster).length - 1);
    assert.match(
      describeReport({ ...report, earlierPauses: [310], pause: 200 }),
      /paused 2 times, for 310ms, then 200ms/,
    );
    assert.deepEqual(leftovers(cluster), nothing);
  });

  it('names the blockers if even an attempt as long as pause-timeout fails', async () => {
    const cluster = clusterWith(transaction(6_000));
    const report = await run(cluster, cluster.context({ quietTimeout: 0, pauseTimeout: 1_000, force: true }));
    assert.deepEqual(attempts(cluster), [1_000], 'with --force, there is one attempt');
    assert.match(errorsOf(report), /app01 could not pause.*on pg01, pid 4711 .*--terminate-blockers/);

    const other = clusterWith(transaction(20, 'idle in transaction (aborted)'));
    const undone = await run(other);
    assert.deepEqual([undone.status, undone.code], [4, 'switchover-undone']);
    assert.deepEqual(attempts(other), [300, 600, 1_000]);
    assert.match(errorsOf(undone), /last of 3 attempts.*on pg01, pid 4711 .*aborted/);
    assert.deepEqual(leftovers(other), nothing);
  });

  it('tries again if a node without a proxy is busy', async () => {
    const cluster = clusterWith();
    let asked = 0;
    cluster.faults.set('pause pg03', () =>
      (asked += 1) === 1 ? Promise.reject(new PgcmError('timed-out', 'PAUSE timed out')) : Promise.resolve(),
    );
    assert.equal((await run(cluster)).status, 0);
    assert.deepEqual(attempts(cluster), [300, 600]);
  });

  it('makes no further attempt if clients could not be resumed', async () => {
    const cluster = clusterWith(transaction(20));
    cluster.faults.set('resume pg02', fail('refused', 'RESUME failed'));
    const report = await run(cluster);
    assert.equal(report.status, 6);
    assert.match(errorsOf(report), /RESUME failed/);
    assert.deepEqual(attempts(cluster), [300]);
  });

  it('can be interrupted between two attempts', async () => {
    const cluster = clusterWith(transaction(20));
    const interrupt = new AbortController();
    const running = run(cluster, cluster.context(), interrupt.signal);
    await logged(cluster, events.pauseRetry);
    interrupt.abort();
    assert.equal((await running).status, 130);
    assert.deepEqual(leftovers(cluster), nothing);
  });

  it('does not claim that nobody waited if some PgBouncers report no waits', async () => {
    const report = await run(clusterWith());
    assert.equal(report.longestWait, undefined);
  });
});
