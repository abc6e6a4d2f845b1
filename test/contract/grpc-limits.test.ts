import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect as connectHttp2, type ClientHttp2Session, type ClientHttp2Stream } from 'node:http2';
import { connect, type Socket } from 'node:net';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { nodeApi } from '../../src/adapters/grpc/client.js';
import { FakeNode, mandate } from '../fakes/node.js';
import { eventually, stays } from '../support/eventually.js';
import { serve, type Served } from './api-server.js';

const never = new AbortController().signal;

describe('limits for clients of the failover API', () => {
  let node: FakeNode;
  let served: Served;
  const sessions: ClientHttp2Session[] = [];
  const sockets: Socket[] = [];
  beforeEach(async () => {
    node = new FakeNode();
    served = await serve(node, '127.0.0.1:0');
  });
  afterEach(async () => {
    for (const session of sessions.splice(0)) session.destroy();
    for (const socket of sockets.splice(0)) socket.destroy();
    await served.stop();
  });

  async function session(): Promise<ClientHttp2Session> {
    const opened = connectHttp2(`http://${served.endpoint}`);
    opened.on('error', () => undefined);
    sessions.push(opened);
    await once(opened, 'remoteSettings');
    return opened;
  }

  /** Starts a gRPC call, and sends only the length prefix of a message of `length` bytes. */
  function call(of: ClientHttp2Session, length: number): ClientHttp2Stream {
    const stream = of.request({
      ':method': 'POST',
      ':path': '/failover.Failover/pause',
      'content-type': 'application/grpc',
      te: 'trailers',
    });
    stream.on('error', () => undefined);
    const head = Buffer.alloc(5);
    head.writeUInt32BE(length, 1);
    stream.write(head);
    return stream;
  }

  it('a message that is too long is refused as soon as its length is known', async () => {
    const answer = once(call(await session(), 20_000), 'response', { signal: AbortSignal.timeout(5_000) });
    const [headers] = (await answer) as [Record<string, unknown>];
    // The server has answered although the test sent only the length, and not the message itself.
    assert.equal(headers['grpc-status'], '8', 'the gRPC status must be 8 (RESOURCE_EXHAUSTED)');
    assert.deepEqual(node.calls, []);
  });

  it('a connection handles at most 16 calls at once, and further calls wait', async () => {
    const one = await session();
    assert.equal(one.remoteSettings.maxConcurrentStreams, 16);
    let answer = (): void => undefined;
    const held = new Promise<void>((resolve) => (answer = resolve));
    let started = 0;
    node.inspect = () => {
      started += 1;
      return held.then(() => node.found);
    };
    const api = nodeApi(served.endpoint);
    const answers = Promise.all(Array.from({ length: 40 }, () => api.inspect(20_000, never)));
    await eventually(() => started >= 16);
    await stays(() => started === 16, 200);
    answer();
    await answers;
    assert.equal(started, 40);
    api.close();
  });

  it('if there are too many connections, idle connections are closed, and busy connections stay open', async () => {
    const busy = nodeApi(served.endpoint);
    let answer = (): void => undefined;
    const held = new Promise<void>((resolve) => (answer = resolve));
    const { found } = node;
    let asked = false;
    node.inspect = () => {
      asked = true;
      return held.then(() => found);
    };
    const underWay = busy.inspect(20_000, never);
    await eventually(() => asked);
    const closed = new Set<Socket>();
    for (let count = 0; count < 300; count += 1) {
      const idle = connect(served.port, '127.0.0.1');
      sockets.push(idle);
      idle.on('error', () => undefined).on('close', () => closed.add(idle));
      idle.resume();
      await once(idle, 'connect');
    }
    await eventually(() => closed.size >= 300 - 128, { what: 'the oldest idle connections are closed' });
    const late = nodeApi(served.endpoint);
    await late.unmigrate(mandate, 2_000, never);
    answer();
    assert.equal((await underWay).node, 'pg01');
    late.close();
    busy.close();
  });
});
