import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { expire } from '../../src/operations/backup/expiry.js';
import { scheduleOf } from '../../src/cli/backup/policy.js';
import type { ConfigOf } from '../../src/config/options.js';
import {
  DAY,
  type Attempt,
  type Backup,
  type BackupPolicy,
  type BackupState,
} from '../../src/domain/backup/backup.js';
import { withToolOptions } from '../../src/domain/backup/backup-options.js';
import { expiryHold, surplusOf } from '../../src/domain/backup/backup-retention.js';
import {
  backupToRepeat,
  dueBackup,
  hasJustFailed,
  isVerifyDue,
  servedBy,
} from '../../src/domain/backup/backup-schedule.js';
import { assertFound } from '../support/found.js';
import { backupStanding } from '../../src/domain/backup/backup-standing.js';
import type { MemberReport } from '../../src/domain/cluster/coordination.js';
import { EMPTY_SPEC } from '../../src/domain/operations/spec.js';
import { mayExpire, type ExpiryPermit } from '../../src/domain/permits/expiry.js';
import { operationOf } from '../support/operations.js';

const on = (day: number): string => new Date(day * DAY).toISOString();
const policy: BackupPolicy = {
  ...{ repository: 'r', location: '/backups', isOn: true, every: DAY, offset: 0, fullEvery: 7 * DAY },
  ...{ verifyEvery: 0, keep: '14d', scratch: '', fullAfter: undefined },
};
const backup = (day: number, isFull = true): Backup => ({
  ...{ label: String(day), isFull, startedAt: on(day), endedAt: on(day), size: 1, storedSize: 1 },
});
const daily = (count: number): Backup[] =>
  Array.from({ length: count }, (_, day) => backup(day, day % 7 === 0));
const stateWith = (more: Partial<BackupState>): BackupState => ({
  ...{ repository: 'r', backups: [], archivedAt: undefined, problem: '', last: undefined, flushed: '' },
  ...more,
});
const failure = (day: number): Attempt => ({
  ...{ request: '', member: 'pg01', at: on(day), elapsed: 1, label: '', problem: 'no' },
});

