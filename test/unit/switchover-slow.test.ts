import assert from 'node:assert/strict';
import { beforeEach, describe, it } from 'node:test';
import type { Coordination } from '../../src/domain/cluster/coordination.js';
import type { NodeApi } from '../../src/domain/cluster/node-api.js';
import { TEST_FLUSHES } from '../../src/domain/cluster/preparation.js';
import type { SwitchoverContext, SwitchoverOptions } from '../../src/operations/switchover/context.js';
import { monotonic } from '../../src/util/time/clock.js';
import { sleep } from '../../src/util/time/deadline.js';
import { checkupWith, MEGABYTE, memberReport } from '../fakes/checkup.js';
import { assertRefused, errorsOf, leftovers, nothing, order, run } from '../fakes/switchover-run.js';
import { fail, FakeCluster, hang } from '../fakes/switchover.js';
import { useVirtualTime } from '../support/virtual-time.js';
import type { Limit } from '../../src/domain/time.js';
import { limitOfOption } from '../support/limits.js';

useVirtualTime({ limit: 300_000 });

const LIMIT = 4_000;

let setOption: string | undefined;

function administratorSets(option?: string): void {
  setOption = option;
}

function configured(
  option: `${'checkpoint' | 'catch-up' | 'rejoin' | 'handover'}-timeout`,
  span = LIMIT,
): Limit {
  return limitOfOption(option, span, option === setOption ? 'set' : 'default');
}

