import assert from 'node:assert/strict';
import { createServer, type AddressInfo, type Server } from 'node:net';
import { afterEach, beforeEach, describe, it, mock } from 'node:test';
import { HostWatch } from '../../src/member/observing/host-watch.js';
import { eventually } from '../support/eventually.js';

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
    // Simulates a host that is down: a TCP connection to this broadcast address never gets an answer from any host.
    watch.watch({ host: '255.255.255.255', port });
    assert.equal(watch.state, 'unknown');
    await eventually(() => watch.isQuiet);
    await eventually(() => watch.state === 'silent');
    assert.ok(watch.isQuiet);
    watch.watch(undefined);
    assert.ok(!watch.isQuiet);
    assert.equal(watch.state, 'unknown');
  });

  it('resets the state of the host to "unknown" after the local pgcm process was frozen', async () => {
    watch.watch({ host: '255.255.255.255', port });
    await eventually(() => watch.state === 'silent');
    const now = performance.now.bind(performance);
    mock.method(performance, 'now', () => now() + 60_000);
    await eventually(() => frozen.length > 0);
    assert.equal(watch.state, 'unknown');
    assert.ok((frozen[0] ?? 0) >= 60_000);
  });
});
