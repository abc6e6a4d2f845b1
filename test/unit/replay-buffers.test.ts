import assert from 'node:assert/strict';
import { it } from 'node:test';
import { replayBuffers } from '../../src/operations/restore/buffers.js';

it('a replay gets the buffers that its data needs, and that the host can spare', () => {
  const buffers = (size: number, total: number, available: number): string | undefined =>
    replayBuffers(size * 2 ** 30, total * 2 ** 30, available * 2 ** 30)['shared_buffers'];
  assert.deepEqual(
    [buffers(2_000, 256, 250), buffers(2_000, 256, 8), buffers(1, 256, 250), buffers(2_000, 1, 0.1)],
    ['32768MB', '2048MB', '1024MB', '128MB'],
  );
});
