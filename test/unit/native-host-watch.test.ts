import assert from 'node:assert/strict';
import { createServer, Socket, type AddressInfo, type Server } from 'node:net';
import { afterEach, beforeEach, describe, it, mock } from 'node:test';
import { HostWatch } from '../../src/member/observe/host-watch.js';
import { eventually } from '../support/eventually.js';
import { blockFor, useVirtualTime } from '../support/virtual-time.js';

useVirtualTime({ limit: 90_000 });

/** Simulates a host that is down: from now on, no attempt to connect gets an answer. */
function loseAllPackets(): void {
  mock.method(Socket.prototype, 'connect', function (this: Socket) {
    return this;
  });
}

describe('watching the host of the primary', () => {
  let server: Server;
  let port: number;
  let watch: HostWatch;
  let stop: AbortController;
  let running: Promise<void>;
  let frozen: number[];
  beforeEach(async () => {
    server = createServer((socket) => socket.destroy());
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    ({ port } = server.address() as AddressInfo);
    frozen = [];
    watch = new HostWatch(300, () => undefined, (span) => frozen.push(span)); // oxfmt-ignore
    stop = new AbortController();
    running = watch.run(stop.signal);
  });
  afterEach(async () => {
    mock.restoreAll();
    stop.abort();
    await running;
    server.close();
  });

  it('distinguishes a program that is down from a host that is down', async () => {
    watch.watch({ host: '127.0.0.1', port });
    await eventually(() => watch.state === 'answers');
    await new Promise((resolve) => server.close(resolve));
    await eventually(() => watch.state === 'refuses');
    loseAllPackets();
    watch.watch({ host: '127.0.0.2', port });
    assert.equal(watch.state, 'unknown');
    await eventually(() => watch.isQuiet);
    await eventually(() => watch.state === 'silent');
    assert.ok(watch.isQuiet);
    watch.watch(undefined);
    assert.ok(!watch.isQuiet);
    assert.equal(watch.state, 'unknown');
  });

  it('resets the state of the host to "unknown" after the local pgcm process was frozen', async () => {
    loseAllPackets();
    watch.watch({ host: '127.0.0.2', port });
    await eventually(() => watch.state === 'silent');
    blockFor(60_000);
    await eventually(() => frozen.length > 0);
    assert.equal(watch.state, 'unknown');
    assert.ok((frozen[0] ?? 0) >= 60_000);
  });
});
