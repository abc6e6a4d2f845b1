import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { chmodSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'node:test';
import { copySegment } from '../../src/adapters/postgres/wal/copy-segment.js';
import { recordSyncs } from '../support/syncs.js';

it('the copy of a WAL segment is synced in pieces, replaces a leftover, and keeps the mode', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-segment-'));
  t.after(() => rmSync(folder, { recursive: true }));
  const source = join(folder, 'source');
  const copy = join(folder, 'copy');
  writeFileSync(source, randomBytes(2 * 2 ** 20));
  chmodSync(source, 0o640);
  writeFileSync(copy, Buffer.alloc(3 * 2 ** 20));
  const synced = await recordSyncs(t);
  await copySegment(source, copy, new AbortController().signal);
  assert.deepEqual(synced, ['copy', 'copy']);
  assert.ok(readFileSync(copy).equals(readFileSync(source)));
  assert.equal(statSync(copy).mode & 0o777, 0o640);
});
