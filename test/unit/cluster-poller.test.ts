import assert from 'node:assert/strict';
import { setTimeout as delay } from 'node:timers/promises';
import { describe, it } from 'node:test';
import { monotonic } from '../../src/util/time/clock.js';
import { PacemakerPoller } from '../../src/managers/pacemaker/cluster-poller.js';
import { healthyTopology, viewOf } from '../fakes/manager.js';
import { eventually } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const view = viewOf(healthyTopology());

/**
 * The poller asks Pacemaker for the cluster state. A hint tells the poller about an event, such as an upcoming
 * switchover. The poller may then run its next poll earlier or later.
 */
describe('the code that polls the cluster manager', () => {
  it('pauses between polls for at least the duration of the last poll, even if clients are waiting', async () => {
    const looks: { began: number; ended: number }[] = [];
    const done = new AbortController();
    const poller = new PacemakerPoller({
      look: async () => {
        const began = monotonic();
        await delay(60);
        looks.push({ began, ended: monotonic() });
        if (looks.length === 4) done.abort();
        return view;
      },
      pollInterval: 10_000,
    });
    const running = poller.run(() => undefined, done.signal);
    await delay(1);
    // This hint requests one immediate poll, so the test ignores the first pause. The hint also cuts the poll interval
    // to 30 ms. The later pauses must still last 60 ms, because each poll takes 60 ms.
    poller.hint('clients-wait');
    await running;
    const pauses = looks.slice(1).map(({ began }, index) => began - (looks[index]?.ended ?? 0));
    assert.deepEqual(pauses.slice(1), [60, 60]);
  });

  it('stops polling for 2 s when the primary is about to move', async () => {
    const done = new AbortController();
    const began: number[] = [];
    const poller = new PacemakerPoller({ look: () => Promise.resolve(view), pollInterval: 100 });
    const running = poller.run((attempt) => began.push(attempt.began), done.signal);
    await eventually(() => began.length > 0);
    const restsFrom = monotonic();
    poller.hint('move-expected');
    await eventually(() => began.some((at) => at > restsFrom + 100));
    const next = began.find((at) => at > restsFrom + 100);
    assert.ok(
      next !== undefined && next - restsFrom === 2_000,
      `the next poll must begin 2 s after the hint: hint at ${restsFrom}, poll at ${String(next)}`,
    );
    // A second hint must not postpone the polls again.
    poller.hint('move-expected');
    const count = began.length;
    await eventually(() => began.length > count + 2, { limit: 5_000 });
    done.abort();
    await running;
  });

  it('polls again as soon as a hint asks for a poll', async () => {
    const done = new AbortController();
    let looks = 0;
    const poller = new PacemakerPoller({ look: () => Promise.resolve(view), pollInterval: 3_600_000 });
    poller.hint('move-expected');
    const running = poller.run(() => (looks += 1), done.signal);
    await eventually(() => looks === 1);
    poller.hint('publishing-failed');
    await eventually(() => looks === 2);
    done.abort();
    await running;
  });
});
