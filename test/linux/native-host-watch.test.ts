import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer, Socket, type AddressInfo, type Server } from 'node:net';
import { afterEach, beforeEach, describe, it, mock, type TestContext } from 'node:test';
import { listen } from '../../src/adapters/grpc/listen.js';
import { HostWatch } from '../../src/member/observe/primary/host-watch.js';
import { answerTime } from '../../src/member/observe/primary/second-opinion.js';
import { sleep } from '../../src/util/time/deadline.js';
import { eventually } from '../support/eventually.js';
import { blockFor, useVirtualTime } from '../support/virtual-time.js';

useVirtualTime({ limit: 90_000 });

/** Simulates a host that is down: from now on, no attempt to connect gets an answer. */
function loseAllPackets(): void {
  losePackets(() => true);
}

/** From now on, the attempts to connect that `isLost` chooses get no answer. */
function losePackets(isLost: (port: number) => boolean): void {
  const connect = Reflect.get(Socket.prototype, 'connect') as (to: { port: number }) => Socket;
  mock.method(Socket.prototype, 'connect', function (this: Socket, to: { port: number }) {
    return isLost(to.port) ? this : connect.call(this, to);
  });
}

/** Linux admits one connection more than the backlog. */
const QUEUE_PLACES = 512;

/**
 * Starts a program that listens on a port, but accepts no connection.
 * @param taken how many places in its queue other clients have taken
 */
