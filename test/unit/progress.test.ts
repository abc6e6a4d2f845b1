import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { fileLog } from '../../src/adapters/pgbackrest/file-counts.js';
import { queueLine } from '../../src/cli/backup/ask.js';
import type { Job } from '../../src/domain/backup/backup.js';
import type { Coordination } from '../../src/domain/cluster/coordination.js';
import { ProgressText } from '../../src/member/act/progress.js';
import { onlyState } from '../../src/member/observe/local-view.js';
import { showingReplay } from '../../src/operations/backup/replay-progress.js';
import { Meter, progressLine, withSteps, type Amount } from '../../src/util/tasks/progress.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { outstandingJob } from '../../src/cli/backup/wait.js';

useVirtualTime({ limit: 3_600_000 });

const [MB, GB] = [2 ** 20, 2 ** 30];

async function lineAfter(seconds: number, amountAt: (second: number) => Amount | undefined): Promise<string> {
  const meter = new Meter('copying the data');
  for (let second = 0; second <= seconds; second += 1) {
    if (second > 0) await setTimeout(1_000);
    const amount = amountAt(second);
    if (amount !== undefined) meter.note(amount);
  }
  return progressLine(meter.progress);
}

describe('the line of a step', () => {
  it('has the share, the rate and the time left', async () => {
    const line = await lineAfter(29, (second) => ({ done: second * 65.2 * MB, total: 4.4 * GB }));
    assert.equal(line, 'copying the data: 41 % (1.8 of 4.4 GB), 65 MB/s, 41 s left');
  });

  it('has no percentage if the step cannot be measured', async () => {
    assert.equal(await lineAfter(12, () => undefined), 'copying the data: 12 s so far');
    const endless = await lineAfter(12, (second) => ({ done: second * 50.2 * MB }));
    assert.equal(endless, 'copying the data: 12 s so far (602 MB, 50 MB/s)');
  });

  it('promises no time before anything has moved', async () => {
    const line = await lineAfter(5, () => ({ done: 0, total: 0 }));
    assert.equal(line, 'copying the data: 0 % (0 of 0 B), 5 s so far');
  });

  it('keeps its percentage if the total grows or the work begins again, and never says 100', () => {
    const meter = new Meter('');
    const after = (done: number, total: number): number => {
      meter.note({ done, total });
      return meter.progress.percent;
    };
    assert.deepEqual(
      [after(5, 10), after(6, 20), after(0, 20), after(15, 20), after(30, 20)],
      [50, 50, 50, 75, 99],
    );
  });

  for (const large of [0.1, 0.2, 0.4, 0.5, 0.7, 0.85])
    it(`is within a factor of two at the middle, if 30,000 small files follow after ${large} of the time`, async () => {
      const line = await lineAfter(50, (second) => {
        const [first, then] = [
          Math.min(1, second / 100 / large),
          Math.max(0, second / 100 - large) / (1 - large),
        ];
        const files = { done: Math.floor(30_000 * then), total: 30_000 };
        return { done: (3.8 * first + 0.6 * then) * GB, total: 4.4 * GB, files };
      });
      const left = Number(/(\d+) s left/.exec(line)?.[1]);
      assert.ok(left >= 25 && left <= 100, line);
    });
});

it('a silent step is shown again and again, ever more seldom, and nothing follows the end', async () => {
  const lines: string[] = [];
  const late = await withSteps(
    (progress) => lines.push(progressLine(progress)),
    (onProgress) => {
      onProgress('syncing the files');
      return setTimeout(1_800_000, onProgress);
    },
  );
  const count = lines.length;
  assert.deepEqual(lines.slice(0, 2), ['syncing the files: 0 s so far', 'syncing the files: 2 s so far']);
  assert.ok(count > 60 && count < 130, String(count));
  late('another step');
  await setTimeout(60_000);
  assert.equal(lines.length, count);
});

