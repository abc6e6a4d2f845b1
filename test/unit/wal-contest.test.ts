// A member that stops waiting too early becomes the primary without the commits of another.
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import type { MemberReport } from '../../src/domain/cluster/coordination.js';
import type { Entitlement } from '../../src/domain/replication/entitlement.js';
import { awaitedRivals, type Rival } from '../../src/member/decide/rivals.js';
import { WalContest } from '../../src/member/observe/wal/contest.js';
import { memberReport } from '../fakes/checkup.js';
import { FakeOwnWal } from '../fakes/own-wal.js';
import { blockFor, useVirtualTime } from '../support/virtual-time.js';

const HOUR = 3_600_000;

useVirtualTime({ limit: 10 * HOUR });

/** The restarted member pg02, whose WAL ends at 0/200. pg03 is its only rival. */
class Restarted {
  rival: Partial<MemberReport> | undefined;
  readonly failedClaims: Record<string, number> = {};
  missesPrimary = true;
  hasReadAll = true;
  readonly wal = new FakeOwnWal();
  readonly entitled = new Map(['pg02', 'pg03'].map((name) => [name, 0n]));
  readonly shared = {
    hearsEtcd: true,
    coordination: { members: [{ name: 'pg03' }] } as never,
    report: (name: string) => (name === 'pg03' ? this.rival && memberReport(name, this.rival) : undefined),
    failedClaims: (name: string) => this.failedClaims[name] ?? 0,
  };
  readonly contest = new WalContest({
    member: 'pg02',
    shared: this.shared,
    wal: this.wal,
    onChange: () => undefined,
  });

  look(): ReturnType<WalContest['look']> {
    const { entitled, missesPrimary } = this;
    const record: Entitlement = {
      system: '7',
      counter: 1,
      primary: 'pg01',
      timeline: 1,
      highest: 1,
      claim: undefined,
      entitled,
    };
    const replay = { run: 'second', hasReadAll: this.hasReadAll, position: 0x200n, replayed: 0x200n };
    return this.contest.look(
      record,
      { replay, missesPrimary, couldServe: true, mayOffer: true },
      new AbortController().signal,
    );
  }

  /** For how many seconds it waits for its rival. */
  patience(): number {
    let seconds = 0;
    for (; seconds < 600 && this.look().awaited !== undefined; seconds += 1) blockFor(1_000);
    return seconds;
  }

  /** Lets an hour pass in which it has a primary, or no etcd. */
  interrupt(by: 'a primary' | 'an outage of etcd'): void {
    [this.missesPrimary, this.shared.hearsEtcd] = by === 'a primary' ? [false, true] : [true, false];
    this.look();
    blockFor(HOUR);
    this.look();
    this.missesPrimary = this.shared.hearsEtcd = true;
  }
}

const donor = { walOffer: 0x300n, walOfferFrom: 0x200n };

describe('each wait of an election counts from the begin of the present one', () => {
  const rivals: Record<
    string,
    [seconds: number, Partial<MemberReport> | undefined, ('fails' | 'is not entitled')?]
  > = {
    'is silent': [30, undefined],
    'has more WAL': [90, { walEnd: 0x300n }],
    'has more WAL, and three failed claims': [30, { walEnd: 0x300n }, 'fails'],
    'may offer WAL': [10, {}, 'is not entitled'],
    'offers more WAL': [30, donor, 'is not entitled'],
  };
  for (const [name, [seconds, report, standing]] of Object.entries(rivals))
    for (const cause of ['a primary', 'an outage of etcd'] as const)
      it(`${seconds} s for a member that ${name}, also after ${cause}`, () => {
        const member = new Restarted();
        member.rival = report;
        if (standing === 'fails') member.failedClaims['pg03'] = 3;
        if (standing === 'is not entitled') member.entitled.delete('pg03');
        assert.equal(member.patience(), seconds);
        member.interrupt(cause);
        assert.equal(member.patience(), seconds);
      });
});

it('a donor whose WAL did not fit is asked again in the next election', () => {
  const member = new Restarted();
  member.rival = donor;
  member.entitled.delete('pg03');
  member.contest.passOver(member.look().donor ?? assert.fail());
  assert.equal(member.look().donor, undefined);
  member.interrupt('a primary');
  assert.equal(member.look().donor?.name, 'pg03');
});

it('a member reads the end of its WAL again in the next election', async () => {
  const member = new Restarted();
  member.hasReadAll = false;
  for (const end of [0x300n, 0x400n]) {
    member.wal.end = end;
    member.look();
    await setImmediate();
    assert.equal(member.look().walEnd, end);
    member.interrupt('a primary');
  }
});

describe("an offer counts only if the donor has checked its WAL from this member's end on", () => {
  for (const [walOfferFrom, walOffer, expected] of [
    [0x200n, 0x300n, 'fetches'],
    [0x100n, 0x300n, 'fetches'],
    [0x201n, 0x300n, 'waits'],
    [0x100n, 0x1ffn, 'waits'],
    [0x100n, 0x200n, 'goes on'],
    [0x200n, 0x1ffn, 'goes on'],
    [0x201n, 0x200n, 'goes on'],
  ] as const)
    it(`at 512, with an offer from ${walOfferFrom} to ${walOffer}, it ${expected}`, () => {
      const member = new Restarted();
      member.rival = { walOffer, walOfferFrom };
      member.entitled.delete('pg03');
      const standing = member.look();
      assert.equal(standing.donor ? 'fetches' : standing.awaited ? 'waits' : 'goes on', expected);
    });
});

describe('the longer WAL of a donor', () => {
  const cases: Record<string, [isFetched: boolean, prepare: (member: Restarted) => unknown]> = {
    'whatever state it reports beside its offer': [
      true,
      (member) => (member.rival = { ...donor, state: 'stopping' }),
    ],
    'after a failed promotion, which may have left the timeline': [
      false,
      (member) => (member.failedClaims['pg02'] = 1),
    ],
  };
  for (const [name, [isFetched, prepare]] of Object.entries(cases))
    it(`is ${isFetched ? '' : 'not '}fetched ${name}`, () => {
      const member = new Restarted();
      member.rival = donor;
      member.entitled.delete('pg03');
      prepare(member);
      assert.equal(member.look().donor !== undefined, isFetched);
    });
});

it('a replay that stands still gets its 30 s from the end of the reading of its files', async () => {
  const member = new Restarted();
  member.hasReadAll = false;
  member.wal.end = 0x300n;
  member.rival = { walEnd: 0x100n };
  member.look();
  blockFor(20_000);
  await setImmediate();
  assert.equal(member.patience(), 30);
});

describe('a restarted primary skips a donor that is still reading, only if an entitled member has shown its WAL', () => {
  const reading: Rival = { name: 'pg03', kind: 'donor', walEnd: undefined, quiet: 0 };
  for (const [kind, walEnd, waits] of [
    ['candidate', 0x100n, false],
    ['candidate', undefined, true],
    ['donor', 0x100n, true],
  ] as const)
    it(`beside a ${kind} with ${walEnd ?? 'unknown'} bytes, it ${waits ? 'waits' : 'goes on'}`, () => {
      const own = { walEnd: 0x200n, isReady: true, wasPrimary: true, quiet: 0 };
      const other = { name: 'pg02', kind, walEnd, quiet: HOUR };
      assert.equal(awaitedRivals(own, [other, reading]).includes(reading), waits);
    });
});
