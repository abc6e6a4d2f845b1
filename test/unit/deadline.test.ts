import assert from 'node:assert/strict';
import { getEventListeners } from 'node:events';
import { describe, it, mock } from 'node:test';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { hasCode, PgcmError } from '../../src/domain/errors.js';
import {
  abortError,
  runWithDeadline,
  sleep,
  withLinkedSignal,
  withTimeout,
} from '../../src/util/time/deadline.js';
import { useVirtualTime } from '../support/virtual-time.js';

export const needsRealTime = 'one test checks the garbage collection of the real AbortSignal.timeout';

const never = <T>(): Promise<T> => new Promise<T>(() => undefined);
const live = (): AbortSignal => new AbortController().signal;

/** Tests use this function because TypeScript wrongly assumes that `signal.aborted` never changes between two reads. */
const isAborted = (signal: AbortSignal | undefined): boolean => signal?.aborted === true;

describe('runWithDeadline', () => {
  useVirtualTime();

  it('returns the result, and removes its listeners from the signal', async () => {
    const signal = live();
    assert.equal(await runWithDeadline('x', 60_000, signal, () => Promise.resolve(5)), 5);
    assert.equal(getEventListeners(signal, 'abort').length, 0);
  });

  it('propagates the error if the callback rejects', async () => {
    const failure = new Error('broken');
    await assert.rejects(
      runWithDeadline('x', 60_000, live(), () => Promise.reject(failure)),
      failure,
    );
  });

  it('turns a synchronous exception in the callback into a rejection', async () => {
    const signal = live();
    const failure = new Error('broken');
    const work = (): Promise<void> => {
      throw failure;
    };
    await assert.rejects(runWithDeadline('x', 60_000, signal, work), failure);
    assert.equal(getEventListeners(signal, 'abort').length, 0);
  });

  it('times out and removes its listeners, even if the callback ignores the abort signal', async () => {
    const signal = live();
    let inner: AbortSignal | undefined;
    await assert.rejects(
      runWithDeadline('asking pg01', 5, signal, (given) => {
        inner = given;
        return never();
      }),
      (error) => hasCode(error, 'timed-out') && error.message === 'asking pg01: no answer within 5ms',
    );
    assert.equal(isAborted(inner), true);
    assert.ok(hasCode(inner?.reason, 'timed-out'));
    assert.equal(getEventListeners(signal, 'abort').length, 0);
  });

  it('rejects when the caller aborts, and says what was interrupted', async () => {
    const controller = new AbortController();
    const result = runWithDeadline('asking pg01', 60_000, controller.signal, () => never());
    controller.abort();
    await assert.rejects(
      result,
      (error) => hasCode(error, 'aborted') && error.message === 'asking pg01: interrupted',
    );
  });

  it('does not run the callback if the signal is already aborted', async () => {
    const work = mock.fn(() => Promise.resolve());
    await assert.rejects(runWithDeadline('x', 5, AbortSignal.abort(), work), { code: 'aborted' });
    assert.equal(work.mock.callCount(), 0);
  });

  it('propagates the abort reason unchanged if it is a PgcmError', () => {
    const reason = new PgcmError('lock-lost', 'the lock is gone');
    assert.equal(abortError(AbortSignal.abort(reason), 'x'), reason);
    assert.equal(abortError(AbortSignal.abort('other'), 'x').code, 'aborted');
  });

  it('works with a deadline that is too long for setTimeout', async () => {
    const answer = runWithDeadline('x', 2 ** 40, live(), async () => {
      await new Promise((resolve) => setTimeout(resolve, 20));
      return 'answer';
    });
    assert.equal(await answer, 'answer');
  });
});

describe('sleep', () => {
  useVirtualTime();

  it('returns `elapsed` when the time is over', async () => {
    const signal = live();
    assert.equal(await sleep(1, signal), 'elapsed');
    assert.equal(getEventListeners(signal, 'abort').length, 0);
  });

  it('returns early when the signal is aborted', async () => {
    const controller = new AbortController();
    const result = sleep(2 ** 40, controller.signal);
    controller.abort();
    assert.equal(await result, 'aborted');
    assert.equal(await sleep(60_000, controller.signal), 'aborted');
  });
});

describe('withLinkedSignal', () => {
  useVirtualTime();

  it('returns the result, and removes its listeners from both signals', async () => {
    const [one, other] = [live(), live()];
    assert.equal(await withLinkedSignal(one, other, () => Promise.resolve(5)), 5);
    await assert.rejects(withLinkedSignal(one, other, () => Promise.reject(new Error('broken'))));
    for (const signal of [one, other]) assert.equal(getEventListeners(signal, 'abort').length, 0);
  });

  for (const which of [0, 1]) {
    it(`aborts the callback if signal ${which + 1} of 2 is aborted before or during the call`, async () => {
      const reason = new PgcmError('aborted', 'enough');
      const sources = [new AbortController(), new AbortController()] as const;
      const reasonOf = withLinkedSignal(sources[0].signal, sources[1].signal, async (on) => {
        sources[which as 0 | 1].abort(reason);
        await sleep(60_000, on);
        return on.reason as unknown;
      });
      assert.equal(await reasonOf, reason);
      const again = withLinkedSignal(sources[0].signal, sources[1].signal, (on) =>
        Promise.resolve(on.aborted),
      );
      assert.equal(await again, true);
    });
  }
});

it('withTimeout fires even after a garbage collection', async () => {
  const signal = withTimeout(live(), 200);
  await sleep(1, live());
  setFlagsFromString('--expose-gc');
  runInNewContext('gc()');
  assert.equal(await sleep(10_000, signal), 'aborted');
});
