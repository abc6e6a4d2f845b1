import assert from 'node:assert/strict';
import { getEventListeners } from 'node:events';
import { describe, it } from 'node:test';
import { PgcmError } from '../../src/domain/errors.js';
import { abortError } from '../../src/util/time/deadline.js';
import { runServices, type Service } from '../../src/util/tasks/service-group.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const aborted = (signal: AbortSignal): Promise<void> =>
  new Promise((resolve) => {
    if (signal.aborted) resolve();
    else signal.addEventListener('abort', () => resolve(), { once: true });
  });

/** A service that runs until it is stopped, and then calls `atEnd`. */
function untilStopped(name: string, atEnd: (signal: AbortSignal) => void | Promise<void>): Service {
  return {
    name,
    async run(signal) {
      await aborted(signal);
      await atEnd(signal);
    },
  };
}

describe('a group of services', () => {
  it('stops all services when its signal is aborted, and reports no failure', async () => {
    const controller = new AbortController();
    const ended: string[] = [];
    const group = runServices(
      [untilStopped('a', () => void ended.push('a')), untilStopped('b', () => void ended.push('b'))],
      controller.signal,
    );
    controller.abort();
    assert.deepEqual(await group, []);
    assert.deepEqual(ended, ['a', 'b']);
    assert.equal(getEventListeners(controller.signal, 'abort').length, 0);
  });

  it('stops the remaining services when one fails, and waits for them to finish', async () => {
    const error = new Error('broken');
    let cleanedUp = false;
    const failures = await runServices(
      [
        untilStopped('slow', async () => {
          await new Promise((resolve) => setTimeout(resolve, 20));
          cleanedUp = true;
        }),
        { name: 'broken', run: () => Promise.reject(error) },
      ],
      new AbortController().signal,
    );
    assert.deepEqual(failures, [{ service: 'broken', error }]);
    assert.equal(cleanedUp, true);
  });

  it('treats a service that ends by itself as failed', async () => {
    const failures = await runServices(
      [{ name: 'early', run: () => Promise.resolve() }, untilStopped('b', () => undefined)],
      new AbortController().signal,
    );
    assert.deepEqual(
      failures.map(({ error }) => /early exited unexpectedly/.test(String(error))),
      [true],
    );
  });

  it('ignores abort errors during shutdown, but reports other errors', async () => {
    const controller = new AbortController();
    const error = new PgcmError('unavailable', 'the lease was not revoked');
    const group = runServices(
      [
        untilStopped('interrupted', (signal) => {
          throw abortError(signal, 'waiting');
        }),
        untilStopped('failed', () => {
          throw error;
        }),
      ],
      controller.signal,
    );
    controller.abort();
    assert.deepEqual(await group, [{ service: 'failed', error }]);
  });

  it('passes the abort reason to its services', async () => {
    const controller = new AbortController();
    const reason = new PgcmError('aborted', 'interrupted by SIGTERM');
    let seen: unknown;
    const group = runServices(
      [untilStopped('a', (signal) => void (seen = signal.reason))],
      controller.signal,
    );
    controller.abort(reason);
    await group;
    assert.equal(seen, reason);
  });

  it('ends immediately if the signal is already aborted', async () => {
    assert.deepEqual(await runServices([untilStopped('a', () => undefined)], AbortSignal.abort()), []);
  });
});
