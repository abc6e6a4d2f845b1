import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { loadCache } from '../../src/adapters/postgres/preparation/cache.js';

const MB = 2 ** 20;

describe("loading the primary's cache", () => {
  it('finds the files in a tablespace and after the first gigabyte, and passes over those that are gone', async (t) => {
    const data = mkdtempSync(join(tmpdir(), 'pgcm-cache-'));
    t.after(() => rmSync(data, { recursive: true }));
    const sizes = { 'base/5/7': 3, 'base/5/7.1': 2, 'global/8': 1, 'pg_tblspc/9/PG_15_202209061/5/7': 1 };
    for (const [path, size] of Object.entries(sizes)) {
      mkdirSync(join(data, path, '..'), { recursive: true });
      writeFileSync(join(data, path), Buffer.alloc(size * MB));
    }
    mkdirSync(join(data, 'pg_tblspc/9/PG_14_202107181'));
    writeFileSync(join(data, 'PG_VERSION'), '15\n');
    const bytesRead = () => Number(/^rchar: (\d+)/m.exec(readFileSync('/proc/self/io', 'utf8'))?.[1]);
    const earlier = bytesRead();
    await loadCache(
      data,
      [
        { tablespace: 1_663, database: 5, node: 7, parts: [0, 2, 1_025] },
        { tablespace: 1_663, database: 5, node: 404, parts: [0] },
        { tablespace: 1_664, database: 0, node: 8, parts: [0] },
        { tablespace: 9, database: 5, node: 7, parts: [0] },
      ],
      new AbortController().signal,
    );
    assert.equal(Math.round((bytesRead() - earlier) / MB), 5);
  });
});