describe('the retention', () => {
  const expired = (keep: string, backups: Backup[], needed?: string) =>
    surplusOf({ ...policy, keep }, backups, needed).length;

  const permitFor = (more: Partial<BackupPolicy>, allBackups: Backup[]) =>
    mayExpire(
      { spec: { ...EMPTY_SPEC, backup: { ...policy, ...more } } },
      { allBackups, ranges: [], newest: allBackups.at(-1)?.label },
    );

  it('keeps a number of full backups, or the full one that reaches back far enough', () => {
    assert.deepEqual(
      ['1', '2', '4', '9'].map((keep) => expired(keep, daily(23))),
      [21, 14, 0, 0],
    );
    assert.deepEqual(
      [0, 21, 22, 29].map((days) => expired('14d', daily(days))),
      [0, 0, 7, 14],
    );
  });

  it("keeps the last backup of the cluster's own history", () => {
    assert.equal(expired('1', daily(23), '9'), 7);
  });

  it('deletes nothing for a jump of the clock, and goes on afterwards', () => {
    for (const days of [[400], [400, 20], [-400], [-400, 20]])
      assert.equal(expired('14d', [...daily(21), ...days.map((day) => backup(day))]), 0, String(days));
    assert.equal(expired('14d', [backup(400), ...daily(22)]), 8);
    assert.equal(
      expired(
        '2d',
        [0, 7, 14, 21, 28].map((day) => backup(day)),
      ),
      1,
    );
  });

  it('is held during and after a restore', () => {
    const spec = { ...EMPTY_SPEC, backup: policy };
    const restored = { id: 'a', at: on(0), keeper: 'pg01', before: 1 };
    assert.equal(expiryHold({ spec }), undefined);
    const during = (...flags: string[]) =>
      expiryHold({ spec, operations: [operationOf('restore', { flags })] });
    assert.equal(during()?.code, 'expiry-held-by-restore');
    assert.equal(during('dry-run'), undefined);
    assert.equal(expiryHold({ spec: { ...spec, restored } })?.code, 'expiry-held-after-restore');
  });

  it('from a recovery kit is held until a setup names it', () => {
    const holdAfter = (keep: string) => {
      const spans = { 'backup-every': '', 'full-every': '', 'verify-every': '', 'backup-time': '' };
      const config: Partial<ConfigOf<'backup'>> = { ...spans, 'keep-backups': keep, 'pgbackrest-option': [] };
      const next = scheduleOf(
        config as ConfigOf<'backup'>,
        { ...policy, isKeepUnconfirmed: true },
        new Date(),
      );
      return expiryHold({ spec: { ...EMPTY_SPEC, backup: { ...policy, ...next } } });
    };
    assert.deepEqual([holdAfter('')?.code, holdAfter('')?.values], ['expiry-held-by-kit', { keep: '14d' }]);
    assert.equal(holdAfter('14d'), undefined);
  });

  it('makes room for the list of backups, but only from the surplus', async () => {
    const allBackups = [0, 1, 2, 3].map((day) => ({ ...backup(day) }));
    const calls: string[] = [];
    const tool = {
      inventory: () =>
        Promise.resolve({ database: undefined, archive: undefined, archives: [], backups: [], allBackups }),
      expire: ({ scope }: ExpiryPermit) =>
        Promise.reject(new Error(`no space after ${calls.push(`keep ${scope.kept.length}`)} calls`)),
      removeBackup: (_: ExpiryPermit, label: string) => Promise.resolve(void calls.push(`remove ${label}`)),
    };
    const { signal } = new AbortController();
    const permit = permitFor({ keep: '2' }, allBackups) ?? assert.fail();
    await assert.rejects(expire(tool, permit, signal), /no space/);
    assert.deepEqual(calls.splice(0), ['keep 2', 'remove 0', 'keep 2', 'remove 1', 'keep 2']);

    await expire({ ...tool, expire: () => Promise.resolve(void calls.push('expire')) }, permit, signal);
    allBackups[3] = backup(4);
    await assert.rejects(expire(tool, permit, signal), /list of backups has changed/);
    assert.deepEqual(calls, ['expire']);
  });

  it('gives no permit during a hold, or while backups are off', () => {
    assert.equal(permitFor({ isKeepUnconfirmed: true }, daily(30)), undefined);
    assert.equal(permitFor({ isOn: false }, daily(30)), undefined);
  });
});

describe('a wrong clock', () => {
  it('does not stop backups or verifications with a date in the future', () => {
    assert.equal(dueBackup(policy, [backup(400)], DAY), 'full');
    assert.equal(dueBackup(policy, [backup(0), backup(400, false)], DAY), 'differential');
    assert.equal(dueBackup(policy, [backup(400), backup(1)], DAY), undefined);
    assert.ok(!hasJustFailed(policy, failure(400), DAY));
    const verified = { repository: 'r', last: failure(400), lastGood: undefined };
    const news = { requests: [], state: stateWith({ backups: [backup(0)] }), verified };
    assert.ok(isVerifyDue({ ...policy, verifyEvery: DAY }, news, DAY));
  });

  it('gets exactly one backup for a restore, and one for turning backups on', () => {
    for (const time of [on(-400), on(400)]) {
      const due = (asking: BackupPolicy) =>
        [policy, asking].map((one) => dueBackup(asking, [backup(1)], DAY, servedBy(one)));
      assert.deepEqual(due({ ...policy, fullAfter: time }), ['full', undefined]);
      assert.deepEqual(due({ ...policy, onSince: time }), ['differential', undefined]);
    }
  });

  it('does not repeat a failed verification for ever', () => {
    const verified = { repository: 'r', last: failure(1), lastGood: undefined, tried: '400' };
    const isDue = (day: number) =>
      isVerifyDue(
        { ...policy, verifyEvery: DAY },
        { requests: [], state: stateWith({ backups: [backup(day)] }), verified },
        DAY,
      );
    assert.deepEqual([isDue(400), isDue(0)], [false, true]);
  });
});

