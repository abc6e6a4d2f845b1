import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { entitlement } from '../../src/adapters/etcd/stores/cluster/entitlement-store.js';
import { keys } from '../../src/adapters/etcd/stores/keys.js';
import type { ListedMember } from '../../src/domain/cluster/coordination.js';
import { PgcmError } from '../../src/domain/errors.js';
import { mayReplaceData } from '../../src/domain/permits/member-data.js';
import { lineageOf } from '../../src/domain/replication/ancestry.js';
import {
  whyOlder,
  withEntitled,
  type Adoption,
  type Entitlement,
} from '../../src/domain/replication/entitlement.js';
import {
  adoptedApart,
  adoptionsFor,
  firstTwin,
  pastIn,
  strangeClaim,
  withClaim,
} from '../../src/domain/replication/known-past.js';
import type { Upstream } from '../../src/domain/server.js';
import { planFor, readKeys } from '../../src/operations/recovery/plan.js';
import type { Sighting } from '../../src/operations/recovery/verdict.js';
import { commits, FakeOwnWal, walParts } from '../fakes/own-wal.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const never = new AbortController().signal;
const primary = { name: 'pg01' } as Upstream;
const streaming = { isOnTimeline: true, isGuided: true };
const stopped = { isOnTimeline: false, isGuided: false };
const only = (...names: readonly string[]): Entitlement['entitled'] =>
  new Map(names.map((name) => [name, 0n]));
const record: Entitlement = {
  ...{ system: '7', counter: 9, primary: 'pg01', timeline: 3, claim: undefined, highest: 3 },
  entitled: only('pg01'),
};
const adopted: Entitlement = { ...record, adoptions: [{ id: 'a', since: 3 }] };

function promoted(before: Entitlement, member: string): Entitlement {
  const claimed = withClaim(before, member);
  return { ...withEntitled(claimed, only(member)), primary: member, timeline: claimed.highest };
}

/** pg02, whose data is on `timeline`, and which has last followed the record `last`. */
function returning(timeline: number, last: Entitlement = record) {
  const wal = new FakeOwnWal();
  [wal.newest, wal.known] = [timeline, pastIn(last)];
  const { commits: own } = walParts(wal);
  return { wal, own, examine: (now: Entitlement) => own.examine(now, primary, false, never) };
}

describe('adoptions', () => {
  it('only data that has left its known timeline adds one', () => {
    const past = { timeline: 3, adoptions: [{ id: 'a', since: 2 }] };
    assert.deepEqual(adoptionsFor(past, 3, 'b'), past.adoptions);
    assert.deepEqual(adoptionsFor(past, 34, 'b'), [...past.adoptions, { id: 'b', since: 4 }]);
  });

  it('a recovery tells the members and the lost hosts of them', () => {
    const listed = (name: string) =>
      ({
        name,
        host: `${name.slice(2)}000000-0000-4000-8000-000000000000`,
        api: `${name}:8080`,
        address: '127.0.0.1',
      }) as ListedMember;
    const { adoptions } = adopted;
    const { puts } = planFor({
      ...{ self: listed('pg01'), lost: [{ name: 'pg02', member: listed('pg02') } as Sighting], seen: [] },
      ...{ replaced: undefined, authorityKey: undefined, sortsOtherwise: false, now: new Date() },
      all: [[keys.entitlement, entitlement.stored(record)]],
      data: { system: '7', lineage: lineageOf([], 3, 9n), adoptions },
    });
    const planned = readKeys(puts, 'pg01');
    assert.deepEqual([planned.record.adoptions, planned.notice?.lost[0]?.adoptions], [adoptions, adoptions]);
  });

  it('a member that has missed many still doubts the timeline of the first', () => {
    let adoptions: readonly Adoption[] = [];
    for (let timeline = 2; timeline < 12; timeline += 1) {
      adoptions = adoptionsFor({ timeline: timeline - 1, adoptions }, timeline, String(timeline));
      assert.equal(adoptedApart([], adoptions), 2);
    }
    assert.equal(adoptions.length, 4);
    assert.equal(adoptedApart(adoptions, adoptions), Infinity);
  });
});

describe('the first twin', () => {
  const forkedAt = (position: bigint, timeline = 2) => lineageOf([{ timeline: 1, position }], timeline);

  it('is an unsure timeline with the same past, unless its WAL is known to be the same', () => {
    const twinWith = (since: number, hasSameWal: boolean) =>
      firstTwin(forkedAt(9n), forkedAt(9n), since, hasSameWal);
    assert.deepEqual([twinWith(2, false), twinWith(2, true), twinWith(3, false)], [2, undefined, undefined]);
  });

  it('is a timeline with the same number and another past, but none with a number of its own', () => {
    assert.equal(firstTwin(forkedAt(9n), forkedAt(8n), 2, false), 2);
    assert.equal(firstTwin(forkedAt(9n, 32), forkedAt(9n), 2, false), undefined);
  });
});