describe('a switchover with slow disks or much data', () => {
  let cluster: FakeCluster;
  let [flushes, roundTrip, handover] = [[0, 0], 0, 0];
  let backlog: () => number;
  beforeEach(() => {
    [cluster, flushes, roundTrip, backlog] = [new FakeCluster(), [0, 0], 0, () => 0];
    administratorSets();
    for (const name of cluster.names) {
      cluster.inspections.set(name, ({ manager = assert.fail(), ...found }) => ({
        ...found,
        manager: { ...manager, topology: { ...manager.topology, handsOver: true } },
        checkup: checkupWith({ replays: [{ name: 'pg02', address: '', backlog: backlog(), delay: 0 }] }),
      }));
    }
  });

  function switchOver(options: Partial<SwitchoverOptions> = {}, more: Partial<SwitchoverContext> = {}) {
    const limits = {
      checkpointTimeout: configured('checkpoint-timeout'),
      catchUpTimeout: configured('catch-up-timeout'),
      rejoinTimeout: configured('rejoin-timeout'),
      handoverTimeout: configured('handover-timeout', 1_000),
    };
    const context = cluster.context({ ...limits, pauseExpiry: 25_000, promoteTimeout: 25_000, ...options });
    const apis = context.apis.map((api, index): NodeApi => ({
      ...api,
      async prepareMove({ task }, _mandate, _timeout, signal) {
        await sleep(roundTrip + (task === 'flush' ? TEST_FLUSHES * (flushes[index] ?? 0) : 0), signal);
        return [];
      },
      migrate(member, mandate, ...rest) {
        handover = mandate?.handover ?? 0;
        return api.migrate(member, mandate, ...rest);
      },
    }));
    return run(cluster, { ...context, apis, ...more });
  }

  async function isRefused(why: RegExp | Record<string, unknown>, status = 3): Promise<void> {
    const report = await switchOver();
    if (why instanceof RegExp) assert.match(errorsOf(report), why);
    else assertRefused(report, why);
    assert.deepEqual(
      [report.status, order(cluster).includes('pause'), leftovers(cluster)],
      [status, false, nothing],
    );
  }

  async function succeeds(...given: Parameters<typeof switchOver>): Promise<void> {
    const { status, message } = await switchOver(...given);
    assert.equal(status, 0, message);
  }

  function checkpointsTake(...times: number[]): void {
    cluster.faults.set('checkpoint', (on) => sleep(times.shift() ?? 0, on).then(() => undefined));
  }

  it('is refused if the pause would expire, and works with the value that it advises', async () => {
    flushes = [0, 500];
    await isRefused({
      code: 'flushes-outlast-pause',
      hosts: ['pg02'],
      took: 500,
      option: 'pause-expiry',
      limit: 25_000,
      seconds: 43,
    });
    await succeeds({ pauseExpiry: 65_000, promoteTimeout: 65_000 });
    await succeeds({ force: true });
  });

  it('does not take a slow network for a slow disk', async () => {
    roundTrip = 1_500;
    await succeeds();
    assert.equal(handover, 1_000);
  });

  it('gives the shutdown more time, unless handover-timeout is set', async () => {
    flushes = [50, 50];
    await succeeds();
    assert.ok(handover >= 2_000);
    administratorSets('handover-timeout');
    await succeeds();
    assert.equal(handover, 1_000);
  });

  it('waits for long checkpoints, and repeats them while they get shorter', async () => {
    checkpointsTake(60_000, 30_000, 500);
    await succeeds();
    assert.equal(cluster.deeds.filter((deed) => deed.startsWith('checkpoint')).length, 3);
  });

  it('is refused if the checkpoints stay longer than the pause', async () => {
    checkpointsTake(30_000, 30_000);
    await isRefused({ code: 'checkpoint-outlasts-pause', hosts: ['pg01'], took: 30_000 });
  });

  it('is refused after a checkpoint-timeout that is set, unless it is forced', async () => {
    administratorSets('checkpoint-timeout');
    cluster.faults.set('checkpoint', hang);
    await isRefused({ code: 'checkpoint-unfinished' });
    await succeeds({ force: true });
  });

  it('is refused if the primary finds its checkpoint stalled, or falls silent', async () => {
    cluster.faults.set('checkpoint', fail('timed-out', 'no progress for 2m0s'));
    await isRefused({ code: 'checkpoint-unfinished', error: /no progress for 2m0s/ });
    cluster.faults.set('checkpoint', hang).set('probe', hang);
    await isRefused({ code: 'checkpoint-unfinished', error: /no progress for 4s/ });
  });

  it('asks for the checkpoint again if a question has timed out', async () => {
    let calls = 0;
    cluster.faults.set('checkpoint', () =>
      ++calls > 1 ? Promise.resolve() : fail('timed-out', 'reading the lock')(),
    );
    await succeeds();
  });

  /** The target needs three times the limit. */
  function replayChangesBy(megabytes: number): void {
    let [rounds, left] = [0, 1_000];
    cluster.faults.set('prepare', async (on) => {
      backlog = () => (left += megabytes) * MEGABYTE;
      cluster.targetState = ++rounds > 3 ? 'ready' : 'replaying';
      if (rounds <= 3) await sleep(LIMIT, on);
    });
  }

  it('waits for a target that catches up', async () => {
    replayChangesBy(-10);
    await succeeds();
  });

  it('gives up a target that falls behind', async () => {
    replayChangesBy(10);
    await isRefused(/still replaying/, 4);
  });

  it('obeys a catch-up-timeout that is set', async () => {
    administratorSets('catch-up-timeout');
    replayChangesBy(-10);
    await isRefused(/still replaying/, 4);
  });

  for (const [member, status] of [
    ['pg01', 0],
    ['pg03', 6],
  ] as const) {
    it(`ends with ${status} if the old primary pg01 is late, and ${member} reports progress`, async () => {
      let rounds = 0;
      cluster.faults.set('rejoin', (on) => (++rounds > 2 ? Promise.resolve() : hang(on)));
      const read = (): Promise<Coordination> => {
        const reports = rounds === 0 ? [] : [memberReport(member, { progress: `at ${monotonic()}` })];
        return Promise.resolve({ members: [], moves: [], maintenance: false, reports });
      };
      const report = await switchOver({}, { coordination: { read } });
      assert.equal(report.status, status, report.message);
    });
  }
});
