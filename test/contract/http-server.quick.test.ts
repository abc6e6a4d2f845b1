import assert from 'node:assert/strict';
import { request as httpRequest, type IncomingMessage } from 'node:http';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { once } from 'node:events';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { PgcmError } from '../../src/domain/errors.js';
import { events } from '../../src/domain/events.js';
import { no, yes } from '../../src/domain/checks/health.js';
import { counterBy, gauge } from '../../src/domain/metrics.js';
import { Vitals } from '../../src/util/tasks/vitals.js';
import { httpServer, type HttpServer, type Page } from '../../src/adapters/telemetry/http-server.js';
import { metricsPage } from '../../src/adapters/telemetry/pages.js';
import { alivePage, healthPage, lagPage } from '../../src/adapters/telemetry/pages.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';

interface Answer {
  readonly status: number | undefined;
  readonly headers: IncomingMessage['headers'];
  readonly body: string;
}

describe('the HTTP server of a daemon', () => {
  let log: FakeLog;
  let pages: Map<string, Page>;
  let server: HttpServer;
  let port: number;
  let stop: AbortController;
  let running: Promise<void>;
  const sockets: Socket[] = [];

  beforeEach(async () => {
    log = new FakeLog();
    stop = new AbortController();
    pages = new Map<string, Page>([
      ['/primary', healthPage(() => yes('the primary'))],
      ['/replica', lagPage(16, (lag) => (lag > 16 ? yes(`up to ${lag}`) : no(`only ${lag}`)))],
      [
        '/broken',
        () => {
          throw new PgcmError('internal', 'a mistake');
        },
      ],
    ]);
    server = httpServer({ address: '127.0.0.1:0', host: '127.0.0.1', port: 0, pages, log });
    running = server.run(stop.signal);
    port = await server.listening;
  });
  afterEach(async () => {
    for (const socket of sockets.splice(0)) socket.destroy();
    stop.abort();
    await running;
  });

  async function ask(path: string, { method = 'GET', body = '', headers = {} } = {}): Promise<Answer> {
    const request = httpRequest({ host: '127.0.0.1', port, path, method, headers, agent: false });
    request.end(body);
    const [response] = (await once(request, 'response')) as [IncomingMessage];
    let text = '';
    for await (const chunk of response.setEncoding('utf8')) text += String(chunk);
    return { status: response.statusCode, headers: response.headers, body: text };
  }

  /** Sends this text, and waits until the server closes the connection. @returns what the server sent */
  async function raw(text: string): Promise<string> {
    const socket = connect(port, '127.0.0.1');
    sockets.push(socket);
    let answer = '';
    socket.setEncoding('utf8').on('data', (chunk: string) => (answer += chunk));
    socket.on('error', () => undefined);
    socket.write(text);
    await once(socket, 'close');
    return answer;
  }

  it('answers GET and HEAD with 200 or 503; the body of a GET response gives the reason in one line', async () => {
    const { status, body, headers } = await ask('/primary');
    assert.deepEqual([status, body], [200, 'the primary\n']);
    assert.equal(headers['cache-control'], 'no-store');
    assert.deepEqual((await ask('/replica')).status, 503);
    const head = await ask('/primary', { method: 'HEAD' });
    assert.deepEqual([head.status, head.body, head.headers['content-length']], [200, '', '12']);
  });

  it('accepts the parameter `lag` as a number of bytes, or as a number with a unit', async () => {
    assert.deepEqual((await ask('/replica?lag=17')).body, 'up to 17\n');
    assert.deepEqual((await ask('/replica?lag=1MB')).body, 'up to 1048576\n');
    assert.deepEqual(
      [(await ask('/replica?lag=0')).status, (await ask('/replica?lag=0')).body],
      [503, 'only 0\n'],
    );
    for (const bad of ['', '-1', '1e9', '16MB%0d%0aX:1', 'x'.repeat(80)]) {
      const { status, body } = await ask(`/replica?lag=${bad}`);
      assert.equal(status, 400, `the server must refuse lag=${bad}`);
      assert.match(body, /^lag=".*not a size: use a number of bytes, or a size such as 16MB\n$/);
    }
  });

  it('refuses unknown paths, requests with a body, and methods other than GET and HEAD', async () => {
    const unknown = await ask('/nothing');
    assert.deepEqual(
      [unknown.status, unknown.body],
      [404, 'this path does not exist; use one of /primary, /replica, /broken\n'],
    );
    const post = await ask('/primary', { method: 'POST' });
    assert.deepEqual([post.status, post.headers.allow], [405, 'GET, HEAD']);
    assert.equal((await ask('/primary', { method: 'OPTIONS' })).status, 405);
    assert.equal((await ask('/primary', { headers: { 'content-length': '1' }, body: 'x' })).status, 413);
    assert.equal((await ask(`/primary?${'x'.repeat(2_000)}`)).status, 414);
    assert.match(
      await raw(`GET /primary HTTP/1.1\r\nhost: x\r\nx: ${'x'.repeat(5_000)}\r\n\r\n`),
      /^HTTP\/1\.1 431 /,
    );
    assert.match(await raw('nonsense\r\n\r\n'), /^HTTP\/1\.1 400 /);
    // This request announces a body, but never sends it.
    assert.match(
      await raw('POST / HTTP/1.1\r\nhost: x\r\ncontent-length: 1000000\r\n\r\n'),
      /^HTTP\/1\.1 405 /,
    );
    assert.equal((await ask('/primary')).status, 200);
  });

  it('answers 500 after an internal error, which is logged but not shown to the client', async () => {
    const { status, body } = await ask('/broken');
    assert.equal(status, 500);
    assert.doesNotMatch(body, /a mistake/);
    assert.deepEqual(
      log.of(events.serverRequest).map(({ path, error }) => [path, error]),
      [['/broken', 'a mistake']],
    );
  });

  it('supports HTTP keep-alive, which load balancers need', async () => {
    const socket = connect(port, '127.0.0.1');
    sockets.push(socket);
    let answer = '';
    socket.setEncoding('utf8').on('data', (chunk: string) => (answer += chunk));
    for (let asked = 1; asked <= 3; asked += 1) {
      socket.write('GET /replica HTTP/1.1\r\nhost: x\r\n\r\n');
      await eventually(() => answer.split('HTTP/1.1 503').length === asked + 1);
    }
  });

  it('closes the connection if a client sends its request too slowly', async () => {
    const began = performance.now();
    assert.match(await raw('GET /primary HTTP/1.1\r\nhost: '), /^(HTTP\/1\.1 408 |$)/);
    assert.ok(performance.now() - began < 15_000);
  });

  it('shuts down immediately, even with idle connections and unfinished requests', async () => {
    const silent = connect(port, '127.0.0.1');
    const idle = connect(port, '127.0.0.1');
    const halfway = connect(port, '127.0.0.1');
    sockets.push(silent, idle, halfway);
    for (const socket of sockets) socket.on('error', () => undefined);
    idle.write('GET /primary HTTP/1.1\r\nhost: x\r\n\r\n');
    await once(idle, 'data');
    halfway.write('GET /primary HT');
    await ask('/primary');
    const began = performance.now();
    stop.abort();
    await running;
    assert.ok(performance.now() - began < 1_500, `the shutdown took ${performance.now() - began} ms`);
    await assert.rejects(ask('/primary'));
  });

  it('does not start on a port that is in use, and says what to do', async () => {
    const second = httpServer({ address: `127.0.0.1:${port}`, host: '127.0.0.1', port, pages, log });
    await assert.rejects(second.run(stop.signal), (error: PgcmError) => {
      assert.equal(error.code, 'port-in-use');
      assert.match(
        error.message,
        /^http-address 127\.0\.0\.1:\d+: another program already listens on port \d+\..* run ss -ltnp/,
      );
      return true;
    });
    // The error code is the same if a program other than pgcm uses the port.
    const other = createServer().listen(0, '127.0.0.1');
    await once(other, 'listening');
    const taken = (other.address() as AddressInfo).port;
    const third = httpServer({ address: 'x', host: '127.0.0.1', port: taken, pages, log });
    await assert.rejects(third.run(stop.signal), { code: 'port-in-use' });
    other.close();
  });

  it('does not start on an address that this host does not have', async () => {
    const elsewhere = httpServer({ address: '192.0.2.1', host: '192.0.2.1', port: 0, pages, log });
    await assert.rejects(elsewhere.run(stop.signal), {
      code: 'unavailable',
      message: /^http-address 192\.0\.2\.1: /,
    });
  });

  it('/healthz answers 503 while a loop of the daemon is stuck', async () => {
    const vitals = new Vitals();
    pages.set('/healthz', alivePage(vitals));
    assert.deepEqual((await ask('/healthz')).status, 200);
    const turn = vitals.watch('publishing', 1_000);
    await eventually(async () => (await ask('/healthz')).status === 503);
    assert.match((await ask('/healthz')).body, /^the loop "publishing" is stuck: it has not run for/);
    turn();
    assert.deepEqual((await ask('/healthz')).status, 200);
  });

  it('/metrics shows current values, and leaves out unknown values', async () => {
    let value: number | undefined;
    let reads = 0;
    const metrics = (): Page =>
      metricsPage(
        [
          gauge('pgcm_a_seconds', 'Some time.', () => value),
          counterBy('kind', 'pgcm_b_total', 'Some things.', () => [['say "x"', value]]),
        ],
        () => (reads += 1),
      );
    pages.set('/metrics', metrics()).set('/other', metrics());
    const first = await ask('/metrics');
    assert.match(first.headers['content-type'] ?? '', /^text\/plain; version=0\.0\.4/);
    assert.match(first.body, /# HELP pgcm_a_seconds Some time\.\n# TYPE pgcm_a_seconds gauge\n/);
    assert.doesNotMatch(first.body, /^pgcm/m, 'an unknown value must have no sample');
    value = 3;
    const { body } = await ask('/metrics');
    assert.match(body, /^pgcm_a_seconds 3$/m);
    assert.match(body, /^pgcm_b_total\{kind="say \\"x\\""\} 3$/m);
    assert.match((await ask('/other')).body, /^pgcm_a_seconds 3$/m);
    value = undefined;
    assert.doesNotMatch((await ask('/metrics')).body, /^pgcm/m);
    assert.equal(reads, 4);
  });

  it('answers health checks even with hundreds of idle connections', async () => {
    const keptAlive = connect(port, '127.0.0.1');
    sockets.push(keptAlive);
    const closed = new Set<Socket>();
    for (let count = 0; count < 300; count += 1) {
      const idle = connect(port, '127.0.0.1');
      sockets.push(idle);
      idle.on('error', () => undefined).on('close', () => closed.add(idle));
      await once(idle, 'connect');
      if (count % 50 !== 0) continue;
      assert.equal(
        (await ask('/primary')).status,
        200,
        `/primary did not answer 200 after ${count} idle connections`,
      );
      // At its limit of 128 connections, the server closes the oldest idle one. `keptAlive` continues to send requests,
      // so it must stay open.
      keptAlive.write('GET /primary HTTP/1.1\r\nhost: x\r\n\r\n');
      await once(keptAlive, 'data');
    }
    await eventually(() => closed.size >= 300 - 128);
    assert.ok(!keptAlive.destroyed);
    assert.ok(closed.has(sockets[1] as Socket), 'the oldest idle connection is still open');
    assert.ok(!closed.has(sockets.at(-1) as Socket), 'the newest idle connection was closed');
  });

  it('answers many concurrent requests', async () => {
    const answers = await Promise.all(Array.from({ length: 100 }, () => ask('/primary')));
    assert.ok(answers.every(({ status }) => status === 200));
  });
});
