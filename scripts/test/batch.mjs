// Runs the test files in its arguments one after the other. Each becomes a suite, so its hooks reach no other file.
import assert from 'node:assert/strict';
import { basename } from 'node:path';
import { beforeEach, describe, it } from 'node:test';
import { pathToFileURL } from 'node:url';

const withoutTest = new Set(process.argv.slice(2));
for (const file of process.argv.slice(2)) {
  await describe(basename(file), async () => {
    beforeEach(() => void withoutTest.delete(file));
    await import(pathToFileURL(file).href);
  });
}
await it('each file of the batch has run a test', () => assert.deepEqual([...withoutTest], []));
