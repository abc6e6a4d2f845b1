import assert from 'node:assert/strict';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { removeDurably, replaceDurably } from '../../src/adapters/postgres/files.js';

describe('changes of one file that overlap', () => {
  let folder: string;
  let file: string;
  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), 'pgcm-durable-'));
    file = join(folder, 'file');
  });
  afterEach(() => rmSync(folder, { recursive: true }));

  it('all succeed, and the last one stays', async () => {
    const first = replaceDurably(file, 'first');
    const others = ['second', 'third'].map((text) => replaceDurably(file, text));
    await Promise.all([...others, first.then(() => replaceDurably(file, 'last'))]);
    assert.equal(readFileSync(file, 'utf8'), 'last');
    assert.deepEqual(readdirSync(folder), ['file']);
  });

  it('leave no file if the last one removes it', async () => {
    await Promise.all([replaceDurably(file, 'text'), removeDurably(file)]);
    assert.deepEqual(readdirSync(folder), []);
  });

  it('go on after one that fails', async () => {
    await Promise.all([
      assert.rejects(replaceDurably(file, 'bad', -1), /mode/),
      replaceDurably(file, 'good'),
    ]);
    assert.equal(readFileSync(file, 'utf8'), 'good');
  });
});
