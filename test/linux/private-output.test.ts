import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'node:test';
import { openPrivateOutput } from '../../src/util/files/private-output.js';

it('an output file is private, and is used again only while it is empty', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-output-'));
  t.after(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'rows');
  await (await openPrivateOutput(path)).close();
  await using file = await openPrivateOutput(path);
  await file.writeFile('saved');
  await assert.rejects(openPrivateOutput(path));
  assert.deepEqual([readFileSync(path, 'utf8'), statSync(path).mode & 0o777], ['saved', 0o600]);
});
