import assert from 'node:assert/strict';
import { it } from 'node:test';
import { SessionEndpoint, type SessionEndpointOptions } from '../../src/proxy/endpoints/session-endpoint.js';
import { Latest } from '../../src/util/tasks/latest.js';
import { eventually, stays } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

it('a session endpoint says within two seconds that it has become full, or has room again', async () => {
  let [isFull, reported]: [boolean, number | undefined] = [false, undefined];
  const done = (): Promise<void> => Promise.resolve();
  const endpoint = new SessionEndpoint({
    applier: {
      apply: done,
      reporting: (work: () => Promise<void>) => work(),
      reportFull: (limit: number | undefined) => (reported = limit),
    },
    bouncer: { resume: done },
    control: {
      endClosing: done,
      sessions: () => Promise.resolve({ direct: [1], carried: [] }),
      fullAt: () => Promise.resolve(isFull ? 50 : undefined),
    },
    ...{ routes: new Latest({}), pausing: new Latest(false), ready: done },
  } as unknown as SessionEndpointOptions);
  const stop = new AbortController();
  const running = endpoint.run(stop.signal);
  try {
    await stays(() => reported === undefined, 1_500);
    for (isFull of [true, false, true])
      await eventually(() => (reported === 50) === isFull, { limit: 2_000 });
    assert.equal(reported, 50);
  } finally {
    stop.abort();
    await running;
  }
});
