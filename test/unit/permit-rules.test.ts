import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Backup, BackupPolicy } from '../../src/domain/backup/backup.js';
import { EMPTY_SPEC } from '../../src/domain/operations/spec.js';
import { mayExpire } from '../../src/domain/permits/expiry.js';
import { mayReplaceFollowerData } from '../../src/domain/permits/follower-data.js';
import type { Entitlement } from '../../src/domain/replication/entitlement.js';
import { timelineInDoubt, withUnprovenPromotion } from '../../src/domain/replication/lost-wal.js';
import { mustStartSealed, permitRepair } from '../../src/member/act/repair-permits.js';
import type { View } from '../../src/member/decide/decide.js';
import { pg01 } from '../fakes/member-disk.js';
import { commits, walParts } from '../fakes/own-wal.js';

const never = new AbortController().signal;

/** The member pg02, which has left the record. */
function member(change: Partial<Entitlement> = {}) {
  const { wal, commits: own } = walParts();
  const trusted: Entitlement = {
    ...{ system: '7', counter: 1, primary: 'pg01', timeline: 3, highest: 3, claim: undefined },
    entitled: new Map([['pg01', 0n]]),
    ...change,
  };
  const shared = { trusted, coordination: undefined, source: pg01 };
  const observer = { commits: own, hasOwnChanges: false };
  return { wal, member: 'pg02', shared, observer, onIteration: () => undefined };
}

describe('the permit for a repair', () => {
  it('is not given for an order that was withdrawn while the data was read', async () => {
    const withdrawn = AbortSignal.abort();
    await assert.rejects(permitRepair(member(), pg01, { state: 'standby', order: 'discard' }, withdrawn));
  });

  it('fails as a conflict if the record has changed, so that an order is tried again', async () => {
    for (const note of [undefined, { ...commits(3), isGivenUp: true }]) {
      const parts = member({ primary: 'pg03' });
      parts.wal.note = note;
      await assert.rejects(permitRepair(parts, pg01, { state: 'standby', order: 'rebuild' }, never), {
        code: 'conflict',
      });
    }
  });
});

it('data from before a join starts without a primary if it is entitled, because it may have to take over', async () => {
  const parts = member({ entitled: new Map([['pg02', 0n]]) });
  parts.wal.isEarlierData = true;
  assert.equal(await mustStartSealed(parts, { primary: 'lost' } as View, never), false);
});

it('after a promotion by hand, the commits are counted on the latest timeline that is in doubt', () => {
  const { trusted } = member({ timeline: 5, highest: 5 }).shared;
  const tails = [{ first: 2, last: 4, fork: 1n, received: 2n }];
  assert.equal(timelineInDoubt({ ...withUnprovenPromotion(trusted, undefined), tails }, 4, true), 4);
});

describe('an expiry', () => {
  const day = (number: number): string => `2027-01-0${number}T00:00:00.000Z`;
  const backup = (number: number): Backup => ({
    label: String(number),
    isFull: true,
    startedAt: day(number),
    endedAt: day(number),
    size: 1,
    storedSize: 1,
  });
  const permit = (keep: string, firstBackupAt: string | undefined, newest = '3') =>
    mayExpire(
      { spec: { ...EMPTY_SPEC, backup: { isOn: true, keep } as BackupPolicy } },
      { allBackups: [backup(2), backup(3)], ranges: [], newest, firstBackupAt },
    );

  it("keeps the WAL before a repository's first backup for as long as that backup", () => {
    const permits = [permit('2', day(2)), permit('2', undefined), permit('1', day(2)), permit('2', day(1))];
    assert.deepEqual(
      permits.map((one) => one?.scope.includesWal),
      [false, false, true, true],
    );
  });

  it('needs a backup that can be restored', () => assert.equal(permit('1', undefined, 'gone'), undefined));
});

it("a follower's data is replaced only if it is incomplete or given up", () => {
  const cases = [
    { isComplete: true },
    { isComplete: true, isGivenUp: false },
    { isComplete: true, isGivenUp: true },
    { isComplete: false },
  ];
  assert.deepEqual(
    cases.map((one) => mayReplaceFollowerData(one)?.ground),
    [undefined, undefined, 'given-up', 'exists-elsewhere'],
  );
});
