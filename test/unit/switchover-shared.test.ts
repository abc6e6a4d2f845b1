import assert from 'node:assert/strict';
import { beforeEach, describe, it } from 'node:test';
import { PgcmError } from '../../src/domain/errors.js';
import type { SwitchoverReport } from '../../src/domain/cluster/switchover.js';
import { errorsOf, run } from '../fakes/switchover-run.js';
import { fail, FakeCluster } from '../fakes/switchover.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

/**
 * In these tests, `pgcm supervise` runs on separate hosts (ops1 and ops2) instead of the database hosts. Patroni
 * clusters allow this setup. Each test tries to move the primary from pg01 to pg02 (the target).
 */
describe('a switchover in which any supervise process can act for the whole cluster', () => {
  let cluster: FakeCluster;
  beforeEach(() => {
    cluster = new FakeCluster();
  });

  const failover = (speakers: readonly string[], options = {}): Promise<SwitchoverReport> =>
    run(cluster, { ...cluster.context(options), apis: cluster.speakers(...speakers) });
  const asked = (): readonly string[] => cluster.deeds.filter((deed) => deed.startsWith('migrate'));
  /** The addresses of the servers on which clients continued after the pause. */
  const resumed = (): readonly (string | undefined)[] => [
    ...new Set(cluster.deeds.filter((deed) => deed.startsWith('resume')).map((deed) => deed.split(' ')[2])),
  ];

  /**
   * Simulates a supervise process that requests the move and dies before it can answer. The target is promoted a little
   * later.
   */
  const diesHalfWay = (speaker: string, next: () => Promise<void>): void => {
    let isDead = false;
    cluster.faults.set(`migrate via ${speaker}`, () => {
      if (isDead) return next();
      isDead = true;
      setTimeout(() => cluster.promote('pg02'), 200);
      return fail('unavailable', 'connection reset')();
    });
  };

  it('moves the primary', async () => {
    const { status, message } = await failover(['ops1', 'ops2']);
    assert.equal(status, 0, message);
    assert.deepEqual(asked(), ['migrate via ops1']);
  });

  it('sends the move request to the next supervise process if the first process is already dead', async () => {
    cluster.faults.set('migrate via ops1', fail('unavailable', 'connection refused'));
    const { status, message } = await failover(['ops1', 'ops2']);
    assert.equal(status, 0, message);
    assert.deepEqual(asked(), ['migrate via ops1', 'migrate via ops2']);
  });

  for (const code of ['no-primary', 'no-sync-standby'] as const) {
    it(`clients wait for the target if ops1 dies during the move and ops2 answers with the error ${code}`, async () => {
      diesHalfWay('ops1', fail('unavailable', 'connection refused'));
      cluster.faults.set('migrate via ops2', fail(code, 'the old primary stops'));
      const { status, message } = await failover(['ops1', 'ops2']);
      assert.equal(status, 0, message);
      assert.deepEqual(resumed(), ['10.77.0.12']);
    });
  }

  it('clients wait for the target if the only supervise process restarts during the move', async () => {
    let refusals = 3;
    diesHalfWay('ops1', () => {
      refusals -= 1;
      const isBack = refusals < 0;
      return fail(isBack ? 'no-primary' : 'unavailable', isBack ? 'it stops' : 'connection refused')();
    });
    const { status, message } = await failover(['ops1']);
    assert.equal(status, 0, message);
    assert.deepEqual(resumed(), ['10.77.0.12']);
  });

  it('clients continue at once on the old primary when the cluster manager refuses the move', async () => {
    cluster.faults.set('migrate via ops1', fail('refused', 'pg02 still has to replay 5 bytes'));
    const { status, message } = await failover(['ops1', 'ops2']);
    assert.equal(status, 4, message);
    assert.deepEqual(asked(), ['migrate via ops1']);
    assert.deepEqual(resumed(), ['10.77.0.11']);
  });

  it('clients stay paused while the cluster manager might still move the primary', async () => {
    cluster.onMove = () => undefined;
    cluster.faults.set('unmigrate', () =>
      Promise.reject(new PgcmError('conflict', 'Patroni has not decided')),
    );
    const report = await failover(['ops1', 'ops2'], { promoteTimeout: 50 });
    assert.equal(report.status, 5, report.message);
    assert.match(errorsOf(report), /pg01 accepts writes, but .* may still move the primary.*pause-expiry/);
    assert.deepEqual(resumed(), []);
  });
});
