import assert from 'node:assert/strict';
import { beforeEach, describe, it } from 'node:test';
import type { MappedBuffers } from '../../src/domain/cluster/preparation.js';
import { PgcmError } from '../../src/domain/errors.js';
import { cutShutdownNotice } from '../../src/operations/switchover/cut-shutdown.js';
import { pause } from '../../src/operations/switchover/steps/pause.js';
import { monotonic } from '../../src/util/time/clock.js';
import { Stage } from '../fakes/switchover-stage.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { assertHas } from '../fakes/switchover-run.js';

useVirtualTime({ limit: 120_000 });

const GB = 2 ** 30;

describe('a switchover whose pooled connections have touched many buffers', () => {
  let stage: Stage;
  beforeEach(() => void (stage = new Stage()));

  const phases = () => stage.requests.written.map(({ phase, attempt }) => `${phase} ${attempt}`);

  async function pauseWith(answer: () => MappedBuffers, options = {}): Promise<readonly [string, number]> {
    await stage.afterLock(options);
    const [proxy = assert.fail()] = (await stage.proxies.list()).proxies;
    stage.proxies.put({ ...proxy, backends: { pooled: [41, 42], sessions: [] } });
    const mappedBuffers = (pids: readonly number[]): Promise<MappedBuffers> => {
      assert.deepEqual(pids, [41, 42]);
      return Promise.resolve().then(answer);
    };
    Object.assign(stage.api('pg01'), { mappedBuffers });
    return stage.outcome(pause);
  }

  it('pauses briefly, lets clients work until the backends have exited, and checkpoints again', async () => {
    const began = monotonic();
    const [end, took] = await pauseWith(() => {
      if (phases().length === 0) return { bytes: 48 * GB, exiting: 0 };
      assert.deepEqual([[...stage.paused], stage.did('checkpoint')], [[], []]);
      return { bytes: 0, exiting: monotonic() - began < 5_000 ? 2 : 0 };
    });
    assert.deepEqual([end, phases(), stage.warnings], ['ok', ['pause 1', 'abort 1', 'pause 2'], []]);
    assert.ok(took >= 5_000 && took < 6_000, `${took} ms`);
    assert.deepEqual(stage.did('checkpoint'), ['pg01', 'pg01']);
  });

  it('goes on if a transaction outlasts the short pause, and does not wait for its backend', async () => {
    stage.answers('pause pg03', 'timed-out', 0);
    const [end, took] = await pauseWith(() => ({ bytes: 48 * GB, exiting: 0 }));
    assert.deepEqual([end, phases()], ['ok', ['pause 1', 'abort 1', 'pause 2']]);
    assert.ok(took < 1_000, `${took} ms`);
  });

  const unsupported = (): never => {
    throw new PgcmError('unsupported', 'unknown call');
  };
  for (const [when, answer, options] of [
    ['with few touched buffers', () => ({ bytes: GB, exiting: 1 }), {}],
    ['with --force', () => ({ bytes: 48 * GB, exiting: 0 }), { force: true }],
    ['on a primary of an earlier release', unsupported, {}],
  ] as const) {
    it(`pauses only once ${when}`, async () => {
      assert.equal((await pauseWith(answer, options))[0], 'ok');
      assert.deepEqual([phases(), stage.warnings], [['pause 1'], []]);
    });
  }
});

describe('the notice about a shutdown that was cut short', () => {
  for (const [cut, hasUnlogged, says] of [
    [{ during: 'exits', written: 0 }, true, { code: 'shutdown-cut-in-exits' }],
    [{ during: 'checkpoint', written: GB }, true, { code: 'shutdown-cut-by-unlogged', megabytes: 1_024 }],
    [{ during: 'checkpoint', written: GB }, false, { code: 'shutdown-cut-by-writes', megabytes: 1_024 }],
    [{ during: 'checkpoint', written: 2 ** 20 }, true, { code: 'shutdown-cut-by-slow-disk', megabytes: 1 }],
    [undefined, true, { code: 'shutdown-cut' }],
  ] as const) {
    it(`names the cause of ${JSON.stringify(cut)} ${hasUnlogged ? 'with' : 'without'} unlogged tables`, () => {
      assertHas([cutShutdownNotice('pg01', cut, hasUnlogged)], says);
    });
  }
});
