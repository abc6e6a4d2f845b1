import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { LocalWal } from '../../src/adapters/postgres/wal/local-wal.js';

describe('reading local WAL files', () => {
  const SIZE = 1024 * 1024;
  const data = mkdtempSync(join(tmpdir(), 'pgcm-wal-'));
  after(() => rmSync(data, { recursive: true }));
  mkdirSync(join(data, 'pg_wal'));
  /** Writes a file whose first two pages claim to be at `address`, with records of the given lengths at the offsets. */
  const write = (name: string, address: number, records: Record<number, number> = {}) => {
    const file = Buffer.alloc(SIZE);
    for (const page of [0, 8192]) file.writeBigUInt64LE(BigInt(address + page), page + 8);
    for (const [offset, length] of Object.entries(records)) file.writeUInt32LE(length, Number(offset));
    writeFileSync(join(data, 'pg_wal', name), file);
  };
  write('000000020000000000000001', SIZE, { 40: 100, 8000: 192, 8104: 100, 8216: 50 });
  write('000000020000000000000002.partial', 2 * SIZE);
  write('000000020000000000000003', SIZE);
  const wal = new LocalWal(data, SIZE);
  const at = (offset: number) => BigInt(SIZE + offset);

  it('the end of a record includes the page headers that interrupt or precede it', async () => {
    const ends = await Promise.all([0, 8000, 8104, 8192].map((offset) => wal.endOfNextRecord(2, at(offset))));
    assert.deepEqual(ends, [at(140), at(8192), at(8228), at(8266)]);
  });

  it('zeros, an unwritten page and another timeline hold no record', async () => {
    assert.equal(await wal.endOfNextRecord(2, at(200)), undefined);
    assert.equal(await wal.endOfNextRecord(2, at(3 * 8192)), undefined);
    assert.equal(await wal.endOfNextRecord(3, at(0)), undefined);
  });

  it('a recycled file does not count as WAL, but a renamed one does', async () => {
    assert.equal(await wal.lastFileFrom(2, at(500)), BigInt(2 * SIZE));
  });
});
