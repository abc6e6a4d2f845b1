import assert from 'node:assert/strict';
import { it } from 'node:test';
import { hasCode } from '../../src/domain/errors.js';
import { runUnlessHung } from '../../src/util/time/cpu-wait.js';
import { sleep, untilAborted } from '../../src/util/time/deadline.js';
import { blockFor, useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

for (const [share, seconds] of [
  [0, 1],
  [0.75, 4],
  [1, 8],
] as const) {
  it(`work with a limit of 1 s hangs after ${seconds} s if the process waits ${100 * share} % of the time for a processor`, async () => {
    const began = performance.now();
    const hanging = (on: AbortSignal): Promise<void> => untilAborted(on).then(() => on.throwIfAborted());
    await assert.rejects(
      runUnlessHung('a login', 1_000, new AbortController().signal, hanging, () => share * performance.now()),
      (error) => hasCode(error, 'timed-out'),
    );
    assert.equal(Math.round((performance.now() - began) / 100), 10 * seconds);
  });
}

it('a pause of the whole machine does not count', async () => {
  const work = async (on: AbortSignal): Promise<string> => {
    await sleep(10, on);
    blockFor(5_000);
    return sleep(300, on);
  };
  assert.equal(await runUnlessHung('a login', 1_000, new AbortController().signal, work, () => 0), 'elapsed');
});
