import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { PgcmError } from '../../src/domain/errors.js';
import { events } from '../../src/domain/events.js';
import { runPipeline } from '../../src/operations/switchover/pipeline.js';
import { FakeLog } from '../fakes/log.js';
import { errorsOf, leftovers, nothing, order, run } from '../fakes/switchover-run.js';
import { fail, FakeCluster } from '../fakes/switchover.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

describe('pgcm does not repeat the defects of its predecessor, pgsql-cluster-manager', () => {
  it('each clean-up step gets its full timeout, even if the switchover itself has timed out', async () => {
    const log = new FakeLog();
    const done: string[] = [];
    const undo = (name: string): object => ({
      name,
      timeout: () => 1_000,
      run: async (_context: object, signal: AbortSignal) => {
        await new Promise((resolve) => setTimeout(resolve, 600));
        assert.equal(
          signal.aborted,
          false,
          `the timeout of "${name}" must count from the start of that step, not from the start of the switchover`,
        );
        done.push(name);
      },
    });
    const ended = new AbortController();
    const result = await runPipeline(
      [
        { name: 'one', describe: () => '', undo: undo('undo one') as never, run: () => Promise.resolve() },
        {
          name: 'two',
          describe: () => '',
          undo: undo('undo two') as never,
          run: (_c, signal) => {
            ended.abort(new PgcmError('timed-out', "the command's own deadline"));
            return Promise.reject(signal.reason as Error);
          },
        },
      ],
      {},
      log,
      ended.signal,
    );
    assert.equal(result.failure?.step, 'two');
    assert.deepEqual(result.cleanupFailures, []);
    assert.deepEqual(done, ['undo two', 'undo one']);
  });

  it('a failed clean-up shows in the exit status, but does not keep clients paused', async () => {
    const cluster = new FakeCluster();
    cluster.faults.set('unmigrate', fail('internal', 'the CIB is read-only'));
    const outcome = await run(cluster);
    assert.equal(outcome.status, 6);
    assert.match(errorsOf(outcome), /unmigrate: .*CIB is read-only/);
    assert.ok(order(cluster).indexOf('resume') < order(cluster).indexOf('unmigrate'));
    assert.equal(
      cluster.locked,
      false,
      'the lock must be released even if an earlier clean-up step has failed',
    );
  });

  it('if a switchover is interrupted during the promotion, it logs the interrupt and completes the move', async () => {
    const cluster = new FakeCluster();
    const interrupt = new AbortController();
    cluster.onMove = () => {
      interrupt.abort(new PgcmError('aborted', 'SIGINT'));
      setTimeout(() => cluster.promote('pg02'), 50);
    };
    const outcome = await run(cluster, cluster.context(), interrupt.signal);
    const [told, ...more] = cluster.log.of(events.failoverInterrupted);
    assert.deepEqual([told?.['step'], more], ['migrate', []]);
    assert.match(told?.msg ?? '', /half-way.*second Ctrl-C/);
    assert.equal(outcome.status, 0, outcome.message);
    assert.deepEqual(leftovers(cluster), nothing);
  });

  it('if the failover lock is lost during the move, the log says what is left to do, and does not mention Ctrl-C', async () => {
    const cluster = new FakeCluster();
    cluster.onMove = () => {
      cluster.lockLost.abort(new PgcmError('lock-lost', 'the lease ended'));
      setTimeout(() => cluster.promote('pg02'), 50);
    };
    await run(cluster);
    const [told, ...more] = cluster.log.of(events.failoverInterrupted);
    assert.deepEqual([told?.['step'], more], ['migrate', []]);
    assert.match(
      told?.msg ?? '',
      /half-way; but the failover lock is lost, so the nodes will refuse further requests from this switchover; .*pgcm cleanup/,
    );
    assert.doesNotMatch(told?.msg ?? '', /Ctrl-C/);
  });

  const later = { resume: 'release', unmigrate: 'unmigrate', rejoin: 'rejoin', unlock: 'unlock' };
  for (const [deed, step] of Object.entries(later)) {
    it(`after an interrupt during "${step}", the log shows the remaining steps and their time limit`, async () => {
      const cluster = new FakeCluster();
      const interrupt = new AbortController();
      cluster.faults.set(deed, () => {
        interrupt.abort(new PgcmError('aborted', 'SIGINT'));
        return new Promise((resolve) => setTimeout(resolve, 20));
      });
      const outcome = await run(cluster, cluster.context(), interrupt.signal);
      assert.equal(outcome.status, 0, outcome.message);
      const [told, ...more] = cluster.log.of(events.failoverInterrupted);
      assert.deepEqual([told?.['step'], more], [step, []]);
      assert.match(String(told?.['at_most']), /^\d+(\.\d+)?s$/);
      assert.match(told?.msg ?? '', new RegExp(`remaining steps \\(${step}.*second Ctrl-C.*pause-expiry`));
      assert.deepEqual(leftovers(cluster), nothing);
    });
  }

  it('clients continue only on the new primary, and only after it accepts writes', async () => {
    const cluster = new FakeCluster();
    const primaryAtResume: string[] = [];
    cluster.faults.set('resume', () => {
      primaryAtResume.push(cluster.primary);
      return Promise.resolve();
    });
    cluster.onMove = () => {
      // etcd already has the address of the new primary, but that server is still in recovery.
      cluster.routes.put(cluster.addressOf('pg02'));
      cluster.primary = 'nobody';
      setTimeout(() => {
        cluster.primary = 'pg02';
        cluster.timeline += 1;
      }, 60);
    };
    assert.equal((await run(cluster)).status, 0);
    assert.deepEqual(
      primaryAtResume,
      ['pg02', 'pg02', 'pg02'],
      'clients must stay paused until the target accepts writes, even if the route has already changed',
    );
    assert.deepEqual(cluster.deeds.filter((d) => d.startsWith('resume')).toSorted(), [
      'resume app01 10.77.0.12',
      'resume pg01 10.77.0.12',
      'resume pg02 10.77.0.12',
      'resume pg03 10.77.0.12',
    ]);
  });
});