async function stuckProgram(t: TestContext, taken = 0) {
  const script = `const server = require('net').createServer().listen(0, '127.0.0.1', () => {
    require('fs').writeSync(1, String(server.address().port));
    process.kill(process.pid, 'SIGSTOP');
  })`;
  const child = spawn(process.execPath, ['-e', script], { stdio: ['ignore', 'pipe', 'ignore'] });
  t.after(() => child.kill('SIGKILL'));
  const target = { host: '127.0.0.1', port: Number(await once(child.stdout, 'data')) };
  child.unref();
  // The kernel would drop these attempts too, but the virtual clock would wait for them.
  let free = QUEUE_PLACES - taken;
  losePackets((to) => to === target.port && child.signalCode === null && free-- <= 0);
  return { child, target };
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

  const withOtherPort = (other: number) =>
    (watch.network = {
      others: () => [],
      otherPorts: () => [other],
      etcdHeardAt: () => 0,
      answerTime: () => 0,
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

  it('does not take a host for silent because its program is too slow to accept', async (t) => {
    const { child, target } = await stuckProgram(t);
    const second = new HostWatch(300, () => undefined, () => undefined); // oxfmt-ignore
    running = Promise.all([running, second.run(stop.signal)]).then(() => undefined);
    // Three of them run only etcd, and make no probes.
    const others = [target, ...Array.from({ length: 4 }, () => ({ host: '127.0.0.1', port }))];
    for (const one of [watch, second]) {
      one.network = {
        others: () => others,
        otherPorts: () => [port],
        etcdHeardAt: () => performance.now(),
        answerTime: () => 0,
      };
      one.watch(target);
    }
    for (let round = 0; round < 120; round += 1) {
      // A stall of this process does not empty that queue.
      if (round % 20 === 0) blockFor(1_000);
      await sleep(500, stop.signal);
      assert.deepEqual([watch.state, second.state], ['answers', 'answers']);
    }
    assert.ok(watch.pgcmSilentFor >= 60_000 && watch.presentFor >= 60_000);
    child.ref();
    child.kill('SIGKILL');
    await once(child, 'exit');
    await sleep(300, stop.signal);
    assert.deepEqual([watch.state, watch.pgcmSilentFor < 300], ['refuses', true]);
  });

  it('sees through a queue that others have filled, with one connection to another port in two seconds', async (t) => {
    const { target } = await stuckProgram(t, QUEUE_PLACES);
    let connections = 0;
    server.on('connection', () => (connections += 1));
    withOtherPort(port);
    watch.watch(target);
    await sleep(300, stop.signal);
    for (let round = 0; round < 200; round += 1) {
      await sleep(100, stop.signal);
      assert.deepEqual([watch.state, watch.isQuiet], ['answers', false]);
    }
    assert.ok(connections <= 11, `${connections} connections`);
    loseAllPackets();
    await sleep(2_500, stop.signal);
    assert.equal(watch.state, 'silent');
  });

  it('takes no refusal of another port for a sign of life', async (t) => {
    server.close();
    withOtherPort(port);
    watch.watch((await stuckProgram(t, QUEUE_PLACES)).target);
    await sleep(500, stop.signal);
    assert.equal(watch.state, 'silent');
  });

  it('takes new WAL for a sign of life, unless it may have been under way at a power loss', async (t) => {
    const statesUnderWal = async (rounds: number, pause: number) => {
      const states = new Set();
      for (let round = 0; round < rounds; round += 1) {
        await sleep(pause, stop.signal);
        states.add(watch.state);
        watch.noteWal();
      }
      return [...states];
    };
    watch.watch((await stuckProgram(t, QUEUE_PLACES - 80)).target);
    await eventually(() => watch.state === 'answers');
    assert.deepEqual(await statesUnderWal(240, 50), ['answers']);
    assert.deepEqual(await statesUnderWal(10, 1_900), ['answers']);
    watch.watch({ host: '127.0.0.1', port });
    await sleep(3_000, stop.signal);
    loseAllPackets();
    assert.deepEqual(await statesUnderWal(4, 1_000), ['silent']);
  });

  it('knows how far the program is behind with accepting its probes', async (t) => {
    const waiting: Socket[] = [];
    const slow = createServer({ allowHalfOpen: true }, (socket) => waiting.push(socket));
    await once(slow.listen(0, '127.0.0.1'), 'listening');
    t.after(() => slow.close());
    t.after(() => waiting.forEach((socket) => socket.destroy()));
    watch.watch({ host: '127.0.0.1', port: (slow.address() as AddressInfo).port });
    const secondsAfterAccepting = async (count: number) => {
      for (const socket of waiting.splice(0, count)) socket.destroy();
      await sleep(50, stop.signal);
      return Math.floor(watch.pgcmSilentFor / 1_000);
    };
    await sleep(15_000, stop.signal);
    assert.equal(await secondsAfterAccepting(0), 15);
    assert.equal(await secondsAfterAccepting(95), 6);
    assert.equal(await secondsAfterAccepting(waiting.length), 0);
  });

  // A standby of 0.4.0 notices a stuck primary only when that queue is full.
  it("the queue of pgcm's port has as many places as in 0.4.0", async (t) => {
    const api = await listen('127.0.0.1:0', () => undefined, stop.signal);
    t.after(() => api.close());
    const row = execFileSync('ss', ['-Hltn', `sport = :${api.port}`], { encoding: 'utf8' });
    assert.equal(Number(row.split(/\s+/)[2]) + 1, QUEUE_PLACES);
  });

  it('finds a host silent in time, even if its queue was nearly full', async (t) => {
    withOtherPort(port);
    watch.watch((await stuckProgram(t)).target);
    await sleep(50_000, stop.signal);
    loseAllPackets();
    await sleep(500, stop.signal);
    assert.equal(watch.state, 'silent');
  });

  it('takes no early answer of another port for a sign of life at the end of a long silence-timeout', async (t) => {
    watch.silence = 10_000;
    withOtherPort(port);
    watch.watch((await stuckProgram(t, QUEUE_PLACES - 30)).target);
    await sleep(5_000, stop.signal);
    loseAllPackets();
    await sleep(12_100, stop.signal);
    assert.equal(watch.state, 'silent');
  });

  it('asks no other port while the program accepts its probes', async () => {
    const otherPorts = mock.fn(() => []);
    watch.network = { ...withOtherPort(port), otherPorts };
    watch.watch({ host: '127.0.0.1', port });
    for (let round = 0; round < 20; round += 1) {
      await sleep(500, stop.signal);
      assert.ok(watch.pgcmSilentFor < 1_100);
    }
    assert.equal(otherPorts.mock.callCount(), 0);
  });

  it('a freeze of this process is noted, and does not hide that the program is stuck', async (t) => {
    withOtherPort(port);
    watch.watch((await stuckProgram(t)).target);
    await sleep(55_000, stop.signal);
    assert.ok(watch.presentFor >= 55_000);
    blockFor(12_000);
    await eventually(() => frozen.length > 0 && watch.state === 'answers');
    assert.ok(watch.pgcmSilentFor >= 67_000 && watch.presentFor < 1_000);
  });

  it('finds a host silent in time, however long it has answered', async () => {
    watch.watch({ host: '127.0.0.1', port });
    await sleep(40_000, stop.signal);
    loseAllPackets();
    await sleep(500, stop.signal);
    assert.equal(watch.state, 'silent');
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

describe('a silent primary, and the own network', () => {
  /** @returns how long after the start of a fault the primary counts as silent, in steps of 100 ms */
  async function verdictAfter(
    reaches: (host: string, time: number) => boolean,
    silence = 500,
    flushes: readonly number[] = [],
  ): Promise<number | undefined> {
    const began = performance.now() + 1_010;
    const time = (): number => performance.now() - began;
    mock.method(Socket.prototype, 'connect', function (this: Socket, { host }: { host: string }) {
      if (time() < 0 || reaches(host, time())) setTimeout(() => this.emit('connect'), 1);
      return this;
    });
    let verdict: number | undefined;
    const onChange = (): void => {
      if (watch.state === 'silent') verdict ??= Math.round(time() / 100) * 100;
    };
    const watch: HostWatch = new HostWatch(silence, onChange, () => undefined);
    watch.network = {
      answerTime: () =>
        answerTime(
          flushes.map((usual) => ({ name: '', disks: [{ path: '/', peak: 0, holds: ['etcd'], usual }] })),
        ),
      others: () => ['primary', 'witness'].map((host) => ({ host, port: 1 })),
      otherPorts: () => [],
      etcdHeardAt: () => (reaches('etcd', time()) ? performance.now() : began),
    };
    watch.watch({ host: 'primary', port: 1 });
    const stop = new AbortController();
    await Promise.all([watch.run(stop.signal), sleep(10_000, stop.signal).then(() => stop.abort())]);
    return verdict;
  }
  afterEach(() => mock.restoreAll());

  it('a power loss takes silence-timeout, even while etcd has no leader', async () => {
    assert.equal(await verdictAfter((host) => host === 'witness'), 500);
  });

  it('the primary gets time to answer through etcd only if most disks are slow', async () => {
    assert.equal(await verdictAfter((host) => host !== 'primary', 500, [0, 200, 200]), 1_800);
    assert.equal(await verdictAfter((host) => host !== 'primary', 500, [0, 0, 200]), 500);
  });

  it('a firewall in front of the other hosts does not delay the verdict', async () => {
    assert.equal(await verdictAfter((host) => host === 'etcd'), 500);
  });

  it('an outage of the switch is no evidence, even if the primary is the last to return', async () => {
    const reaches = (host: string, time: number): boolean => time > (host === 'primary' ? 4_000 : 3_000);
    for (const silence of [500, 300]) assert.equal(await verdictAfter(reaches, silence), undefined);
  });

  it('one late answer from a full queue leaves time to ask the other ports, even with a short silence-timeout', async () => {
    for (const late of [1_010, 1_050, 1_090]) {
      let probes = 0;
      mock.method(Socket.prototype, 'connect', function (this: Socket, { port }: { port: number }) {
        if (port === 1) probes += 1;
        if (port !== 1 || probes <= 10) setTimeout(() => this.emit('connect'), 1);
        // The kernel repeats a dropped attempt, and a place has become free.
        else if (probes === 15) setTimeout(() => this.emit('connect'), late);
        return this;
      });
      const states = new Set<string>();
      const watch: HostWatch = new HostWatch(
        300,
        () => states.add(watch.state),
        () => undefined,
      );
      watch.network = {
        answerTime: () => 0,
        others: () => [],
        otherPorts: () => [5432],
        etcdHeardAt: () => performance.now(),
      };
      watch.watch({ host: 'primary', port: 1 });
      const stop = new AbortController();
      await Promise.all([watch.run(stop.signal), sleep(4_000, stop.signal).then(() => stop.abort())]);
      assert.deepEqual([...states], ['answers', 'unknown'], `an answer after ${late} ms`);
    }
  });

  it('a primary that does not return with the switch is lost', async () => {
    const reaches = (host: string, time: number): boolean => host !== 'primary' && time > 3_000;
    assert.equal(await verdictAfter(reaches), 4_500);
    assert.equal(await verdictAfter(reaches, 5_000), 7_600);
  });
});
