import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sleep } from '../../src/util/time/deadline.js';
import { SharedQuestions } from '../../src/util/tasks/shared-questions.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const never = new AbortController().signal;

/**
 * SharedQuestions coalesces identical requests ("questions"). While a request is in flight, new callers wait. When that
 * request ends, one more request is sent, and all waiting callers get its answer.
 */
test('a caller gets an answer even if an earlier caller has given up', async () => {
  const questions = new SharedQuestions();
  let answer = (text: string): void =>
    assert.fail(`no question was asked yet, so "${text}" cannot be answered`);
  const first = questions.ask('role', never, () => new Promise<string>((resolve) => (answer = resolve)));
  await sleep(0, never);

  const impatient = new AbortController();
  const second = questions.ask('role', impatient.signal, () => Promise.resolve('second'));
  impatient.abort();
  await assert.rejects(second, /interrupted/);

  const third = questions.ask('role', never, () => Promise.resolve('third'));
  const fourth = questions.ask('role', never, () => Promise.resolve('fourth'));
  answer('first');
  assert.deepEqual(await Promise.all([first, third, fourth]), ['first', 'third', 'third']);
});
