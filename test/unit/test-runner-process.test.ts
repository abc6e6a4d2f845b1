import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { runTestProcess } from '../../scripts/test/runner/test-process.js';
import { packageFile } from '../../src/util/files/package-root.js';

const folder = mkdtempSync(join(tmpdir(), 'pgcm-runner-'));
after(() => rmSync(folder, { recursive: true }));

/** Several sources run as a batch. */
async function run(source: string | string[], { timeoutMs = 60_000, pattern = '', interruptAt = '' } = {}) {
  const files = [source].flat().map((text, number) => {
    const file = join(folder, `${number}.test.mjs`);
    writeFileSync(file, `import { describe, it, test } from 'node:test';\n${text}`);
    return file;
  });
  let printed = '';
  const controller = new AbortController();
  const result = await runTestProcess({
    command: [
      process.execPath,
      ...[
        '--test-reporter',
        packageFile('scripts/test/reporter.mjs'),
        '--test-reporter-destination',
        'stdout',
      ],
      ...(pattern === '' ? [] : [`--test-name-pattern=${pattern}`]),
      ...(files.length > 1 ? [packageFile('scripts/test/batch.mjs')] : []),
      ...files,
    ],
    folder,
    timeoutMs,
    mayBeEmpty: pattern !== '',
    signal: controller.signal,
    // NODE_TEST_CONTEXT must be unset. Otherwise the child process would report its results to the outer `node --test`.
    environment: { ...process.env, NODE_TEST_CONTEXT: undefined },
    print: (text) => {
      printed += text;
      if (interruptAt !== '' && printed.includes(interruptAt)) controller.abort();
    },
  });
  const { passed, failed, skipped, complaints } = result;
  return { passed, failed, skipped, complaints, printed };
}

test('the result counts tests but not suites, and lists skipped and todo tests by name', async () => {
  const result = await run(`
    test('a', async (t) => { await t.test('b', () => {}); });
    describe('suite', () => { it('c', () => {}); it('d', { skip: true }, () => {}); });
    test('e', { todo: 'later' }, () => {});
    test('f', () => { throw new Error('reason of f'); });`);
  const { printed, ...counts } = result;
  assert.deepEqual(counts, { passed: 3, failed: ['f: reason of f'], skipped: ['d', 'e'], complaints: [] });
  assert.match(printed, /reason of f/);
  assert.doesNotMatch(printed, /"passed"/);
});

test('a long error message is shortened to its first and last lines', async () => {
  const { failed } = await run(`
    test('a', () => { throw new Error(['first', ...Array(500).fill('middle'), 'last'].join('\\n')); });`);
  assert.match(failed.join(), /^a: first \| middle.{0,1600}middle \| last$/);
});

test('a file without tests fails', async () => {
  assert.deepEqual((await run('')).complaints, ['contains no test']);
});

test('a file fails if it exits with a non-zero status, even if its tests have passed', async () => {
  const result = await run(`test('a', () => {}); process.on('exit', () => { process.exitCode = 3; });`);
  assert.deepEqual(result.complaints, ['ended with status 3, although no test failed']);
});

test('a file fails if it exits with status 0 between its tests', async () => {
  const result = await run(`
    test('a', () => {});
    test('b', () => new Promise(() => setTimeout(() => process.exit(0), 200)));
    test('c', () => { throw new Error('c'); });`);
  assert.deepEqual(result.complaints, ['exited before its last test had ended']);
});

test('a failed test counts as one failure, and its suite does not count as a second failure', async () => {
  const { passed, failed } = await run(`
    describe('suite', () => { it('a', () => {}); it('b', () => { throw new Error('b'); }); });`);
  assert.deepEqual({ passed, failed }, { passed: 1, failed: ['b: b'] });
});

test('a suite fails if its hook fails', async () => {
  const result = await run(`
    import { before } from 'node:test';
    describe('suite', () => { before(() => { throw new Error('hook'); }); it('a', () => {}); });`);
  assert.ok(result.failed.length > 0);
});

test('in a batch, the hooks of a file end with it', async () => {
  const { passed, failed } = await run([
    `import { after, beforeEach } from 'node:test';
    beforeEach(() => { globalThis.mark = true; });
    after(() => { globalThis.mark = false; });
    test('a', () => { if (!mark) throw new Error('no hook'); });`,
    `test('b', () => { if (mark) throw new Error('the hook of a'); });`,
  ]);
  assert.deepEqual({ passed, failed }, { passed: 3, failed: [] });
});

test('a batch goes on after a file that cannot load, fails or is empty, and names each', async () => {
  const { passed, failed } = await run([
    `throw new Error('broken');`,
    `test('a', () => { throw new Error('wrong'); });`,
    '',
    `test('b', () => {});`,
  ]);
  assert.equal(passed, 1);
  assert.match(failed.join('\n'), /^0.test.mjs: broken\na: wrong\neach file.*2.test.mjs/);
});

const hanging = `test('a', () => {}); test('hangs', () => new Promise(() => setInterval(() => {}, 1000)));`;

test('a file that hangs is killed', async () => {
  const { complaints } = await run(hanging, { timeoutMs: 1_500 });
  assert.deepEqual(complaints, ['killed, because it took longer than 1.5 s']);
});

test('an interrupted file fails, but the tests that have passed still count', async () => {
  const { passed, complaints } = await run(hanging, { interruptAt: '✔ a' });
  assert.equal(passed, 1);
  assert.deepEqual(complaints, ['interrupted']);
});

test('if a file leaves processes running, the runner kills them, and the file fails', async () => {
  const result = await run(`
    import { spawn } from 'node:child_process';
    test('a', () => { spawn(process.execPath, ['-e', 'setTimeout(() => {}, 600000)'], { stdio: 'ignore' }).unref(); });`);
  assert.deepEqual(result.complaints, ['left processes running, which were then killed']);
});

test('tests that are filtered out by --test-name-pattern do not count as skipped', async () => {
  const source = `test('wanted', () => {}); describe('suite', () => { it('other', () => {}); });`;
  const { passed, failed, skipped, complaints } = await run(source, { pattern: 'wanted' });
  assert.deepEqual(
    { passed, failed, skipped, complaints },
    { passed: 1, failed: [], skipped: [], complaints: [] },
  );
  assert.deepEqual((await run(source, { pattern: 'nothing' })).complaints, []);
});
