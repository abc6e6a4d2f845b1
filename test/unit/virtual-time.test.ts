import assert from 'node:assert/strict';
import { execFile, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { afterEach, describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import { eventually, stays } from '../support/eventually.js';
import { blockFor, useVirtualTime } from '../support/virtual-time.js';

const HOUR = 3_600_000;
const real = [setTimeout, setInterval, delay, Date, performance];

async function timeOf(work: () => Promise<unknown>): Promise<number> {
  const start = performance.now();
  await work();
  return performance.now() - start;
}

describe('virtual time', () => {
  useVirtualTime({ limit: 10 * HOUR });
  // A hook can wait for a timer, too.
  afterEach(() => delay(HOUR));

  it('drives every kind of timer, and both clocks', async () => {
    const date = Date.now();
    assert.equal(await timeOf(() => new Promise((resolve) => setTimeout(resolve, HOUR))), HOUR);
    assert.equal(await timeOf(() => new Promise((resolve) => setInterval(resolve, HOUR))), HOUR);
    assert.equal(await timeOf(() => delay(HOUR)), HOUR);
    const signal = AbortSignal.timeout(HOUR);
    assert.equal(await timeOf(() => once(signal, 'abort')), HOUR);
    assert.equal((signal.reason as Error).name, 'TimeoutError');
    assert.equal(new Date().getTime() - date, 4 * HOUR);
  });

  it('lets a timer take at least 1 ms', async () => {
    assert.equal(await timeOf(() => delay(0)), 1);
  });

  it('drives eventually() and stays()', async () => {
    assert.equal(await timeOf(() => stays(() => true, 1_000)), 1_000);
    await assert.rejects(
      eventually(() => false),
      /the test waited 15000 ms/,
    );
  });

  it('stands still during file operations, child processes and setImmediate', async () => {
    setTimeout(() => undefined, 1);
    const work = async (): Promise<void> => {
      for (let i = 0; i < 20; i += 1) await readFile(new URL(import.meta.url));
      await promisify(execFile)('sh', ['-c', ':']);
      for (let i = 0; i < 20; i += 1) await new Promise((resolve) => setImmediate(resolve));
    };
    assert.equal(await timeOf(work), 0);
  });

  it('fires overdue timers in their order after blockFor(), and does not go back', async () => {
    const start = performance.now();
    const fired: string[] = [];
    for (const ms of [20, 10]) setTimeout(() => fired.push(`${ms} at ${performance.now() - start}`), ms);
    blockFor(50);
    assert.equal(fired.length, 0);
    await delay(1);
    assert.deepEqual(fired, ['10 at 50', '20 at 50']);
  });

  it('ends a busy wait', () => {
    assert.throws(() => {
      for (const end = Date.now() + 1; Date.now() < end;);
    }, /use blockFor\(\)/);
  });
});

it('real time is back after a suite on virtual time', () => {
  assert.deepEqual([setTimeout, setInterval, delay, Date, performance], real);
});

describe('a test on virtual time that never ends', () => {
  for (const [body, why] of [
    ['setInterval(() => {}, 100)', 'did not end within 30000 ms of virtual time'],
    ['', 'waits for something that cannot happen: no timer is left'],
    ['(function spin() { setImmediate(spin); })()', 'stops the virtual clock with work that does not end'],
  ]) {
    it(`fails with the message "${why}"`, () => {
      const program = `
        import { it } from 'node:test';
        import { useVirtualTime } from '${new URL('../support/virtual-time.js', import.meta.url).href}';
        useVirtualTime({ patience: 20 });
        it('hangs', () => new Promise(() => { ${body} }));`;
      const args = ['--input-type=module', '--eval', program];
      const { status, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8', env: {} });
      assert.equal(status, 1);
      assert.ok(stderr.includes(`the test "hangs" ${why}`), stderr);
    });
  }
});

it('each unit test file that sleeps or polls uses virtual time, or says why it needs real time', () => {
  const folder = new URL('../../../test/', import.meta.url);
  const waits = /\b(eventually|stays|sleep|delay|setTimeout|setInterval)\(/;
  const decides = /^ *useVirtualTime\(|^export const needsRealTime =/m;
  const undecided = ['unit/', 'linux/']
    .flatMap((part) => readdirSync(new URL(part, folder)).map((name) => part + name))
    // The tests of the test runner have timers in the programs that they start.
    .filter((name) => name.endsWith('.test.ts') && !name.endsWith('/test-runner-process.test.ts'))
    .filter((name) => {
      const text = readFileSync(new URL(name, folder), 'utf8');
      return waits.test(text) && !decides.test(text);
    });
  assert.deepEqual(
    undecided,
    [],
    'call useVirtualTime() in these files, or export needsRealTime with the reason',
  );
});
