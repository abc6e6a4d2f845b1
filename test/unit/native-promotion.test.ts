import assert from 'node:assert/strict';
import { beforeEach, describe, it } from 'node:test';
import { leaveRecord } from '../../src/member/act/leave-record.js';
import { becomePrimary, type PromotionOptions } from '../../src/member/act/promotion.js';
import type { Entitlement, SeenRecord } from '../../src/domain/replication/entitlement.js';
import { hasCode } from '../../src/domain/errors.js';
import { LostWal } from '../../src/domain/server.js';
import { FakeEntitlements } from '../fakes/entitlements.js';
import { FakePrimary } from '../fakes/replication.js';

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
  let onPromote: () => void;
  let options: PromotionOptions;
  beforeEach(() => {
    store = new FakeEntitlements();
    store.put(record);
    did = [];
    postgres = new FakePrimary(did);
    postgres.names = 'FIRST 1 (pgcm_barrier)';
    seen = [];
    onPromote = () => undefined;
    store.onWrite = ({ claim }) => did.push(claim === undefined ? 'confirm' : `claim ${claim.timeline}`);
    options = {
      ...{ member: 'pg02', store, replication: postgres, strict: false },
      server: {
        promote: (timeline) => {
          did.push(`promote ${timeline}`);
          onPromote();
          return Promise.resolve(0x200n);
        },
        stop: (mode) => {
          did.push(`stop ${mode}`);
          return Promise.resolve();
        },
      },
      seen: () => Promise.resolve(seen),
      latest: () => undefined,
      onPromoted: () => undefined,
      onWritten: () => undefined,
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
});
