import assert from 'node:assert/strict';
import { appendFileSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { attemptAll } from '../../scripts/test/runner/attempts.js';
import { Journal } from '../../scripts/test/runner/journal.js';
import { listing } from '../../scripts/test/runner/listing.js';
import { PassedList } from '../../scripts/test/runner/passed-list.js';
import { noResult, type Result } from '../../scripts/test/runner/results.js';
import { inOrder, runJobs, shardOf, type Job } from '../../scripts/test/runner/schedule.js';
import { summary } from '../../scripts/test/runner/summary.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const job = (id: string, ms: number | undefined, processors = 1): Job => ({ id, ms, processors });
const ids = (jobs: readonly Job[]) => jobs.map(({ id }) => id);

describe('the order of test files', () => {
  async function starts(jobs: readonly Job[], processors: number, stopper = new AbortController()) {
    const [began, started] = [Date.now(), {} as Record<string, number>];
    const run = async ({ id, ms }: Job) => {
      started[id] = Math.round((Date.now() - began) / 1000);
      await delay(ms);
      if (id === 'stops') stopper.abort();
    };
    await runJobs(jobs, processors, run, stopper.signal);
    return started;
  }

  it('is new files, then the longest, and last those that run alone', () => {
    const jobs = [job('alone', 9_000, Infinity), job('short', 1), job('long', 5_000), job('new', undefined)];
    assert.deepEqual(ids(inOrder(jobs)), ['new', 'long', 'short', 'alone']);
  });

  it('uses the processors that there are', async () => {
    const jobs = ['a', 'b', 'c'].map((id) => job(id, 1_000));
    assert.deepEqual(await starts(jobs, 1), { a: 0, b: 1, c: 2 });
    assert.deepEqual(await starts(jobs, 2), { a: 0, b: 0, c: 1 });
    assert.deepEqual(await starts(jobs, 8), { a: 0, b: 0, c: 0 });
  });

  it('lets a small file pass a big one that does not fit yet', async () => {
    const jobs = [job('a', 3_000, 1.5), job('b', 1_000, 1.5), job('c', 1_000, 0.5)];
    assert.deepEqual(await starts(jobs, 2), { a: 0, c: 0, b: 3 });
  });

  it('starts nothing beside a file that runs alone', async () => {
    assert.deepEqual(await starts([job('a', 2_000, Infinity), job('b', 1_000, 0.5)], 8), { a: 0, b: 2 });
    assert.deepEqual(await starts([job('b', 1_000, 0.5), job('a', 2_000, Infinity)], 8), { b: 0, a: 1 });
  });

  it('starts a file beside an installed cluster only on further processors', async () => {
    const jobs = [job('a', 1_000, 2), job('b', 1_000, 2), job('c', 1_000, 0.5)];
    assert.deepEqual(await starts(jobs, 2), { a: 0, b: 1, c: 2 });
    assert.deepEqual(await starts(jobs, 4), { a: 0, b: 0, c: 1 });
  });

  it('starts nothing after an abort', async () => {
    assert.deepEqual(await starts([job('stops', 1_000), job('b', 1_000)], 1), { stops: 0 });
  });

  it('gives each file to exactly one shard, and each shard similar work', () => {
    const jobs = [9, 7, 5, 4, 3, 2].map((seconds) => job(`j${seconds}`, seconds * 1000));
    const shards = [1, 2].map((index) =>
      shardOf(index === 1 ? jobs : jobs.toReversed(), { index, count: 2 }),
    );
    assert.deepEqual(shards.map(ids), [
      ['j9', 'j4', 'j2'],
      ['j7', 'j5', 'j3'],
    ]);
  });
});

describe('the list of test files', () => {
  it('ends with the time that those without a result need', () => {
    const files = [job('alone', 60_000, Infinity), job('half', 400_000), job('new', undefined)];
    assert.match(
      listing([...files, { ...job('done', 900_000), isDone: true }]),
      /\nEach \? counts as 300\.0 s\.\nFiles to run: 3 of 4\. .* add up to 12\.7 min\. Expect about 410\.0 s .*\n$/,
    );
  });

  it('expects no less time than the longest file takes', () => {
    assert.match(listing([job('half', 400_000)]), /Expect about 400\.0 s/);
  });
});

describe('the results of test files', () => {
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-journal-'));
  after(() => rmSync(folder, { recursive: true }));
  const outcomes: Record<string, Result> = {
    pass: { ...noResult, passed: 1, ms: 7 },
    fail: { ...noResult, failed: ['wrong'] },
    skip: { ...noResult, skipped: ['no micromamba'] },
  };

  /** Runs files that give the scripted outcomes, as a new process would, with the journal of this name. */
  async function run(name: string, script: Record<string, string[]>, { key = 'one', resumes = true } = {}) {
    const [ran, stopper] = [[] as string[], new AbortController()];
    const files = Object.keys(script).map((id) => ({ ...job(id, 1), key }));
    const verdicts = await attemptAll(files, {
      journal: new Journal(join(folder, name)),
      resumes,
      repeats: true,
      processors: 1,
      signal: stopper.signal,
      run: ({ id }) => {
        const outcome = script[id]?.shift() ?? assert.fail(`${id} ran too often`);
        ran.push(id);
        if (outcome === 'interrupt') stopper.abort();
        const result = outcomes[outcome === 'edited' ? 'pass' : outcome] ?? {
          ...noResult,
          complaints: [outcome],
        };
        return Promise.resolve({ result, isWhole: outcome !== 'edited' });
      },
    });
    const rows = verdicts.map(({ file, ...verdict }) => ({ id: file.id, stage: 'unit', ...verdict }));
    const stoppedBy = stopper.signal.aborted ? 'SIGINT' : undefined;
    return { ran, ...summary(rows, { ms: 0, allowsSkipped: false, stoppedBy, pattern: undefined }) };
  }

  it('let an interrupted run continue, and the interruption is no failure of the file', async () => {
    const first = await run('resume', { a: ['pass'], b: ['interrupt'], c: [] });
    assert.equal(first.isPassed, false);
    assert.match(first.text, /stopped by SIGINT. Files without a result: 2/);
    const second = await run('resume', { a: [], b: ['pass'], c: ['pass'] });
    assert.deepEqual([second.ran, second.isPassed], [['b', 'c'], true]);
    assert.match(second.text, /earlier runs: 1 of 3.\n3 passed, 0 failed, 0 skipped\n$/);
  });

  it('count only for the same key, and only in a run that resumes', async () => {
    await run('key', { a: ['pass'] });
    assert.deepEqual((await run('key', { a: ['pass'] }, { key: 'two' })).ran, ['a']);
    assert.deepEqual((await run('key', { a: ['pass'] }, { resumes: false })).ran, ['a']);
  });

  it('are not reused after a skipped test, or an edit during the run', async () => {
    assert.equal((await run('partial', { a: ['skip'], b: ['edited'] })).isPassed, false);
    assert.deepEqual((await run('partial', { a: ['pass'], b: ['pass'] })).ran, ['a', 'b']);
  });

  it('tell a flaky file from a broken one, and both fail the run', async () => {
    const { ran, text, isPassed } = await run('flaky', {
      a: ['fail', 'pass'],
      b: ['fail', 'fail'],
      c: ['pass'],
    });
    assert.deepEqual([ran, isPassed], [['a', 'b', 'c', 'a', 'b'], false]);
    assert.match(text, /^✖ a: FLAKY, it passed 1 of 2 times: wrong\n✖ b: wrong$/m);
  });

  it('keep a file flaky over runs, until its key changes or its results are discarded', async () => {
    await run('later', { a: ['fail', 'fail'] });
    assert.match((await run('later', { a: ['pass'] })).text, /FLAKY, it passed 1 of 3 times/);
    assert.equal((await run('later', { a: [] })).isPassed, false);
    assert.equal((await run('later', { a: ['pass'] }, { key: 'two' })).isPassed, true);
    new Journal(join(folder, 'later')).discard({ id: 'a', key: 'one' });
    assert.equal((await run('later', { a: ['pass'] })).isPassed, true);
  });

  it('stay on the list of their release, unless the file has failed in the same run', () => {
    const open = (version: string) => new PassedList(join(folder, 'passed.txt'), version);
    const list = open('1.2.0');
    list.note('contract: good', true);
    list.note('contract: broken', false);
    list.note('contract: flaky', false);
    list.note('contract: flaky', true);
    const listed = (version: string) =>
      ['good', 'broken', 'flaky'].filter((name) => open(version).has(`contract: ${name}`));
    assert.deepEqual([listed('1.2.0'), listed('1.3.0')], [['good'], []]);
  });

  it('survive a line that was cut off', async () => {
    await run('cut', { a: ['pass'] });
    appendFileSync(join(folder, 'cut'), '\n{"id":"b","ke');
    await run('cut', { a: [], b: ['pass'] });
    assert.deepEqual((await run('cut', { a: [], b: [] })).ran, []);
  });
});