describe('the status of backups', () => {
  const problems = (
    day: number,
    more: Partial<BackupPolicy>,
    state?: Partial<BackupState>,
    reports: MemberReport[] = [],
  ) => {
    const spec = { ...EMPTY_SPEC, backup: { ...policy, ...more } };
    const known = { reports, spec, backups: { requests: [], state: state && stateWith(state) } };
    return backupStanding(known, day * DAY).problems;
  };

  it('has a first backup overdue, even if no primary has ever reported', () => {
    assertFound(problems(0.01, { onSince: on(0) }));
    for (const onSince of [on(0), on(400), undefined])
      assertFound(problems(0.1, { onSince }), ['first-backup-overdue', []]);
    const busy = [{ name: 'pg01', job: { kind: 'backup', step: '', percent: 1 } } as MemberReport];
    assertFound(problems(1, { onSince: on(0) }, {}, busy));
    assertFound(problems(3, { onSince: on(0) }, {}, busy), ['first-backup-overdue', []]);
  });

  it('has a first verification overdue, even if the first backup has expired', () => {
    const at = (day: number) =>
      problems(day, { verifyEvery: 7 * DAY }, { backups: [backup(day)], firstBackupAt: on(0) });
    assertFound(at(1));
    assertFound(at(8), ['first-verification-overdue', []]);
  });

  it('hides no age behind a wrong clock', () => {
    assertFound(problems(-400, {}, { backups: [backup(0)], writtenAt: on(5) }), [
      'backup-overdue',
      [],
      { age: 5 * DAY, isFuture: false },
    ]);
    assertFound(problems(-400, {}, { backups: [backup(5)], writtenAt: on(5) }));
    assertFound(problems(5, {}, { backups: [backup(400)], writtenAt: on(5) }), [
      'backup-overdue',
      [],
      { isFuture: true },
    ]);
  });

  it('has a gap as a problem, unless an older pgcm has only carried it along', () => {
    const state = { backups: [backup(0)], gap: 'X', writtenAt: on(0) };
    assertFound(problems(1, {}, { ...state, archivedAt: on(0) }), ['archive-has-gap', [], { gap: 'X' }]);
    assertFound(problems(1, {}, { ...state, archivedAt: on(1) }));
  });
});

describe('options for pgBackRest', () => {
  it('are added, replaced and removed', () => {
    const changes = ['process-max=8', 'resume=', 'repo1-storage-tag=a=b'];
    assert.deepEqual(withToolOptions({ 'process-max': '2', resume: 'n' }, changes), {
      'process-max': '8',
      'repo1-storage-tag': 'a=b',
    });
    assert.equal(withToolOptions({ resume: 'n' }, ['resume=']), undefined);
  });

  it('are refused if they are secret, unsafe or malformed, and no value is quoted', () => {
    const names =
      'archive-push-queue-max archive-queue-max expire-auto repo1-retention-diff repo2-path delta link-all tablespace-map stanza exclude repo1-cipher-pass repo1-s3-token';
    const malformed = ['sesame', '=sesame', 'resume=y\n[sesame]', 'archive-timeout=0.1', 'proces-max='];
    for (const change of [...names.split(' ').map((name) => `${name}=sesame`), ...malformed])
      assert.throws(() => withToolOptions({}, [change]), /--pgbackrest-option: (?!.*sesame)/s, change);
  });
});

it('a failed verification is not cleared by the backup that pgcm makes for a gap', () => {
  const verified = { repository: 'r', last: failure(1), lastGood: undefined, tried: '0' };
  const next = (regular: string) => {
    const news = {
      requests: [],
      state: stateWith({ backups: [backup(0), backup(1, false)], regular }),
      verified,
    };
    return [backupToRepeat(news)?.label, isVerifyDue({ ...policy, verifyEvery: DAY }, news, DAY)];
  };
  assert.deepEqual(
    [next('0'), next('1')],
    [
      ['0', false],
      ['1', true],
    ],
  );
});
