import assert from 'node:assert/strict';
import { beforeEach, describe, it } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { leaveRecord, resign } from '../../src/member/act/leave-record.js';
import { becomePrimary, type PromotionOptions } from '../../src/member/act/promotion.js';
import type {
  Entitlement,
  EntitlementReading,
  SeenRecord,
} from '../../src/domain/replication/entitlement.js';
import { hasCode, PgcmError } from '../../src/domain/errors.js';
import { LostWal } from '../../src/domain/server.js';
import { FakeEntitlements } from '../fakes/entitlements.js';
import { FakePrimary, FakeSession } from '../fakes/replication.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime({ limit: 120_000 });

const never = new AbortController().signal;
const record: Entitlement = {
  ...{ system: '7', counter: 5, primary: 'pg01', timeline: 3, claim: undefined, highest: 4 },
  entitled: new Map([
    ['pg01', 0x100n],
    ['pg02', 0x100n],
  ]),
};

/**
 * "The record" is the key in etcd that names the primary and the members that may be promoted. A member writes to the
 * record twice when it is promoted. Before the promotion, it claims (reserves) a new timeline number. After the
 * promotion, it confirms that it is the new primary.
 */
describe('the promotion of a member', () => {
  let store: FakeEntitlements;
  let did: string[];
  let postgres: FakePrimary;
  let seen: SeenRecord[];
  let onPromote: () => unknown;
  let told: EntitlementReading[];
  let options: PromotionOptions;
  beforeEach(() => {
    store = new FakeEntitlements();
    store.put(record);
    did = [];
    postgres = new FakePrimary(did);
    postgres.names = 'FIRST 1 (pgcm_barrier)';
    [seen, told] = [[], []];
    onPromote = () => undefined;
    store.onWrite = ({ claim }) => did.push(claim === undefined ? 'confirm' : `claim ${claim.timeline}`);
    options = {
      ...{ member: 'pg02', store, replication: postgres, strict: false },
      server: {
        promote: async (timeline) => {
          did.push(`promote ${timeline}`);
          await onPromote();
          return { position: 0x200n };
        },
        stop: async (mode, signal) => {
          signal.throwIfAborted();
          await setTimeout(1);
          did.push(`stop ${mode}`);
        },
      },
      seen: () => Promise.resolve(seen),
      isProven: () => true,
      latest: () => undefined,
      onPromoted: () => undefined,
      onWritten: (reading) => told.push(reading),
    };
  });
  const promote = () => becomePrimary(options, undefined, never);
  const steps = (): readonly string[] => did.filter((step) => /^(claim|promote|confirm|stop)/.test(step));

  it('commits are acknowledged only after the record confirms the new primary', async () => {
    postgres.onNames = () => assert.equal(store.record.primary, 'pg02');
    assert.equal((await promote()).timeline, 5);
    assert.deepEqual(steps(), ['claim 5', 'promote 5', 'confirm']);
    assert.equal(postgres.names, '');
    assert.equal(postgres.holder, undefined);
    const { primary, timeline, claim, entitled, highest } = store.record;
    assert.deepEqual([primary, timeline, claim, highest], ['pg02', 5, undefined, 5]);
    assert.deepEqual([...entitled], [['pg02', 0x200n]]);
  });

  for (const [who, change, isProven, expected] of [
    ['a standby that has kept its WAL', {}, true, undefined],
    ['a standby that has restarted', {}, false, [{ first: 3, last: 4 }]],
    ['the last primary', { primary: 'pg02' }, true, [{ first: 3, last: 4 }]],
    ['the choice of pgcm adopt', { primary: 'pg02', adopted: 3 }, false, undefined],
    ['an earlier choice of pgcm adopt', { primary: 'pg02', adopted: 2 }, false, [{ first: 3, last: 4 }]],
  ] as const)
    it(`the promotion of ${who} is ${expected ? '' : 'not '}noted as unproven`, async () => {
      store.put({ ...record, ...change });
      options = { ...options, isProven: () => isProven };
      await promote();
      assert.deepEqual(store.record.unproven, expected);
    });

  it('notes the received WAL that the promotion has left behind', async () => {
    const tail = { fork: 0x180n, received: 0x1a0n };
    const server = { ...options.server, promote: () => Promise.resolve({ position: 0x200n, tail }) };
    options = { ...options, server };
    await promote();
    assert.deepEqual(
      [store.record.tails, store.record.unproven],
      [[{ first: 3, last: 4, ...tail }], undefined],
    );
  });

  it('a primary that has returned while the member waited for etcd keeps its role', async () => {
    options = { ...options, hasReturned: () => true };
    await assert.rejects(promote(), /the primary answers again/);
    assert.deepEqual(steps(), []);
  });

  it('a handover is not confirmed after the switchover has given up', async () => {
    const request = { id: 'a', from: 'pg01', timeline: 3, to: 'pg02', handover: 1_000 };
    onPromote = () => store.withdrawn.add('a');
    await assert.rejects(becomePrimary(options, request, never), /has given up its request/);
    assert.deepEqual([store.record.primary, steps().at(-1)], ['pg01', 'stop immediate']);
  });

  it('a promotion that has lost WAL is not confirmed, and the member can never try again', async () => {
    onPromote = () => {
      throw new LostWal('the replay ended early');
    };
    await assert.rejects(promote(), /the replay ended early/);
    const { primary, claim, entitled } = store.record;
    assert.deepEqual([primary, claim, [...entitled.keys()]], ['pg01', undefined, ['pg01']]);
    assert.ok(did.includes('stop immediate'));
    await assert.rejects(promote(), /no longer says that pg02 has every commit/);
  });

  it('a new primary that is behind its position in the record is not confirmed', async () => {
    store.put({ ...record, entitled: new Map([['pg02', 0x201n]]) });
    await assert.rejects(promote(), /its WAL ends at 0\/200/);
    assert.equal(store.record.primary, 'pg01');
  });

  it('with sync-mode=strict, commits still wait for a standby after the promotion', async () => {
    options = { ...options, strict: true };
    await promote();
    assert.match(postgres.names, /barrier/);
  });

  it('a member is not promoted if the record is outdated or cannot be written, or if the record does not list the member', async () => {
    seen = [{ system: '7', timeline: 4, counter: 6 }];
    await assert.rejects(promote(), /already seen counter 6.*: pgcm adopt/);
    seen = [];
    store.put({ ...record, entitled: new Map([['pg01', 0x100n]]) });
    await assert.rejects(promote(), (error) => hasCode(error, 'conflict'));
    store.put(record);
    store.fates.push('refused');
    await assert.rejects(promote(), /timeline 5 was not claimed/);
    assert.deepEqual(steps(), ['claim 5']);
    assert.equal(postgres.holder, undefined);
  });

  it('the promotion is confirmed even if the answer from etcd is lost', async () => {
    onPromote = () => store.fates.push('doubt-made');
    assert.equal((await promote()).timeline, 5);
    assert.equal(store.record.primary, 'pg02');
    assert.equal(postgres.names, '');
  });

  it('if another member claims a timeline during the promotion, the local PostgreSQL stops before it acknowledges a commit', async () => {
    onPromote = () =>
      store.put({ ...store.record, counter: 9, claim: { member: 'pg03', timeline: 6 }, highest: 6 });
    await assert.rejects(promote(), /pg02 was not promoted to timeline 5.*now names pg03/);
    assert.deepEqual(steps(), ['claim 5', 'promote 5', 'confirm', 'stop immediate']);
    assert.match(postgres.names, /barrier/);
  });

  const handover = { id: 'a', from: 'pg01', timeline: 3, to: 'pg02', handover: 700 };
  const conflict = { code: 'conflict', retryable: true };
  const change = (parts: Partial<Entitlement>): void => store.put({ ...store.record, ...parts });
  const cacheRecord = (): void => {
    const { reading } = store;
    options = { ...options, latest: () => reading };
  };
  const slowEtcd = (ms: number): void => {
    options = {
      ...options,
      store: {
        read: () => setTimeout(ms).then(() => store.read()),
        write: (...write) => setTimeout(ms).then(() => store.write(...write)),
      },
    };
  };
  const sessionWith = (parts: object): FakeSession => {
    const session = Object.assign(new FakeSession(postgres), parts);
    postgres.connect = () => Promise.resolve(session);
    return session;
  };

  it('the claim only reserves a timeline, and each step is announced and timed', async () => {
    slowEtcd(10);
    onPromote = () => setTimeout(300);
    options = { ...options, onPromoted: (timeline) => did.push(`announce ${timeline}`) };
    assert.deepEqual(await promote(), { timeline: 5, claim_ms: 20, promote_ms: 300, confirm_ms: 10 });
    assert.deepEqual(did, ['lock', 'claim 5', 'promote 5', 'announce 5', 'confirm', 'names ']);
    const claim = { member: 'pg02', timeline: 5 };
    const claimed = { ...record, counter: 6, highest: 5, claim, claims: [{ ...claim, counter: 6 }] };
    assert.deepEqual(told, [{ kind: 'record', record: claimed, revision: 102n }, store.reading]);
    assert.equal(store.record.counter, 7);
  });

  it('a member that is exactly at its position in the record has every commit', async () => {
    change({
      entitled: new Map([
        ['pg01', 0x300n],
        ['pg02', 0x200n],
      ]),
    });
    await promote();
    assert.equal(store.record.primary, 'pg02');
  });

  it('a member that has lost WAL is never announced, and has left the record when the promotion fails', async () => {
    slowEtcd(10);
    change({ entitled: new Map([['pg02', 0x201n]]) });
    options = { ...options, onPromoted: () => did.push('announce') };
    await assert.rejects(promote(), conflict);
    assert.deepEqual([did.includes('announce'), store.record.entitled.size], [false, 0]);
  });

  it('an aborted promotion still stops PostgreSQL, and the member stays entitled', async () => {
    const stop = new AbortController();
    onPromote = () => {
      stop.abort();
      stop.signal.throwIfAborted();
    };
    await assert.rejects(becomePrimary(options, undefined, stop.signal), conflict);
    assert.deepEqual(
      [did.at(-1), postgres.holder, store.record.entitled],
      ['stop immediate', undefined, record.entitled],
    );
  });

  it('one member that has seen a newer record is enough to prevent the promotion', async () => {
    seen = [4, 5, 4].map((timeline) => ({ system: '7', timeline, counter: 5 }));
    await assert.rejects(promote(), { code: 'conflict', message: /pgcm adopt/ });
  });

  it('a switchover claims with the cached record, whereas a failover reads first', async () => {
    store.failure = new Error('no leader');
    for (const request of ['planned', handover] as const) {
      store.put(record);
      cacheRecord();
      await assert.rejects(promote(), /no leader/);
      await becomePrimary(options, request, never);
    }
  });

  it('a switchover reads the record if its copy is stale, and replaces a primary that works', async () => {
    cacheRecord();
    change({ highest: 8 });
    options = { ...options, hasReturned: () => true };
    assert.equal((await becomePrimary(options, handover, never)).timeline, 9);
  });

  it('nothing is claimed for a request that is withdrawn, or meant for another primary or timeline', async () => {
    cacheRecord();
    store.withdrawn.add('b');
    for (const other of [{ id: 'b' }, { from: 'pg03' }, { timeline: 4 }])
      await assert.rejects(becomePrimary(options, { ...handover, ...other }, never), { code: 'conflict' });
    assert.deepEqual(steps(), []);
  });

  it('PostgreSQL is not promoted if the claim is in doubt', async () => {
    cacheRecord();
    store.fates.push('doubt-late');
    await assert.rejects(becomePrimary(options, handover, never), { code: 'in-doubt' });
    assert.deepEqual([steps(), told], [['claim 5'], []]);
  });

  it('a claim is replaced only if the member knew of it when it decided', async () => {
    change({ claim: { member: 'pg03', timeline: 4 } });
    cacheRecord();
    change({ claim: { member: 'pg03', timeline: 5 }, highest: 5 });
    await assert.rejects(promote(), conflict);
    cacheRecord();
    assert.equal((await promote()).timeline, 6);
    assert.equal((await promote()).timeline, 7);
  });

  const overtaken: Record<string, Partial<Entitlement>> = {
    'the primary has cleared the claim': { claim: undefined },
    'the member is no longer entitled': { entitled: new Map([['pg01', 0x100n]]) },
    'the claim names another timeline': { claim: { member: 'pg02', timeline: 6 } },
    'the claim names another member': { claim: { member: 'pg03', timeline: 5 } },
    'another member is the primary of that timeline': { claim: undefined, primary: 'pg03', timeline: 5 },
    'the member is the primary of an earlier timeline': { claim: undefined, primary: 'pg02' },
  };
  for (const [what, parts] of Object.entries(overtaken)) {
    it(`PostgreSQL stops behind its barrier if ${what}`, async () => {
      onPromote = () => change(parts);
      await assert.rejects(promote(), /the record in etcd now names/);
      assert.deepEqual([did.at(-1), store.written.length], ['stop immediate', 1]);
      assert.match(postgres.names, /barrier/);
    });
  }

  for (const fate of ['refused', 'doubt-late', 'doubt-made'] as const) {
    it(`a confirmation that ends as ${fate} is settled and announced`, async () => {
      onPromote = () => store.fates.push(fate);
      await promote();
      assert.deepEqual([store.record.primary, store.record.counter], ['pg02', fate === 'refused' ? 8 : 7]);
      assert.deepEqual(told.at(-1), store.reading);
    });
  }

  const outages = {
    'takes no writes': () => (store.isFull = true),
    'answers nothing': () => {
      store.fates.push(...Array<'doubt-late'>(50).fill('doubt-late'));
      store.failure = new PgcmError('timed-out', 'no answer');
    },
  };
  for (const [what, begin] of Object.entries(outages)) {
    for (const [takes, patience] of [
      [1, 10_000],
      [20_000, 21_000],
    ] as const) {
      it(`if etcd ${what}, a promotion of ${takes} ms is given up after ${patience} ms`, async () => {
        slowEtcd(500);
        let since = 0;
        onPromote = async () => {
          await setTimeout(takes);
          since = performance.now();
          begin();
        };
        await assert.rejects(promote(), /did not confirm the promotion in time/);
        const late = performance.now() - since - patience;
        assert.ok(late >= 0 && late < 1_100, `${late} ms late`);
        assert.equal(did.at(-1), 'stop immediate');
      });
    }
  }

  it('a slow etcd that keeps answering does not end the promotion', async () => {
    slowEtcd(4_000);
    onPromote = () => store.fates.push('refused', 'refused', 'refused');
    assert.equal((await promote()).timeline, 5);
  });

  it('PostgreSQL is not promoted without the lock for synchronous_standby_names', async () => {
    const session = sessionWith({ lock: () => Promise.reject(new Error('no lock')) });
    await assert.rejects(promote(), /no lock/);
    assert.deepEqual([did.includes('promote 5'), session.ended], [false, true]);
  });

  it('a confirmed primary keeps running if its barrier cannot be removed', async () => {
    postgres.onNames = () => assert.fail('the disk is full');
    await promote();
    assert.equal(did.at(-1), 'confirm');
  });

  it('a takeover or a slow promotion lifts the barrier without ALTER SYSTEM, and only while it has the lock', async () => {
    for (const [primary, takes, ended, last] of [
      ['pg01', 1, false, 'lift'],
      ['pg02', 1_000, false, 'names '],
      ['pg02', 1_001, false, 'lift'],
      ['pg02', 1_001, true, 'confirm'],
    ] as const) {
      store.put({ ...record, primary });
      const session = sessionWith({ liftBarrier: async () => did.push(await setTimeout(1, 'lift')) });
      onPromote = async () => (session.ended = await setTimeout(takes, ended));
      await promote();
      assert.equal(did.at(-1), last);
    }
  });
});

