import assert from 'node:assert/strict';
import { it } from 'node:test';
import { continuesInNextSegment } from '../../src/adapters/postgres/wal/wal-segment.js';

it('a record continues in the next segment if it does not fit between the headers of the pages that are left', () => {
  const size = 2 ** 20;
  for (const { offset, header, room } of [
    { offset: size - 8, header: 0, room: 8 },
    { offset: size - 8_192, header: 24, room: 8_168 },
    { offset: size - 2 * 8_192 - 16, header: 0, room: 16 + 2 * 8_168 },
  ]) {
    const continues = (length: number) => {
      const segment = Buffer.alloc(size);
      segment.writeUInt32LE(length, offset + header);
      return continuesInNextSegment(segment, offset);
    };
    assert.deepEqual([0, room, room + 1].map(continues), [false, false, true]);
  }
});
