import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Load } from '../faults/load.js';
import { eventually } from '../support/eventually.js';
import { Cluster } from './cluster.js';
import { FailoverRun } from './failover-run.js';

const patroni = { ttl: 20, loop_wait: 5, retry_timeout: 5, synchronous_mode: false };

/** These tests always use Debian 13, which has Patroni 4. For synchronous replication, see patroni.test.ts. */
describe('Patroni 4 with asynchronous replication', () => {
  let cluster: Cluster;
  let tables = 0;
  before(async () => {
    cluster = await Cluster.up('t-patroni-4', { cluster: 'patroni', release: 'trixie', patroni });
  });
  after(() => cluster.down());

  /** Runs `work` while clients write. Fails if a client gets an error, or if an acknowledged write is lost. */
  async function withoutLoss(work: () => Promise<void>): Promise<void> {
    tables += 1;
    const load = await Load.start(cluster, `load_${tables}`);
    try {
      await load.untilAllRun(20_000);
      await work();
      await load.untilAllRun(60_000);
      await load.stop();
      assert.deepEqual(load.failures(), []);
      assert.deepEqual(await load.lost(), [], 'acknowledged writes are lost');
    } finally {
      load.kill();
    }
  }

  const failover = (...args: string[]): Promise<FailoverRun> =>
    FailoverRun.start(cluster.playground, 'client01', ...args);

  async function standbys(): Promise<readonly [string, string]> {
    const [one = '', other = ''] = (await cluster.view()).standbys;
    return [one, other];
  }

  it('moves the primary to the requested standby', async () => {
    const [target] = await standbys();
    await withoutLoss(async () => {
      const run = await failover('--to', target);
      assert.equal(await run.status(), 0, run.text);
    });
    assert.equal(await cluster.primary(), target);
    await cluster.heal();
    await cluster.assertCalm();
  });

  it('keeps the old primary if WAL replay is stuck on the target standby', async () => {
    const [old, [target]] = [await cluster.primary(), await standbys()];
    // Freeze the process that replays WAL. pg_wal_replay_pause() is not enough, because Patroni resumes the replay.
    const signalReplay = (name: string): Promise<string> =>
      cluster.output(target, 'pkill', `-${name}`, '-f', '^postgres: .*startup recovering');
    await signalReplay('STOP');
    try {
      await withoutLoss(async () => {
        const run = await failover('--to', target);
        assert.notEqual(await run.status(), 0, run.text);
      });
    } finally {
      await signalReplay('CONT');
    }
    assert.equal(await cluster.primary(), old);
    await cluster.assertCalm();
  });

  for (const host of ['app01', 'app02']) {
    it(`completes a switchover even if pgcm supervise on ${host} is killed while Patroni moves the primary`, async () => {
      const [old, [target]] = [await cluster.primary(), await standbys()];
      const log = '/var/log/node/patroni.log';
      const requests = async (): Promise<string> =>
        (await cluster.run(old, 'grep', '-c', 'received switchover request', log)).stdout;
      const before = await requests();
      await withoutLoss(async () => {
        const run = await failover('--to', target);
        await eventually(async () => run.ended || (await requests()) !== before, {
          limit: 30_000,
          what: 'Patroni has logged the request to move the primary',
        });
        await cluster.output(host, 'kill', '-KILL', await cluster.pid(host, 'pgcm-supervise'));
        assert.equal(await run.status(), 0, run.text);
      });
      assert.equal(await cluster.primary(), target);
      await cluster.heal();
      await cluster.assertCalm();
    });
  }
});
