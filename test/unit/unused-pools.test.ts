import assert from 'node:assert/strict';
import { it } from 'node:test';
import { PoolFilteringSocket } from '../../src/adapters/pgbouncer/unused-pools.js';

function int32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeInt32BE(value);
  return bytes;
}

function message(type: string, ...parts: readonly Buffer[]): Buffer {
  const body = Buffer.concat(parts);
  return Buffer.concat([Buffer.from(type), int32(body.length + 4), body]);
}

const row = (...values: readonly (string | undefined)[]): Buffer =>
  message(
    'D',
    Buffer.from([0, values.length]),
    ...values.flatMap((one) => (one === undefined ? int32(-1) : [int32(one.length), Buffer.from(one)])),
  );

it('only the rows of unused pools are dropped, wherever the answer is cut', () => {
  const [head, end] = [message('T', Buffer.from('columns')), message('Z', Buffer.from('I'))];
  const unused = row('1st', '2nd', '0', '0', 'transaction', undefined);
  const used = row('app', 'app', '0', undefined, '', '10', 'transaction');
  const answer = Buffer.concat([head, unused, used, unused, unused, used, end]);
  for (let size = 1; size <= answer.length; size += 1) {
    const socket = new PoolFilteringSocket();
    const received: Buffer[] = [];
    socket.on('data', (chunk: Buffer) => received.push(chunk));
    const isSecond = (database: string, user: string): boolean => database === '1st' && user === '2nd';
    for (const omitted of ['unused', isSecond, () => false, undefined] as const) {
      socket.omitted = omitted;
      for (let at = 0; at < answer.length; at += size) socket.emit('data', answer.subarray(at, at + size));
    }
    socket.destroy();
    assert.deepEqual(
      Buffer.concat(received),
      Buffer.concat([head, used, used, end, head, used, used, end, answer, answer]),
    );
  }
});
