import assert from 'node:assert/strict';
import { beforeEach, describe, it } from 'node:test';
import type { NodeApi } from '../../src/domain/cluster/node-api.js';
import { PgcmError } from '../../src/domain/errors.js';
import { events } from '../../src/domain/events.js';
import { warmTarget } from '../../src/operations/switchover/preparations.js';
import { checkupWith } from '../fakes/checkup.js';
import { Stage } from '../fakes/switchover-stage.js';
import { FakeLog } from '../fakes/log.js';
import { assertHas, never, order, run } from '../fakes/switchover-run.js';
import { FakeCluster } from '../fakes/switchover.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const cached = [{ tablespace: 1_663, database: 5, node: 16_384, parts: [0, 7] }];

describe('the preparations for a switchover', () => {
  let cluster: FakeCluster;
  let calls: string[];
  let log: FakeLog;
  beforeEach(() => {
    [cluster, calls, log] = [new FakeCluster(), [], new FakeLog()];
    for (const name of cluster.names) {
      cluster.inspections.set(name, ({ manager = assert.fail(), ...found }) => ({
        ...found,
        manager: { ...manager, topology: { ...manager.topology, handsOver: true } },
      }));
    }
  });

  function switchOver(failure?: PgcmError, options = {}) {
    const context = cluster.context(options);
    const apis = context.apis.map((api, index): NodeApi => ({
      ...api,
      prepareMove: (work) => {
        assert.ok(!order(cluster).includes('pause'), `${work.task} has come after the pause`);
        calls.push(`${work.task} ${cluster.names[index]} ${work.cached.length}`);
        return failure ? Promise.reject(failure) : Promise.resolve(work.task === 'list-cache' ? cached : []);
      },
    }));
    return run(cluster, { ...context, apis, log });
  }

  const warnings = () => log.lines.filter(({ event }) => event === events.preparationError);

  it("carry the primary's cache to the target, and fill the WAL segment last", async () => {
    assert.equal((await switchOver()).status, 0);
    assert.deepEqual(calls, [
      ...['flush pg01 0', 'flush pg02 0', 'list-cache pg01 0', 'load-cache pg02 1'],
      ...['fill-most pg01 0', 'ready-wal pg02 0', 'fill-rest pg01 0'],
    ]);
  });

  it('leave the cache alone with --no-checkpoint', async () => {
    assert.equal((await switchOver(undefined, { checkpointTimeout: 'skip' })).status, 0);
    assert.deepEqual(calls, ['flush pg01 0', 'flush pg02 0', 'ready-wal pg02 0', 'fill-rest pg01 0']);
  });

  it('give the cache more time on a larger server', async () => {
    const limits = async (value: string): Promise<readonly unknown[]> => {
      const checkup = checkupWith({ settings: [{ name: 'shared_buffers', value }] });
      const stage = new Stage().native();
      const native = stage.inspections.get('pg01') ?? assert.fail();
      stage.inspections.set('pg01', (found) => ({ ...native(found), checkup }));
      const given: unknown[] = [];
      const prepareMove: NodeApi['prepareMove'] = (_work, _mandate, limit) =>
        Promise.resolve(cached).finally(() => given.push(limit));
      for (const api of stage.state.apis) Object.assign(api, { prepareMove });
      await stage.afterLock();
      await warmTarget(stage.state, never);
      return given;
    };
    assert.deepEqual(await limits('128MB'), [10_000, 10_000]);
    assert.deepEqual(await limits('64GB'), [138_000, 138_000]);
  });

  it('may fail, which is only a warning', async () => {
    const { status, findings } = await switchOver(new PgcmError('timed-out', 'too slow'));
    assert.equal(status, 0);
    assertHas(findings, { code: 'move-not-prepared', task: 'list-cache', error: /too slow/ });
    assert.equal(warnings().length, 4);
  });

  it('are left out in silence on members of an earlier release', async () => {
    assert.equal((await switchOver(new PgcmError('unsupported', 'unknown call'))).status, 0);
    assert.deepEqual(warnings(), []);
  });

  it('end the switchover if it has lost its lock', async () => {
    assert.notEqual((await switchOver(new PgcmError('lock-lost', 'another holder'))).status, 0);
    assert.deepEqual([cluster.primary, order(cluster).includes('pause')], ['pg01', false]);
  });
});
