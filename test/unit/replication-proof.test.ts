import assert from 'node:assert/strict';
import { beforeEach, describe, it } from 'node:test';
import type { TestRow, Walsender } from '../../src/domain/replication/replication.js';
import { barrierAround, listOf } from '../../src/domain/replication/synchronous-names.js';
import {
  isBarrierInUse,
  isSettled,
  prove,
  releaseWaitingCommits,
  untilEnded,
} from '../../src/member/replication/proof.js';
import { FakePrimary, FakeSession } from '../fakes/replication.js';
import { blockFor, useVirtualTime } from '../support/virtual-time.js';

useVirtualTime({ limit: 100_000 });

const never = new AbortController().signal;
const standbys = new Set(['pg02', 'pg03']);
/** The WAL positions after the two test transactions. */
const [FIRST, SECOND] = [0x1010n, 0x1020n];

let primary: FakePrimary;
let session: FakeSession;
let rows: readonly [TestRow, TestRow];
let began: number;

beforeEach(async () => {
  primary = new FakePrimary();
  primary.set(barrierAround(standbys));
  for (const name of [...standbys, 'pg04']) primary.comes(name);
  session = new FakeSession(primary);
  rows = [await primary.testRow(), await primary.testRow()];
  began = performance.now();
});

function assertTook(least: number, most: number): void {
  const took = performance.now() - began;
  assert.ok(took >= least && took <= most, `took ${took} ms`);
}

/** For `span` ms, pg_stat_replication shows these values for one standby. Each look takes 50 ms. */
function show(name: string, parts: Partial<Walsender>, span = Infinity): void {
  session.look = () => {
    blockFor(50);
    const look = primary.look();
    const isShown = performance.now() - began < span;
    const walsenders = look.walsenders.map((one) =>
      isShown && one.name === name ? { ...one, ...parts } : one,
    );
    return Promise.resolve({ ...look, walsenders });
  };
}

