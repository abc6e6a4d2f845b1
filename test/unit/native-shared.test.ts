import assert from 'node:assert/strict';
import { afterEach, beforeEach, describe, it, mock } from 'node:test';
import { SharedState } from '../../src/member/shared.js';
import type { Coordination } from '../../src/domain/cluster/coordination.js';
import type { Entitlement, SeenRecord } from '../../src/domain/replication/entitlement.js';
import { EMPTY_SPEC, withMember } from '../../src/domain/operations/spec.js';
import { memberReport } from '../fakes/checkup.js';

const record: Entitlement = {
  ...{ system: '7', counter: 5, primary: 'pg01', timeline: 3, claim: undefined, highest: 3 },
  entitled: new Map([['pg01', 0x100n]]),
};

/**
 * "The record" is the key in etcd that names the primary and the members that may be promoted. Before a promotion, a
 * member reserves a new timeline number in the record. This is called a claim.
 */
describe('what a member knows from etcd', () => {
  let now: number;
  let stored: SeenRecord | undefined;
  let isDiskFull: boolean;
  let shared: SharedState;
  let revision: bigint;
  let changes: number;
  let tell: (coordination: Coordination) => void;
  beforeEach(() => {
    [now, revision, stored, isDiskFull] = [1_000, 1n, undefined, false];
    changes = 0;
    mock.method(performance, 'now', () => now);
    shared = new SharedState({
      member: 'pg02',
      record: { follow: () => Promise.resolve() },
      coordination: { follow: (listener) => Promise.resolve(void (tell = listener)) },
      memory: {
        read: () => Promise.resolve(stored),
        write: (seen) => {
          if (isDiskFull) return Promise.reject(new Error('the disk is full'));
          stored = seen;
          return Promise.resolve();
        },
      },
      heardAt: () => now,
      onChange: () => (changes += 1),
    });
  });
  afterEach(async () => {
    mock.restoreAll();
    // A pending write would reach the disk of the next test.
    await shared.remembered;
  });
  const see = (change: Partial<Entitlement>): void => {
    revision += 1n;
    shared.see({ kind: 'record', record: { ...record, ...change }, revision });
  };

  it('the member saves the counter of the newest record to disk, and distrusts a record with a lower counter', async () => {
    see({ counter: 6 });
    await shared.remembered;
    assert.deepEqual(stored, { system: '7', timeline: 3, counter: 6 });
    see({ counter: 5 });
    assert.equal(shared.trusted, undefined);
    assert.match(shared.whyUntrusted ?? '', /counter 5/);
    await shared.remembered;
    assert.equal(stored.counter, 6);
  });

  it('saving the newest record fails while the disk is full, and succeeds once there is space again', async () => {
    isDiskFull = true;
    see({});
    await assert.rejects(shared.remembered, /disk is full/);
    await assert.rejects(shared.remembered, /disk is full/);
    isDiskFull = false;
    await shared.remembered;
    assert.equal(stored?.counter, 5);
  });

  it('a late answer from etcd does not replace a newer record', () => {
    see({ counter: 6 });
    shared.see({ kind: 'record', record, revision: 1n });
    assert.equal(shared.trusted?.counter, 6);
  });

  it('the target of a handover has some seconds, and waits for no shutdown if the old primary is a standby again', async () => {
    await shared.run(new AbortController().signal);
    see({});
    const moves = [{ id: 'a', from: 'pg01', timeline: 3, to: 'pg02', handover: 1_000 }];
    const withOld = (state: string) => {
      tell({ members: [], maintenance: false, moves, reports: [memberReport('pg01', { state })] });
      return [shared.requested?.handover, shared.isMoveYoung];
    };
    assert.deepEqual(withOld('primary'), [1_000, true]);
    now += 6_000;
    assert.deepEqual(withOld('standby'), [0, false]);
  });

  it('a claim lasts while its member reports that the promotion advances, and no longer', () => {
    void shared.run(new AbortController().signal);
    see({ counter: 6, highest: 4, claim: { member: 'pg03', timeline: 4 } });
    const isClaimedAfter = (name: string, progress: string, isPromoting = true) => {
      tell({
        members: [],
        moves: [],
        maintenance: false,
        reports: [{ ...memberReport(name), progress, isPromoting }],
      });
      now += 6_000;
      return shared.isClaimed;
    };
    for (let step = 0; step <= 100; step += 1) assert.ok(isClaimedAfter('pg03', `step ${step}`));
    assert.ok(!isClaimedAfter('pg03', 'step 100'));
    assert.ok(!isClaimedAfter('pg03', 'a start after the failure', false));
    assert.ok(!isClaimedAfter('pg01', 'another member'));
  });

  it('a claim blocks other promotions for 2 s; after a failed promotion, the next claim lasts twice as long (30 s at most)', () => {
    let highest = 3;
    const claim = (): void => {
      highest += 1;
      see({ counter: highest, highest, claim: { member: 'pg03', timeline: highest } });
    };
    const validFor = (): number => {
      const began = now;
      while (shared.isClaimed) now += 100;
      return now - began;
    };
    const times = Array.from({ length: 6 }, () => {
      claim();
      return validFor();
    });
    assert.deepEqual(times, [2_000, 4_000, 8_000, 16_000, 30_000, 30_000]);
    see({ counter: 20, highest, timeline: highest, primary: 'pg03' });
    assert.equal(shared.isClaimed, false);
    see({ counter: 21, highest: 30, timeline: highest, claim: { member: 'pg01', timeline: 30 } });
    assert.equal(validFor(), 2_000);
  });

  const know = async (parts: object): Promise<void> => {
    await shared.run(new AbortController().signal);
    tell({ members: [], moves: [], reports: [], maintenance: false, ...parts });
  };

  it('a reserved timeline is remembered across a restart, so that it is never used twice', async () => {
    stored = { system: '7', timeline: 4, counter: 5 };
    await shared.recall(new AbortController().signal);
    see({ counter: 9 });
    assert.equal(shared.trusted, undefined);
    for (const [counter, highest] of [
      [5, 6],
      [7, 6],
    ] as const) {
      see({ counter, highest });
      await shared.remembered;
      assert.deepEqual(stored, { system: '7', timeline: highest, counter });
    }
  });

  it('trust ends if the record is deleted, damaged, or restored with the same revision', () => {
    for (const reading of [
      { kind: 'record', record, revision: 2n },
      { kind: 'missing', revision: 0n },
      { kind: 'bad', why: 'no JSON', revision: 9n },
    ] as const) {
      see({ counter: 6 });
      assert.ok(shared.trusted);
      shared.see(reading);
      assert.equal(shared.trusted, undefined);
    }
    assert.equal(shared.whyUntrusted, 'no JSON');
  });

  it('a request counts only for its target, and for the current primary and timeline', async () => {
    see({ highest: 4 });
    const move = { id: 'a', from: 'pg01', timeline: 3, to: 'pg02', handover: 700 };
    for (const other of [{ from: 'pg03' }, { timeline: 4 }, { to: 'pg03' }]) {
      await know({ moves: [{ ...move, ...other }] });
      assert.equal(shared.requested, undefined);
    }
    await know({ moves: [move], reports: [memberReport('pg01', { state: 'stopped' })] });
    assert.deepEqual(shared.requested, move);
  });

  it('each new handover gives its target the full time', async () => {
    see({});
    for (const id of ['a', 'b']) {
      await know({ moves: [{ id, from: 'pg01', timeline: 3, to: 'pg03', handover: 700 }] });
      now += 5_699;
      assert.equal(shared.isMoveYoung, true);
      now += 1;
      assert.equal(shared.isMoveYoung, false);
    }
  });

  it('the source is the primary of the record, with its own address', async () => {
    const members = [3, 1].map((at) => ({ name: `pg0${at}`, address: `10.0.0.${at}`, port: 5430 + at }));
    await know({ members });
    assert.equal(shared.isComplete, false);
    see({});
    assert.deepEqual([shared.source, shared.upstream('pg04')], [members[1], undefined]);
  });

  it('the maintenance of the cluster and of this member counts, but not that of another member', async () => {
    const of = (name: string) => ({ spec: withMember(EMPTY_SPEC, name, { maintenance: true }) });
    for (const [known, isOn] of [
      [{ maintenance: true }, true],
      [of('pg02'), true],
      [of('pg01'), false],
    ] as const) {
      await know(known);
      assert.equal(shared.maintenance, isOn);
    }
  });

  it('each change is announced once, and the state is complete only with both of its parts', async () => {
    see({});
    shared.see({ kind: 'record', record, revision });
    assert.deepEqual([changes, shared.isComplete, shared.maintenance], [1, false, false]);
    await know({ reports: [memberReport('pg01'), memberReport('pg03')] });
    assert.deepEqual([changes, shared.isComplete, shared.report('pg03')?.name], [2, true, 'pg03']);
  });

  it('a claim that expires or is replaced counts once, against its own member', () => {
    const failed = () => ['pg01', 'pg03'].map((name) => shared.failedClaims(name));
    for (const counter of [6, 7]) see({ counter, highest: 4, claim: { member: 'pg03', timeline: 4 } });
    assert.deepEqual(failed(), [0, 0]);
    now += 2_000;
    assert.deepEqual(failed(), [0, 1]);
    see({ counter: 8, highest: 5, claim: { member: 'pg01', timeline: 5 } });
    assert.deepEqual(failed(), [0, 1]);
  });

  it('a primary that has stopped for an upgrade keeps the others waiting for 5 s, and only while its pgcm runs', async () => {
    see({});
    const returning = async (kind: string, phase: string, name = 'pg01') => {
      await know({ operations: [{ kind, phase }], reports: [memberReport(name)] });
      return shared.returning;
    };
    assert.equal(await returning('upgrade', 'pause'), undefined);
    assert.equal(await returning('rebuild', 'start'), undefined);
    assert.equal(await returning('upgrade', 'start', 'pg03'), undefined);
    now += 4_999;
    assert.equal(await returning('upgrade', 'start'), 'pg01');
    now += 1;
    assert.equal(shared.returning, undefined);
  });
});