describe('removing a member from the list of promotable members in the record', () => {
  let store: FakeEntitlements;
  beforeEach(() => {
    store = new FakeEntitlements();
    store.put(record);
  });
  const leave = (member: string) => leaveRecord(store, member, () => undefined, never);

  // An earlier request to add the member may still be on its way to etcd. That request succeeds only if the record's
  // revision is unchanged. Writing the record changes the revision, and so makes the request fail.
  it('the record is written even if the member is already missing from the list', async () => {
    await leave('pg02');
    await leave('pg02');
    assert.equal(store.written.length, 2);
    assert.deepEqual([...store.record.entitled.keys()], ['pg01']);
  });

  it('the write is retried after a conflicting write or a lost reply from etcd', async () => {
    store.fates.push('refused', 'doubt-late');
    await leave('pg02');
    assert.equal(store.late?.(), false);
    assert.deepEqual([...store.record.entitled.keys()], ['pg01']);
  });

  it('neither the primary nor a member that is being promoted can be removed', async () => {
    await assert.rejects(leave('pg01'), (error) => hasCode(error, 'conflict'));
    store.put({ ...record, claim: { member: 'pg02', timeline: 5 } });
    await assert.rejects(leave('pg02'), (error) => hasCode(error, 'conflict'));
    assert.deepEqual(store.written, []);
  });

  it('a member that cannot write the record does not go on', async () => {
    store.fates.push(...Array<'refused'>(100).fill('refused'));
    await assert.rejects(leave('pg02'), { code: 'unavailable' });
  });

  for (const remove of [leaveRecord, resign]) {
    it(`${remove.name} keeps the claim of another member, and announces only the write that succeeded`, async () => {
      const [claim, told] = [{ member: 'pg01', timeline: 4 }, [] as EntitlementReading[]];
      store.put({ ...record, claim });
      store.fates.push('doubt-late', 'refused');
      await remove(store, 'pg02', (reading) => told.push(reading), never);
      assert.deepEqual(store.record, { ...record, claim, counter: 7, entitled: new Map([['pg01', 0x100n]]) });
      assert.deepEqual(told, [store.reading]);
    });
  }

  it('a member that has lost WAL waits out an outage of etcd, but no other error', async () => {
    const leaving = () => resign(store, 'pg01', () => undefined, never);
    store.failure = new PgcmError('unsupported', 'a newer format');
    await assert.rejects(leaving(), /a newer format/);
    [store.failure, store.isFull] = [new PgcmError('timed-out', 'no answer'), true];
    void setTimeout(1_000).then(() => (store.failure = undefined));
    void setTimeout(2_000).then(() => (store.isFull = false));
    await leaving();
    assert.deepEqual([...store.record.entitled.keys()], ['pg02']);
  });
});