describe('the proof that standbys have every acknowledged commit', () => {
  const proof = (flushing?: number, signal = never) =>
    prove(session, rows, standbys, ({ address }) => address === '10.0.0.1', signal, flushing);

  it('names the position after the second test transaction, however far an asynchronous standby lags', async () => {
    show('pg04', { flushed: 0n });
    assert.deepEqual(await proof(), { position: SECOND, since: began });
  });

  const flaws: readonly (readonly [string, string, Partial<Walsender>])[] = [
    ['one standby was sent all WAL, but has not flushed the last byte', 'pg03', { flushed: SECOND - 1n }],
    ['one standby reports WAL that it was not sent', 'pg03', { sent: SECOND - 1n, flushed: 0x9000n }],
    ['one standby has reported no position', 'pg02', { flushed: undefined }],
    ['one standby was sent nothing', 'pg02', { sent: undefined }],
    ['another server uses the name of a standby', 'pg03', { address: '10.0.0.9' }],
    ['the walsender of a standby is still asynchronous', 'pg03', { place: 0 }],
    ['the walsender of a standby still uses the old list', 'pg03', { place: 1 }],
    ['another walsender still uses the old list', 'pg04', { place: 1 }],
    ['another walsender still uses an older barrier', 'pg04', { place: 9 }],
  ];
  for (const [flaw, name, parts] of flaws) {
    it(`fails soon if ${flaw}`, async () => {
      show(name, parts);
      await assert.rejects(proof(), { code: 'timed-out', message: /flushed all WAL: pg02, pg03/ });
      assertTook(1_500, 1_800);
    });
  }

  it('starts the second test transaction only after the standbys have flushed the first', async () => {
    show('pg03', { flushed: FIRST - 1n });
    await assert.rejects(proof(), { code: 'timed-out' });
    assert.equal(primary.flushed, FIRST);
  });

  it('takes its position only after the second test transaction has reached the WAL', async () => {
    rows[1].commit = () => Promise.resolve(void setTimeout(() => primary.write(), 20));
    session.waiting = (pids) =>
      Promise.resolve(new Set(pids.filter((pid) => pid === rows[0].pid || primary.flushed === SECOND)));
    assert.equal((await proof()).position, SECOND);
  });

  it('gives the standbys more time if flushes are slow', async () => {
    show('pg03', { flushed: 0n }, 2_300);
    assert.equal((await proof(1_000)).position, SECOND);
  });

  for (const index of [0, 1] as const) {
    it(`fails if the last reply of a standby releases test transaction ${index + 1}`, async () => {
      show('pg03', { flushed: FIRST }, 500);
      const isReleased = (pid: number): boolean =>
        pid === rows[index].pid && performance.now() - began >= 500;
      session.waiting = (pids) => Promise.resolve(new Set(pids.filter((pid) => !isReleased(pid))));
      await assert.rejects(proof(), { code: 'conflict', message: /acknowledged a test transaction/ });
    });
  }

  it('fails soon if a test transaction hangs for another reason than the barrier', async () => {
    session.waiting = () => Promise.resolve(new Set());
    await assert.rejects(proof(), { code: 'timed-out', message: /does not report it as waiting/ });
    assertTook(1_500, 1_600);
  });

  describe('while a checkpoint keeps the barrier from taking effect', () => {
    beforeEach(() => void (primary.waits = false));

    it('covers the commits that are acknowledged meanwhile', async () => {
      let acknowledged = 0n;
      setTimeout(() => {
        primary.write();
        [acknowledged, primary.waits] = [primary.flushed, true];
      }, 2_010);
      const { position, since } = await proof();
      assert.equal(position, acknowledged + 0x20n);
      assert.ok(since - began >= 2_010);
      assertTook(2_010, 2_100);
    });

    it('gives up after a minute', async () => {
      setTimeout(() => blockFor(59_000), 100);
      await assert.rejects(proof(), { code: 'timed-out', message: /CHECKPOINT/ });
      assertTook(60_000, 60_100);
    });

    it('gives up when one standby disconnects', async () => {
      primary.goes('pg03');
      await assert.rejects(proof(), { code: 'conflict', message: /pg03 disconnected/ });
    });

    it('can be aborted', async () => {
      await assert.rejects(proof(0, AbortSignal.abort()), { code: 'aborted' });
    });
  });
});

describe('waiting for walsenders', () => {
  it('a single walsender with an old value counts against the barrier', () => {
    for (const [name, place, inUse, settled] of [
      ['pg03', 0, true, true],
      ['pg03', 1, false, false],
      ['pg03', 8, false, false],
      ['pg03', 9, true, true],
      ['pg04', 9, true, false],
    ] as const) {
      primary.comes(name, { place });
      const look = primary.look();
      assert.deepEqual(
        [isBarrierInUse(look), isSettled(look, standbys)],
        [inUse, settled],
        `${name} ${place}`,
      );
    }
  });

  for (const [when, span, after] of [
    ['as soon as all their walsenders use the list', 300, 300],
    ['even if one walsender never loads the list', Infinity, 1_500],
  ] as const) {
    it(`the standbys are made to reply ${when}`, async () => {
      primary.set(listOf(standbys));
      show('pg03', { place: 10 }, span);
      let writtenAfter = 0;
      session.writeRecord = () => Promise.resolve(void (writtenAfter = performance.now() - began));
      await releaseWaitingCommits(session, standbys, never);
      assert.ok(writtenAfter >= after && writtenAfter < after + 100, `after ${writtenAfter} ms`);
    });
  }

  it('a terminated walsender is awaited until it exits, but only for a moment', async () => {
    const [exits, hangs] = primary.look().walsenders;
    assert.ok(exits && hangs);
    setTimeout(() => primary.goes(exits.name), 20);
    await untilEnded(session, exits, never);
    assertTook(20, 25);
    await untilEnded(session, hangs, never);
    assertTook(120, 130);
  });
});