it('the log of pgBackRest gives bytes and files, wherever its pieces end', () => {
  const log =
    'P01 DETAIL: restore file /d/base/5/1 (1GB, 50.00%) checksum a\n' +
    'P00 DETAIL: sync path /d\n' +
    'P02 DETAIL: backup file /d/base/5/2 (bundle 1/0, 512MB, 75.00%) checksum b\n';
  for (let at = 0; at <= log.length; at += 1) {
    let last: Amount | undefined;
    const read = fileLog(
      () => ({ files: 9, bytes: GB }),
      (amount) => (last = amount),
    );
    read(log.slice(0, at));
    read(log.slice(at));
    assert.deepEqual(last, { done: 1.5 * GB, total: 2 * GB, files: { done: 2, total: 9 } });
  }
});

it('the replay of a restore is measured by the files in its log', async () => {
  const restored = (number: number): string => `LOG:  restored log file "00000002000000000000000${number}"\n`;
  const logs = ['', restored(1) + restored(2), restored(4), `${restored(8)}LOG:  redo done at 0/8000028`];
  const seen: unknown[] = [];
  const span = { segmentSize: 16 * MB, end: BigInt(9 * 16 * MB) };
  const log = (): Promise<string> => Promise.resolve(logs.shift() ?? '');
  await showingReplay(log, span, (step, amount) => seen.push(amount ?? step), setTimeout(4_500));
  assert.deepEqual(seen, [
    { done: 16 * MB, total: 128 * MB },
    { done: 48 * MB, total: 128 * MB },
    'writing the replayed data',
  ]);
});

it('a member shows its own replay, until it streams', async () => {
  let second = 0;
  const replay = () => ({ at: BigInt(second * 16 * MB), end: BigInt(60 * 16 * MB) });
  const progress = new ProgressText({ work: () => Promise.resolve({ mark: second, replay: replay() }) });
  for (; second <= 30; second += 1) {
    await setTimeout(1_000);
    await progress.seeReplay({ ...onlyState('starting'), recovery: 'replays' });
  }
  assert.match(
    progress.step(false)?.text ?? '',
    /^replaying the WAL: \d\d % \(\d+ of 960 MB\), 1\d MB\/s, [34]\d s left$/,
  );
  await progress.seeReplay({ ...onlyState('standby'), streams: true });
  assert.equal(progress.step(false), undefined);
});

it('a step does not pass for advancing if it stands still, or follows a failure', async () => {
  const progress = new ProgressText({ work: () => Promise.resolve({ mark: 0 }) });
  progress.onProgress('rewinding the data');
  assert.deepEqual([progress.step(false)?.advances, progress.step(true)?.advances], [true, false]);
  await setTimeout(40_000);
  assert.equal(progress.step(false)?.advances, false);
  progress.endSteps();
});

it('a command says that it waits for a job only if that job is not its own', () => {
  const lineFor = (kind: 'backup' | 'verify', job: Partial<Job>): string =>
    queueLine(
      { reports: [{ name: 'pg01', state: 'primary', primaryOf: 1, job }] } as unknown as Coordination,
      kind,
      ['a'],
    );
  assert.match(
    lineFor('backup', { kind: 'backup', request: '' }),
    /^waiting for the backup that already runs on pg01/,
  );
  assert.match(lineFor('verify', { kind: 'backup', request: 'b' }), /the backup .* Your verification begins/);
  assert.equal(lineFor('backup', { kind: 'backup', request: 'a' }), '');
  assert.equal(lineFor('backup', { kind: 'backup' }), '');
});

it('backup wait lasts through the first backup and its verification, and ends at a failure', () => {
  const now = Date.parse('2030-01-01T12:00:00Z');
  const [at, day] = [new Date(now).toISOString(), 86_400_000];
  const backup = { repository: 'r', isOn: true, every: day, offset: 0, fullEvery: 7 * day, verifyEvery: day };
  const jobAt = (backups: object): string | undefined =>
    outstandingJob({ reports: [], spec: { backup }, backups } as unknown as Coordination, now);
  const state = { repository: 'r', backups: [{ label: 'F', isFull: true, startedAt: at, endedAt: at }] };
  assert.equal(jobAt({}), 'backup');
  assert.equal(jobAt({ state }), 'verify');
  assert.equal(jobAt({ state, verified: { repository: 'r', last: { at, problem: '' } } }), undefined);
  assert.equal(jobAt({ state: { ...state, backups: [], last: { at, problem: 'full' } } }), undefined);
});