describe('a member that returns', () => {
  it('is not compared in an ordinary cluster', async () => {
    const { wal, own, examine } = returning(3);
    assert.equal(await own.mayMeetTwin(promoted(record, 'pg03'), primary, never), false);
    assert.equal((await examine(promoted(record, 'pg03'))).kind, 'read');
    assert.deepEqual(wal.compared, []);
  });

  it('follows nobody after an adoption, until one comparison has cleared it', async () => {
    const { wal, own, examine } = returning(3);
    assert.equal(await own.mayMeetTwin(adopted, primary, never), true);
    wal.comparison = new PgcmError('unavailable', 'too many clients');
    await assert.rejects(examine(adopted));
    assert.equal(await own.couldStartSkipCommits(adopted, never), true);
    own.see(adopted, streaming);
    assert.equal(own.isUncompared(adopted), true);
    wal.comparison = {};
    for (let round = 0; round < 2; round += 1) assert.equal((await examine(adopted)).kind, 'read');
    assert.deepEqual([own.isUncompared(adopted), wal.compared], [false, [[3, false], [3, false]]]); // oxfmt-ignore
  });

  it('keeps the commits of a twin, and needs a copy even without any', async () => {
    for (const count of [2, 0]) {
      const { wal, own, examine } = returning(3);
      wal.comparison = { twin: 3, missing: commits(count) };
      const data = await examine(adopted);
      const permit = mayReplaceData({
        member: 'pg02',
        source: 'pg01',
        record: adopted,
        data,
        order: 'rebuild',
      });
      assert.equal(
        typeof permit === 'string' ? 'kept' : permit.reason,
        count > 0 ? 'kept' : 'its WAL had no commit that pg01 lacks',
      );
      assert.deepEqual([wal.isEarlierData, await own.needsCopy(adopted)], [true, true]);
      await own.forget(adopted);
      assert.deepEqual(
        [wal.isEarlierData, await own.needsCopy(adopted), own.isUncompared(adopted)],
        [false, false, false],
      );
    }
  });

  it('counts its commits after a promotion by hand that nobody has adopted, also after a start', async () => {
    const now = promoted(promoted(record, 'pg03'), 'pg01');
    const before = returning(4);
    before.wal.hasStandbySignal = false;
    assert.equal(await before.own.mayMeetTwin(undefined, undefined, never), true);
    const { wal, examine } = returning(4);
    [wal.known, wal.comparison] = [before.wal.known, { missing: commits(1) }];
    assert.equal((await examine(now)).kind, 'kept');
    assert.deepEqual([wal.compared, wal.isEarlierData], [[[4, true]], false]);
  });

  it('is compared on a timeline to which pgcm has not led it, and counts its commits if nobody has reserved that', async () => {
    for (const [timeline, mustCount] of [
      [4, false],
      [33, true],
    ] as const) {
      const { wal, examine } = returning(timeline);
      await examine(promoted(record, 'pg01'));
      assert.deepEqual(wal.compared, [[4, mustCount]]);
    }
  });

  it('is not compared on a timeline that it has reached through the archive, unless it was promoted', async () => {
    const now = promoted(record, 'pg03');
    for (const [isGuided, hasSignal, expected] of [
      [true, true, []],
      [false, true, [[4, false]]],
      [true, false, [[4, true]]],
    ] as const) {
      const { wal, own, examine } = returning(4);
      wal.hasStandbySignal = hasSignal;
      await own.kept();
      own.see(now, { isOnTimeline: false, isGuided });
      await examine(now);
      assert.deepEqual(wal.compared, expected);
    }
  });

  it('does not follow a twin while etcd is down', async () => {
    for (const isTwin of [true, false]) {
      const { wal, own } = returning(3);
      wal.isTwinOfSource = isTwin;
      assert.equal(await own.mayMeetTwin(undefined, primary, never), isTwin);
    }
  });

  it('needs no comparison if it was adopted itself, and stores that after the promotion has settled', async () => {
    const { wal, own } = returning(33);
    const mine = { ...adopted, primary: 'pg02', timeline: 33, highest: 49, entitled: only('pg02') };
    await own.kept();
    own.see(mine, streaming);
    assert.equal(own.isUncompared(mine), false);
    await setTimeout(1_100);
    assert.equal(wal.known?.timeline, 3);
    own.see(mine, streaming);
    await setTimeout(1);
    assert.deepEqual(wal.known, pastIn(mine));
  });

  it('ignores its note after a major upgrade', async () => {
    const { own } = returning(1, adopted);
    await own.kept();
    assert.equal(own.isUncompared({ ...record, system: '8', timeline: 1, highest: 1 }), false);
  });
});

