import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import { it } from 'node:test';
import { parseAddress } from '../../src/domain/address.js';
import { probeHost } from '../../src/util/net/probe-host.js';
import { never } from '../fakes/switchover-run.js';

it('a probe finds a host alive, whether or not a program listens', async () => {
  const server = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const target = { host: parseAddress('127.0.0.1'), ports: [(server.address() as AddressInfo).port] };
  assert.equal(await probeHost(target, 60_000, never), 'answers');
  await once(server.close(), 'close');
  assert.equal(await probeHost(target, 60_000, never), 'refuses');
  assert.equal(await probeHost(target, 60_000, AbortSignal.abort()), 'unknown');
});
