import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { retry } from '../../src/util/time/retry.js';
import { until } from '../../src/util/time/until.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const never = new AbortController().signal;
const polling = { what: 'waiting', every: 1 };

describe('until', () => {
  it('checks until the check holds', async () => {
    let checks = 0;
    assert.equal(await until(() => (checks += 1) === 3, polling, never), true);
    assert.equal(checks, 3);
  });

  it('checks once even without any time', async () => {
    assert.equal(await until(() => true, { ...polling, limit: 0 }, never), true);
    assert.equal(await until(() => false, { ...polling, limit: 0 }, never), false);
  });

  it('names the wait that was interrupted', async () => {
    await assert.rejects(
      until(() => false, polling, AbortSignal.abort()),
      /waiting: interrupted/,
    );
  });
});

describe('retry', () => {
  it('throws the first error that is not worth another attempt', async () => {
    const errors = ['passing', 'passing', 'lasting', 'never seen'];
    const work = () => Promise.reject(new Error(errors.shift()));
    const isPassing = (error: unknown) => String(error).includes('passing');
    await assert.rejects(retry(work, { min: 1, max: 1 }, never, isPassing), /lasting/);
  });
});
