import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { describe, it } from 'node:test';
import { monotonic } from '../../src/util/time/clock.js';
import { startAwakeTimer } from '../../src/util/time/awake-timer.js';
import { blockFor, useVirtualTime } from '../support/virtual-time.js';

export const needsRealTime = 'one test needs an answer that waits in a real socket';

/** Blocks the process, as if it was frozen or got no CPU time. */
function holdUp(ms: number): void {
  const end = monotonic() + ms;
  while (monotonic() < end);
}

describe('a timeout for answers from other hosts', () => {
  useVirtualTime();

  it('fires at its deadline, and not before', async () => {
    const start = monotonic();
    await new Promise<void>((resolve) => startAwakeTimer(40, resolve));
    assert.equal(monotonic() - start, 40);
  });

  it('counts a pause of any length as one step', async () => {
    const ended = new Promise<void>((resolve) => startAwakeTimer(40, resolve));
    blockFor(5_000);
    const resumedAt = monotonic();
    await ended;
    assert.equal(monotonic() - resumedAt, 30);
  });

  it('does not fire after it was cancelled, even if its deadline has passed', async () => {
    let came = 0;
    const takeBack = startAwakeTimer(20, () => came++).cancel;
    blockFor(40);
    takeBack();
    await new Promise((resolve) => setTimeout(resolve, 40));
    assert.equal(came, 0);
  });
});

describe('a timeout for an answer on a real socket', () => {
  it('does not fire until the process has read the answers that arrived while it was blocked', async () => {
    const server = createServer((socket) => socket.write('here'));
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    const socket: Socket = connect((server.address() as AddressInfo).port, '127.0.0.1');
    try {
      await once(socket, 'connect');
      const order: string[] = [];
      socket.on('data', () => order.push('answer'));
      const end = new Promise<void>((resolve) =>
        startAwakeTimer(30, () => {
          order.push('blame');
          resolve();
        }),
      );
      holdUp(150);
      await end;
      assert.deepEqual(order, ['answer', 'blame']);
    } finally {
      socket.destroy();
      server.close();
    }
  });
});
