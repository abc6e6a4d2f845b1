import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { BackgroundJob } from '../../src/util/tasks/background-job.js';
import { sleep } from '../../src/util/time/deadline.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

describe('a background job', () => {
  const work = (signal: AbortSignal) => sleep(100, signal);

  it('runs once at a time, and tells how each run has ended', async () => {
    const [job, ends] = [new BackgroundJob(), [] as unknown[]];
    const onEnd = (result: string, wasAborted: boolean) => ends.push([result, wasAborted, job.isRunning]);
    job.start(work, onEnd);
    job.start(() => assert.fail('a second run'));
    await job.done;
    job.start(work, onEnd);
    const ending = job.end();
    assert.equal(job.isRunning, true);
    await ending;
    assert.deepEqual(ends, [
      ['elapsed', false, false],
      ['aborted', true, false],
    ]);
    assert.equal(job.end(), undefined);
  });

  it('is free again after an error', async () => {
    const job = new BackgroundJob();
    job.start(() => Promise.reject(new Error('broken')));
    await assert.rejects(Promise.resolve(job.done), /broken/);
    assert.equal(job.isRunning, false);
  });
});
