import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { waitsOf } from '../../bench/common/waits.js';
import type { Ack, Failure } from '../../bench/load/records.js';

/** Each write begins when the one before it has ended. */
function writes(client: number, ...times: readonly number[]): Ack[] {
  return times.slice(1).map((done, id) => ({ kind: 'ack', client, id, sent: times[id] ?? 0, done }));
}

const window = { from: 0, to: 2_000 };
const failure: Failure = {
  kind: 'failure',
  client: 1,
  during: 'statement',
  sent: 300,
  done: 900,
  message: '',
};

describe('the waits of single clients', () => {
  const first = writes(0, 0, 200, 300, 1_300, 1_400, 1_500, 1_900, 2_000);

  it('include failed attempts and a second stall, but no ordinary write, and nothing before the event', () => {
    const acks = [...first, ...writes(1, 0, 200, 300), ...writes(1, 900, 1_500, 1_950, 2_000)];
    assert.deepEqual(waitsOf({ window, acks, failures: [failure] }, 250), {
      client_wait_ms: 1_200,
      total_wait_ms: 1_650,
      second_stall_ms: 400,
      last_client_ms: 200,
    });
  });

  it('last until the end for a client that never comes back', () => {
    const waits = waitsOf({ window, acks: first, failures: [failure] }, 250);
    assert.deepEqual([waits.client_wait_ms, waits.last_client_ms], [1_700, 700]);
  });
});