describe("an older copy of etcd's data", () => {
  const copy = withEntitled(promoted(record, 'pg02'), only('pg01', 'pg02'));
  const seenIn = ({ system, counter, highest }: Entitlement) => ({ system, counter, timeline: highest });
  const lostRecords = {
    'went on alone': withEntitled(copy, only('pg02')),
    'was promoted': promoted(copy, 'pg02'),
  };

  for (const [what, last] of Object.entries(lostRecords)) {
    it(`is noticed by a member that ${what} since`, () =>
      assert.match(whyOlder(copy, seenIn(last)) ?? '', /already seen/));

    it(`can promote a stale member while one that ${what} is away, but that one keeps its commits`, async () => {
      const now = promoted(copy, 'pg01');
      assert.equal(whyOlder(now, seenIn(last)), undefined);
      const { wal, own, examine } = returning(last.timeline, last);
      await own.kept();
      own.see(withClaim(copy, 'pg01'), stopped);
      wal.comparison = { missing: commits(5) };
      const data = await examine(now);
      assert.deepEqual(wal.compared, [[last.timeline, true]]);
      assert.match(
        JSON.stringify(
          mayReplaceData({ member: 'pg02', source: 'pg01', record: now, data, order: undefined }),
        ),
        /has 5 commits/,
      );
    });
  }

  it('is noticed if it has no claim yet, and gives a timeline out again only after other writes', async () => {
    const last = promoted(record, 'pg02');
    const now = promoted({ ...record, counter: last.counter }, 'pg03');
    assert.deepEqual([whyOlder(now, seenIn(last)), now.timeline], [undefined, last.timeline]);
    const { wal, examine } = returning(last.timeline, last);
    wal.comparison = { twin: last.timeline, missing: commits(5) };
    assert.equal((await examine(now)).kind, 'kept');
    assert.deepEqual(wal.compared, [[last.timeline, true]]);
  });

  const byOldDaemon = (before: Entitlement, member: string): Entitlement => ({
    ...promoted(before, member),
    claims: before.claims,
  });
  const muchLater = (before: Entitlement): Entitlement =>
    Array.from({ length: 20 }).reduce<Entitlement>((one) => promoted(one, 'pg03'), before);
  const alone = lostRecords['went on alone'];
  for (const [how, last, now] of [
    ['a daemon of 0.6.0 makes the claim', alone, byOldDaemon(copy, 'pg01')],
    ['a listed claim follows that', alone, promoted(byOldDaemon(copy, 'pg01'), 'pg03')],
    ['such a daemon makes a twin', promoted(record, 'pg02'), byOldDaemon(record, 'pg01')],
    [
      'a listed claim follows that twin',
      promoted(record, 'pg02'),
      promoted(byOldDaemon(record, 'pg01'), 'pg03'),
    ],
    ['such daemons make both twins', byOldDaemon(record, 'pg02'), byOldDaemon(record, 'pg01')],
    ['the record has forgotten the claim', alone, muchLater(promoted(copy, 'pg01'))],
  ] as const)
    it(`costs no commit if ${how}`, async () => {
      const { wal, examine } = returning(last.timeline, last);
      wal.comparison = { missing: commits(5) };
      assert.equal((await examine(now)).kind, 'kept');
      assert.deepEqual(wal.compared, [[last.timeline, true]]);
    });

  it('restarts no standby for a promotion by a daemon of 0.6.0', async () => {
    const { own } = returning(copy.timeline, copy);
    await own.kept();
    assert.equal(own.isUncompared(byOldDaemon(copy, 'pg01')), false);
  });

  it('is not suspected for the timelines that an adoption or a restore has skipped', async () => {
    const skipped = { ...copy, claims: undefined, highest: copy.highest + 16 };
    const restored = { ...copy, timeline: 20, highest: 20, adopted: 20 };
    for (const [last, before] of [
      [skipped, skipped],
      [copy, restored],
    ] as const) {
      const { wal, examine } = returning(last.timeline, last);
      await examine(promoted(before, 'pg01'));
      assert.deepEqual(wal.compared, []);
    }
  });

  it('is never suspected within one line of records', () => {
    const line = [record];
    for (let i = 0; i < 30; i += 1) {
      const claimed = withClaim(line.at(-1) ?? record, `pg0${i % 3}`);
      line.push(claimed, withEntitled(claimed, only('pg01')));
    }
    for (const [i, past] of line.entries())
      for (const later of line.slice(i)) assert.equal(strangeClaim(pastIn(past), later), undefined);
  });
});
