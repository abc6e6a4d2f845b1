import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { fileURLToPath, pathToFileURL } from 'node:url';

/**
 * Type declarations for the test runner in scripts/test. The runner is plain JavaScript, because it runs before
 * anything is compiled.
 */
interface Runner {
  readonly runTestFile: (options: {
    readonly command: readonly string[];
    readonly file: string;
    readonly timeoutMs: number;
    readonly mayBeEmpty: boolean;
    readonly signal: AbortSignal;
    readonly print: (text: string) => void;
    readonly environment: NodeJS.ProcessEnv;
  }) => Promise<{
    readonly passed: number;
    readonly failed: readonly string[];
    readonly skipped: readonly string[];
    readonly complaints: readonly string[];
  }>;
}

interface Stages {
  readonly parseTestArguments: (args: readonly string[]) => {
    readonly parts: readonly string[];
    readonly isQuick?: boolean;
  };
}

interface TestFiles {
  readonly plan: (
    files: readonly string[],
  ) => Readonly<Record<'alone' | 'others', readonly (readonly string[])[]>>;
}

interface Job {
  readonly share: number;
  readonly run: () => Promise<unknown>;
}

interface Jobs {
  readonly WHOLE_MACHINE: number;
  readonly runJobs: (jobs: readonly Job[], signal: AbortSignal) => Promise<readonly unknown[]>;
}

const scripts = fileURLToPath(new URL('../../../scripts/test', import.meta.url));
const load = (name: string): Promise<unknown> => import(pathToFileURL(join(scripts, name)).href);
const { runTestFile } = (await load('test-file.mjs')) as Runner;
const { parseTestArguments } = (await load('stages.mjs')) as Stages;
const { plan } = (await load('test-files.mjs')) as TestFiles;
const { runJobs, WHOLE_MACHINE } = (await load('jobs.mjs')) as Jobs;
const folder = mkdtempSync(join(tmpdir(), 'pgcm-runner-'));
after(() => rmSync(folder, { recursive: true }));

async function run(source: string, { timeoutMs = 60_000, pattern = '', interruptAt = '' } = {}) {
  const file = join(folder, 'one.test.mjs');
  writeFileSync(file, `import { describe, it, test } from 'node:test';\n${source}`);
  let printed = '';
  const controller = new AbortController();
  const result = await runTestFile({
    command: [
      process.execPath,
      ...['--test-reporter', join(scripts, 'reporter.mjs'), '--test-reporter-destination', 'stdout'],
      ...(pattern === '' ? [] : [`--test-name-pattern=${pattern}`]),
      file,
    ],
    file: 'one',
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
    test('a', () => { spawn('sleep', ['600'], { stdio: 'ignore' }).unref(); });`);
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

test('`npm test` runs the quick tests, and `npm test -- all` runs all tests', () => {
  const quick = parseTestArguments([]);
  assert.deepEqual(quick.parts, ['lint', 'unit', 'model', 'contract', 'acceptance']);
  assert.equal(quick.isQuick, true);
  const all = parseTestArguments(['all']);
  assert.deepEqual(all.parts, ['lint', 'unit', 'node', 'model', 'contract', 'acceptance', 'releases']);
  assert.ok(!all.isQuick);
  assert.ok(!parseTestArguments(['contract']).isQuick);
});

test('`npm test -- PATTERN` searches the unit, model, contract and acceptance tests', () => {
  const parts = (...args: readonly string[]): readonly string[] => parseTestArguments(args).parts;
  assert.deepEqual(parts('switchover'), ['unit', 'model', 'contract', 'acceptance']);
  assert.deepEqual(parts('node', 'unit', 'deadline'), ['unit', 'node']);
  assert.throws(() => parts('unit', 'one', 'two'), /usage: npm test/);
});

test('test files run in parallel, unless they share a playground or need the whole machine', () => {
  const file = (name: string, text: string): string => {
    const path = join(folder, name);
    writeFileSync(path, text);
    return path;
  };
  const one = file('one', '');
  const two = file('two', "const quoted = 'export const needsMachineAlone = 1';");
  const shared = ['three', 'four'].map((name) => file(name, "await Cluster.shared('x')"));
  const pacemaker = file('six', "await Cluster.sharedWithPacemaker('x')");
  const alone = file('five', "export const needsMachineAlone = 'it measures';");
  assert.deepEqual(plan([one, pacemaker, ...shared, alone, two]), {
    alone: [[alone]],
    others: [shared, [pacemaker], [one], [two]],
  });
});

test('jobs start in order, and run in parallel up to the capacity of the machine', async () => {
  const events: string[] = [];
  const job = (name: string, share: number): Job => ({
    share,
    run: async () => {
      events.push(`${name} begins`);
      await new Promise((resolve) => setImmediate(resolve));
      events.push(`${name} ends`);
      return name;
    },
  });
  const half = WHOLE_MACHINE / 2;
  const jobs = [job('a', half), job('b', half), job('c', WHOLE_MACHINE), job('d', half)];
  assert.deepEqual(await runJobs(jobs, new AbortController().signal), ['a', 'b', 'c', 'd']);
  assert.deepEqual(events, [
    ...['a begins', 'b begins', 'a ends', 'b ends'],
    ...['c begins', 'c ends', 'd begins', 'd ends'],
  ]);
});

test('after an abort, running jobs finish and no new job starts', async () => {
  const stopper = new AbortController();
  const last = { share: WHOLE_MACHINE, run: () => Promise.resolve('last') };
  const first = {
    share: WHOLE_MACHINE,
    run: () => {
      stopper.abort();
      return Promise.resolve('first');
    },
  };
  assert.deepEqual(await runJobs([first, last], stopper.signal), ['first', undefined]);
});
