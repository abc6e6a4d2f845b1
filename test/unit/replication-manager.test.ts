import assert from 'node:assert/strict';
import { afterEach, beforeEach, describe, it, mock } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { parseAddress } from '../../src/domain/address.js';
import type { Entitlement, SeenRecord } from '../../src/domain/replication/entitlement.js';
import { events } from '../../src/domain/events.js';
import { UnwritableNames } from '../../src/domain/replication/replication.js';
import type { ServingWatch } from '../../src/domain/checks/serving.js';
import { barrierAround, listOf } from '../../src/domain/replication/synchronous-names.js';
import {
  ReplicationManager,
  type ReplicationManagerOptions,
} from '../../src/member/replication/replication-manager.js';
import { SlowStandbys } from '../../src/member/replication/slow-standbys.js';
import { FakeEntitlements } from '../fakes/entitlements.js';
import { FakeLog } from '../fakes/log.js';
import { FakePrimary, FakeSession } from '../fakes/replication.js';
import { eventually, stays } from '../support/eventually.js';
import { blockFor, useVirtualTime } from '../support/virtual-time.js';

useVirtualTime({ limit: 70_000 });

const confirmed: Entitlement = {
  ...{ system: '7', counter: 1, primary: 'pg01', timeline: 1, claim: undefined, highest: 1 },
  entitled: new Map([['pg01', 0x1000n]]),
};

/**
 * The replication manager is the part of `pgcm supervise` that chooses the synchronous standbys. Terms in these tests
 * (more in docs/developers/architecture.md):
 * - The record: a key in etcd. It says who is the primary, on which timeline, and who may be promoted.
 * - To entitle a standby: to add it to the members that may be promoted.
 * - The list: the standbys in `synchronous_standby_names`. Commits wait for them.
 * - The barrier: a value of `synchronous_standby_names` that no standby can fulfil. While it is set, all commits wait.
 * - A claim: an entry in the record. Before its promotion, a member writes a claim to reserve a new timeline number.
 */
describe('the replication manager', () => {
  let did: string[];
  let primary: FakePrimary;
  let store: FakeEntitlements;
  let log: FakeLog;
  let stop: () => Promise<void>;

  beforeEach(() => {
    did = [];
    primary = new FakePrimary(did);
    store = new FakeEntitlements();
    store.onWrite = ({ entitled }) => did.push(`record ${[...entitled.keys()].join()}`);
    log = new FakeLog();
    stop = () => Promise.resolve();
  });
  afterEach(() => stop());

  const manage = (
    {
      wanted = 1,
      strict = false,
      role = { timeline: 1 },
      seen,
      serving,
      onConfirmed = () => undefined,
    }: {
      wanted?: number;
      strict?: boolean;
      seen?: SeenRecord | undefined;
      serving?: ServingWatch;
      role?: { timeline: number | undefined };
      onConfirmed?: () => void;
    } = {},
    more: Partial<ReplicationManagerOptions> = {},
  ): ReplicationManager => {
    const manager = new ReplicationManager({
      ...{ store, replication: primary, wanted, strict, log, serving },
      onConfirmed,
      role: {
        get timeline() {
          return role.timeline;
        },
        now: () => undefined,
      },
      seen: () => Promise.resolve(seen),
      localName: () => Promise.resolve('pg01'),
      addressOf: () => parseAddress('10.0.0.1'),
      ...more,
    });
    const end = new AbortController();
    const running = manager.run(end.signal);
    stop = async () => {
      end.abort();
      await running;
    };
    return manager;
  };

  const entitles = (...standbys: readonly string[]): Promise<void> =>
    eventually(
      () =>
        [...store.record.entitled.keys()].join() === ['pg01', ...standbys].join() &&
        primary.names === listOf(standbys),
    );

  // To verify the barrier, the manager commits small test transactions and checks that these commits block. The
  // transactions change no table.
  it('while commits are blocked, adds a standby in this order: name it in the barrier, verify that, write the record, change the list', async () => {
    primary.set(barrierAround([]));
    did.length = 0;
    store.put(confirmed);
    primary.comes('pg02');
    manage();
    await entitles('pg02');
    assert.deepEqual(did, [
      'lock',
      `names ${barrierAround(['pg02'])}`,
      'record pg01,pg02',
      `names ${listOf(['pg02'])}`,
    ]);
    // 0x1020 is the WAL position after the two test transactions. pg02 has flushed all WAL up to this position.
    assert.equal(store.record.entitled.get('pg02'), 0x1020n);
    assert.equal(store.record.counter, 2);
  });

  it('keeps the last standby while the role may move to it, and while commits would wait for it anyway', async () => {
    let keeps = true;
    let unwritable: string | undefined;
    const serving = {
      ...{ cannotServe: false, keepsLastStandby: () => keeps, noteSteady: () => undefined },
      noteUnwritable: (why: string | undefined) => (unwritable = why),
    };
    store.put(confirmed);
    primary.comes('pg02');
    manage({ serving });
    await entitles('pg02');
    primary.goes('pg02');
    const isKept = (): boolean => store.record.entitled.has('pg02');
    await stays(isKept, 1_000);
    primary.onNames = () => {
      throw new UnwritableNames('unavailable', 'Read-only file system');
    };
    keeps = false;
    await stays(isKept, 1_000);
    assert.equal(unwritable, 'Read-only file system');
    primary.onNames = () => undefined;
    serving.cannotServe = true;
    primary.comes('pg03');
    await stays(isKept, 3_000);
    serving.cannotServe = false;
    await entitles('pg03');
    assert.equal(unwritable, undefined);
  });

  it('opens no connection to PostgreSQL while this node is a standby', async () => {
    store.put({ ...confirmed, primary: 'pg02', entitled: new Map([['pg02', 0x1000n]]) });
    manage({ role: { timeline: undefined } });
    await stays(() => primary.sessions === 0, 300);
  });

  // The record confirms the promotion of this node if it names this node as the primary and contains no claim.
  it('calls onConfirmed once for each confirmed promotion', async () => {
    let told = 0;
    const role: { timeline: number | undefined } = { timeline: undefined };
    store.put({ ...confirmed, primary: 'pg02', entitled: new Map([['pg02', 0x1000n]]) });
    const manager = manage({ role, onConfirmed: () => (told += 1) });
    // To recognise this node in a record, the manager needs the node's name. It looks up the name only after it has
    // read the first record, so wait for that read.
    await eventually(() => manager.exists);
    await stays(() => told === 0 && !manager.confirms('7'), 50);
    const ours = { ...confirmed, counter: 2, timeline: 2, highest: 3 };
    store.put({ ...ours, claim: { member: 'pg02', timeline: 3 } });
    role.timeline = 2;
    await stays(() => told === 0 && !manager.confirms('7'), 50);
    store.put({ ...ours, counter: 3 });
    await eventually(() => told === 1);
    assert.equal(manager.confirms('7'), true);
    assert.equal(
      manager.confirms('8'),
      false,
      'a record with another system identifier must not confirm the promotion',
    );
    assert.equal(
      manager.confirms(undefined),
      false,
      'the promotion must stay unconfirmed until the local system identifier is known',
    );
    role.timeline = 1;
    assert.equal(
      manager.confirms('7'),
      false,
      'a record with another timeline must not confirm the promotion',
    );
    store.put({ ...ours, counter: 4, claim: { member: 'pg01', timeline: 1 } });
    await eventually(() => manager.claims('7'));
    assert.equal(manager.claims('8'), false);
    store.put({ ...ours, counter: 5 });
    await eventually(() => told === 2);
  });

  for (const seen of [
    { system: '7', timeline: 1, counter: 9 },
    { system: '7', timeline: 4, counter: 1 },
    { system: '8', timeline: 1, counter: 1 },
  ]) {
    // `seen` is the last record that this node remembers.
    it(`ignores a record that is older than the remembered one, or from another cluster: ${JSON.stringify(seen)}`, async () => {
      store.put(confirmed);
      primary.comes('pg02');
      manage({ seen });
      await eventually(() => JSON.stringify(log.of(events.entitlementError)).includes('pgcm adopt'));
      await stays(() => store.written.length === 0 && primary.names === '', 300);
    });
  }

  // The second server connects after the manager has set the barrier, but before the barrier takes effect.
  it('does not entitle a standby if a second server connects under the same name', async () => {
    store.put(confirmed);
    primary.comes('pg02');
    primary.checkpointerIsBusy = true;
    manage();
    await eventually(() => primary.names === barrierAround(['pg02']));
    primary.comes('pg02', { address: '10.0.0.9' });
    primary.checkpointerIsBusy = false;
    primary.waits = true;
    await eventually(() => primary.names !== barrierAround(['pg02']), { limit: 10_000 });
    assert.ok(store.written.every(({ entitled }) => !entitled.has('pg02')));
  });

  it('removes a lost standby in this order: confirm the loss in a new session, write the record, change the list', async () => {
    store.put(confirmed);
    primary.comes('pg02');
    manage();
    await entitles('pg02');
    did.length = 0;
    primary.goes('pg02');
    await entitles();
    assert.deepEqual(did, ['look anew', 'record pg01', 'names ']);
  });

  // After the postmaster is killed, the manager's database session stays open, but shows no standbys. The manager must
  // confirm this loss in a new session, and cannot open one.
  it('does not remove a standby after the postmaster of the primary was killed', async () => {
    store.put(confirmed);
    primary.comes('pg02');
    manage();
    await entitles('pg02');
    primary.orphaned = true;
    await stays(() => store.record.entitled.has('pg02'), 500);
    assert.equal(primary.names, listOf(['pg02']));
  });

  it('keeps commits waiting while it replaces a lost standby with another one', async () => {
    store.put(confirmed);
    primary.comes('pg02');
    manage();
    await entitles('pg02');
    primary.comes('pg03');
    did.length = 0;
    primary.goes('pg02');
    await entitles('pg03');
    assert.deepEqual(did, [
      'look anew',
      `names ${barrierAround(['pg03'])}`,
      'record pg01,pg03',
      `names ${listOf(['pg03'])}`,
    ]);
  });

  it('with two synchronous standbys, sets the barrier before it changes the list', async () => {
    store.put(confirmed);
    primary.comes('pg02');
    manage({ wanted: 2 });
    await entitles('pg02');
    did.length = 0;
    primary.comes('pg03');
    await entitles('pg02', 'pg03');
    assert.deepEqual(did, [
      `names ${barrierAround([])}`,
      `names ${barrierAround(['pg02', 'pg03'])}`,
      'record pg01,pg02,pg03',
      `names ${listOf(['pg02', 'pg03'])}`,
    ]);
  });

  it('entitles no standby while a walsender still uses an older list', async () => {
    store.put(confirmed);
    primary.set(listOf(['pg02']));
    primary.comes('pg02');
    primary.comes('pg03');
    primary.slow.add('pg02');
    store.put({ ...confirmed, entitled: new Map([...confirmed.entitled, ['pg02', 0x1000n]]) });
    manage({ wanted: 2 });
    await eventually(() => log.of(events.entitlementError).length > 0);
    assert.ok(!store.record.entitled.has('pg03'));
    primary.slow.clear();
    primary.set(primary.names);
    await eventually(() => store.record.entitled.has('pg03'));
  });

  // The barrier takes effect only when the checkpointer reloads the configuration. A busy checkpointer does this late.
  it('waits for the barrier to take effect before it entitles a standby', async () => {
    store.put(confirmed);
    primary.checkpointerIsBusy = true;
    primary.comes('pg02');
    manage();
    await eventually(() => primary.names === barrierAround(['pg02']));
    await stays(() => !store.record.entitled.has('pg02'), 300);
    primary.checkpointerIsBusy = false;
    primary.waits = true;
    await entitles('pg02');
  });

  it('if a standby lacks acknowledged commits, does not entitle it, and removes the barrier', async () => {
    store.put(confirmed);
    primary.comes('pg02');
    primary.slow.add('pg02');
    primary.onNames = () => primary.slow.delete('pg02');
    manage();
    await entitles('pg02');
    await stop();

    store.put({ ...confirmed, counter: 10 });
    primary.set(barrierAround([]));
    primary.onNames = () => undefined;
    primary.slow.add('pg02');
    did.length = 0;
    manage();
    await eventually(() => did.some((line) => line.startsWith('names FIRST 1000')));
    await eventually(() => primary.names === '');
    // The manager cancels the blocked commits of its test transactions. It writes the record before it removes the
    // barrier.
    assert.equal(primary.cancelled.length > 0, true);
    assert.equal(did[did.indexOf('names ') - 1], 'record pg01');
    assert.ok(store.record.counter > 10);
    assert.ok(!store.record.entitled.has('pg02'));
  });

  for (const isBlocked of [true, false]) {
    it(`never entitles a standby that reports more WAL than the primary has sent to it, ${isBlocked ? 'with' : 'without'} the barrier`, async () => {
      if (isBlocked) primary.replyTime = 0;
      store.put(confirmed);
      const diverged = { sent: primary.flushed, flushed: primary.flushed + 0x1000n };
      primary.comes('pg03', diverged);
      manage();
      await stays(() => primary.names === '', 300);
      primary.comes('pg02');
      // As soon as the manager changes the setting in order to entitle pg02, pg02 reconnects and also reports too much WAL.
      const setting = isBlocked ? barrierAround(['pg02']) : listOf(['pg02']);
      primary.onNames = (names) => {
        if (names === setting) primary.comes('pg02', diverged);
      };
      await eventually(() => did.includes(`names ${setting}`));
      await eventually(() => primary.names === '');
      assert.deepEqual(
        did.filter((line) => /^record .*pg0[23]/.test(line)),
        [],
      );
    });
  }

  // An unanswered write could still reach etcd later. But every write is a compare-and-swap: once a second write has
  // changed the record, etcd rejects the late one.
  it('writes the record again if etcd did not answer the first write', async () => {
    store.put(confirmed);
    store.fates.push('doubt-late');
    primary.comes('pg02');
    manage();
    await eventually(() => did.includes('names '));
    const settled = did.slice(did.indexOf('record pg01,pg02'));
    assert.deepEqual(settled.slice(0, 3), ['record pg01,pg02', 'record pg01', 'names ']);
    assert.equal(store.late?.(), false, 'the late write must not change the record');
  });

  for (const isBlocked of [true, false]) {
    it(`continues after a write that etcd applied but never answered, ${isBlocked ? 'with' : 'without'} the barrier`, async () => {
      if (isBlocked) primary.replyTime = 0;
      store.put(confirmed);
      store.fates.push('doubt-made');
      primary.comes('pg02');
      manage();
      await entitles('pg02');
      assert.equal(store.record.counter, isBlocked ? 3 : 2);
    });
  }

  it('after a write conflict in etcd, changes the list only when a new write has succeeded', async () => {
    store.put(confirmed);
    store.fates.push('refused');
    primary.comes('pg02');
    manage();
    await eventually(() => did.includes('names '));
    assert.ok(store.record.counter >= 3);
    await entitles('pg02');
  });

  it('keeps a lost standby in the list while etcd is down, so commits wait', async () => {
    store.put(confirmed);
    primary.comes('pg02');
    manage();
    await entitles('pg02');
    store.failure = new Error('no quorum');
    primary.goes('pg02');
    await stays(() => primary.names === listOf(['pg02']), 400);
    store.failure = undefined;
    await entitles();
  });

  it('lets commits continue when the synchronous standby comes back while etcd is full', async () => {
    store.put(confirmed);
    primary.comes('pg02');
    manage();
    await entitles('pg02');
    store.isFull = true;
    primary.comes('pg03');
    primary.goes('pg02');
    await eventually(() => did.includes('record pg01,pg03'));
    primary.comes('pg02');
    await entitles('pg02');
  });

  it('empties the list again if a full etcd prevents adding the first standby', async () => {
    store.put(confirmed);
    store.isFull = true;
    primary.comes('pg02');
    manage();
    await eventually(() => did.includes('record pg01,pg02'));
    await eventually(() => did.includes(`names ${listOf([])}`));
    store.isFull = false;
    await entitles('pg02');
  });

  for (const isBlocked of [true, false]) {
    it(`keeps commits waiting while etcd is full, if an earlier write may still entitle a standby, ${isBlocked ? 'with' : 'without'} the barrier`, async () => {
      if (isBlocked) primary.replyTime = 0;
      store.put(confirmed);
      store.fates.push('doubt-late');
      store.onWrite = () => void (store.isFull = store.late !== undefined);
      primary.comes('pg02');
      manage();
      await eventually(() => store.isFull);
      await stays(() => primary.names === (isBlocked ? barrierAround(['pg02']) : listOf(['pg02'])), 400);
    });
  }

  it('with sync-mode strict, sets the barrier when the last standby is gone, and leaves it set', async () => {
    store.put(confirmed);
    primary.set(barrierAround([]));
    primary.comes('pg02');
    manage({ strict: true });
    await entitles('pg02');
    primary.goes('pg02');
    await eventually(() => primary.names === barrierAround([]) && store.record.entitled.size === 1);
    await stays(() => primary.names === barrierAround([]), 300);
  });

  it('if an interrupted promotion has left a barrier, first writes the record, and then removes the barrier', async () => {
    primary.set(barrierAround([]));
    store.put(confirmed);
    manage();
    await entitles();
    assert.deepEqual(did.slice(1), ['lock', 'record pg01', 'names ']);
  });

  it('cancels the claim of another member when writing the record', async () => {
    store.put({ ...confirmed, claim: { member: 'pg02', timeline: 2 }, highest: 2 });
    primary.comes('pg03');
    manage();
    await entitles('pg03');
    assert.equal(store.record.claim, undefined);
    assert.equal(store.record.highest, 2);
  });

  it('removes a claim that its member has given up, but leaves it time for a slow promotion', async () => {
    store.put(confirmed);
    primary.comes('pg02');
    const manager = manage();
    await entitles('pg02');
    const before = store.record;
    store.put({ ...before, claim: { member: 'pg02', timeline: 2 }, highest: 2 });
    await stays(() => store.record.claim !== undefined, 25_000);
    await eventually(() => manager.confirms('7'), { limit: 10_000 });
    assert.deepEqual(store.record, { ...before, counter: before.counter + 1, highest: 2 });
  });

  it('does nothing if there is no record, or if the record names another primary, timeline or system identifier', async () => {
    primary.comes('pg02');
    const others: (Entitlement | undefined)[] = [
      undefined,
      { ...confirmed, primary: 'pg02' },
      { ...confirmed, timeline: 2, highest: 2 },
      { ...confirmed, system: '8' },
    ];
    for (const other of others) {
      store.put(other);
      manage();
      await stays(() => primary.names === '' && store.written.length === 0, 200);
      await stop();
    }
    assert.ok(!did.includes('lock'));
  });

  it('stops managing standbys, without changing the list, when the record names another primary', async () => {
    store.put(confirmed);
    primary.comes('pg02');
    const manager = manage();
    await entitles('pg02');
    store.put({ ...store.record, primary: 'pg02', timeline: 2, highest: 2 });
    await eventually(() => !manager.manages);
    assert.equal(primary.holder, undefined);
    assert.equal(primary.names, listOf(['pg02']));
  });

  // Only the database session that holds an advisory lock may change the list. A second `pgcm supervise` process
  // terminates the manager's session in order to get this lock.
  it('cannot change the list after another process has terminated its session', async () => {
    store.put(confirmed);
    primary.comes('pg02');
    manage();
    await entitles('pg02');
    const frozen = primary.holder;
    const other = await primary.connect();
    await other.lock(new AbortController().signal);
    await assert.rejects(async () => frozen?.setNames(''));
    assert.equal(primary.names, listOf(['pg02']));
    // The manager under test has lost its session. It must reconnect, and then remove the lost standby.
    primary.goes('pg02');
    await entitles();
  });

  /** Starts with pg02 as the entitled standby. */
  const steady = async (more: Partial<ReplicationManagerOptions> = {}): Promise<ReplicationManager> => {
    store.put({ ...confirmed, entitled: new Map([...confirmed.entitled, ['pg02', 0x1000n]]) });
    primary.set(listOf(['pg02']));
    primary.comes('pg02');
    const manager = manage({}, more);
    await delay(1);
    did.length = 0;
    return manager;
  };
  const claim = (member: string, timeline: number): void =>
    store.put({ ...store.record, claim: { member, timeline }, highest: timeline });
  const leftBecause = (): string =>
    log
      .of(events.entitlementLeft)
      .map((line) => line['why'])
      .join();

  it('knows, confirms and claims nothing without a record', async () => {
    const manager = manage({}, { store: Object.assign(store, { follow: () => Promise.resolve() }) });
    for (const reading of [undefined, store.reading, { kind: 'bad', why: '', revision: 1n } as const]) {
      if (reading) manager.see(reading);
      await delay(1);
      assert.equal(manager.known, reading);
      assert.deepEqual(
        [manager.exists, manager.manages, manager.confirms('7'), manager.claims('7')],
        [false, false, false, false],
      );
    }
    assert.deepEqual(log.lines, []);
  });

  it('is not confirmed again by a late report of an older record, but notices a deletion', async () => {
    const manager = await steady();
    const older = store.reading;
    store.put({ ...store.record, primary: 'pg02' });
    manager.see(older);
    assert.equal(manager.confirms('7'), false);
    store.put(undefined);
    assert.equal(manager.exists, false);
  });

  it('knows its own writes without the watch, and announces the confirmation only once', async () => {
    const onConfirmed = mock.fn();
    store.follow = (onReading) => {
      onReading(store.reading);
      return Promise.resolve();
    };
    const manager = await steady({ onConfirmed });
    assert.equal(onConfirmed.mock.callCount(), 1);
    primary.goes('pg02');
    await entitles();
    assert.deepEqual([manager.known, onConfirmed.mock.callCount()], [store.reading, 1]);
  });

  it('takes a claim as its own only if both the member and the timeline match', async () => {
    const manager = await steady({ role: { timeline: 2, now: () => undefined } });
    assert.equal(manager.claims('7'), false);
    for (const [member, timeline, isOwn] of [
      ['pg02', 2, false],
      ['pg01', 3, false],
      ['pg01', 2, true],
    ] as const) {
      claim(member, timeline);
      assert.deepEqual([manager.claims('7'), manager.confirms('7')], [isOwn, false]);
    }
  });

  it('refreshes the cached role if the record is ahead of it, and starts soon after it matches', async () => {
    const role = { timeline: undefined as number | undefined, now: mock.fn() };
    const manager = await steady({ role });
    store.put(store.record);
    await delay(1);
    assert.deepEqual([role.now.mock.callCount(), primary.sessions], [1, 0]);
    role.timeline = 1;
    await delay(60);
    assert.equal(manager.manages, true);
    store.put(store.record);
    store.put({ ...store.record, primary: 'pg02', timeline: 2 });
    assert.equal(role.now.mock.callCount(), 1);
  });

  for (const identity of [{ inRecovery: true }, { timeline: 2 }]) {
    it(`leaves the barrier alone if PostgreSQL contradicts the cached role: ${JSON.stringify(identity)}`, async () => {
      primary.identity = { ...primary.identity, ...identity };
      primary.names = barrierAround([]);
      store.put(confirmed);
      manage();
      await delay(100);
      assert.deepEqual(did, []);
      assert.ok(primary.sessions <= 3, 'it must not reconnect without a pause');
    });
  }

  for (const change of [{ primary: 'pg02' }, { timeline: 2 }, { system: '8' }]) {
    it(`releases the lock at once when the record changes to ${JSON.stringify(change)}`, async () => {
      await steady();
      store.put({ ...store.record, ...change });
      await delay(1);
      assert.equal(primary.holder, undefined);
      assert.match(leftBecause(), /another primary or timeline/);
    });
  }

  it('leaves the record alone for two seconds after each claim of another member', async () => {
    await steady();
    primary.goes('pg02');
    for (const timeline of [2, 3]) {
      claim('pg02', timeline);
      await delay(1_900);
      assert.deepEqual(did, []);
    }
    await delay(300);
    assert.equal(primary.names, '');
  });

  it('leaves a claim alone that its watch has not shown yet', async (t) => {
    const follow = store.follow.bind(store);
    t.mock.method(store, 'follow', (...[tell, signal]: Parameters<typeof follow>) =>
      follow((reading) => {
        if (store.record.claim === undefined) tell(reading);
      }, signal),
    );
    await steady();
    primary.goes('pg02');
    claim('pg02', 2);
    await delay(1_900);
    assert.deepEqual(did, []);
    await delay(1_500);
    assert.equal(primary.names, '');
  });

  it('does not wait for a claim of its own member', async () => {
    await steady();
    primary.goes('pg02');
    claim('pg01', 2);
    await delay(1);
    assert.equal(primary.names, '');
  });

  it('leaves the record alone for as long as a claim is renewed', async () => {
    let isRenewed = true;
    await steady({ isClaimRenewed: () => isRenewed });
    primary.goes('pg02');
    claim('pg02', 2);
    await delay(1);
    blockFor(60_000);
    await delay(200);
    assert.deepEqual(did, []);
    isRenewed = false;
    await entitles();
  });

  it('tries to remove an abandoned claim only once in 30 seconds', async () => {
    await steady();
    claim('pg02', 2);
    store.isFull = true;
    for (const attempts of [0, 1, 2]) {
      if (attempts > 0) blockFor(30_000);
      await delay(500);
      assert.equal(did.length, attempts);
    }
  });

  it('entitles the target of a switchover, and counts for how long commits have waited', async () => {
    const manager = await steady();
    store.onWrite = () => blockFor(7);
    primary.comes('pg03');
    manager.prefer('pg03');
    await entitles('pg03');
    assert.equal(manager.held, 7);
  });

  it('logs why it refuses a standby', async () => {
    primary.comes('pg03', { address: '10.0.0.9' });
    await steady();
    assert.equal(log.of(events.standbyRefused)[0]?.['standby'], 'pg03');
  });

  it('removes a standby as soon as its host is found silent', async () => {
    const probe = delay(250, true);
    await steady({ standbyHosts: { silence: 500, isSilent: () => probe } });
    primary.flushed += 1n;
    await probe;
    await delay(1);
    assert.equal(primary.names, '');
  });

  describe('with a silence-timeout of 5 s', () => {
    /** The hosts that answer no probe. */
    const dark = new Set<string>();
    const isSilent = async (name: string, within: number): Promise<boolean> => {
      const end = performance.now() + within;
      while (dark.has(name) && performance.now() < end) await delay(50);
      return dark.has(name);
    };
    let writing: NodeJS.Timeout;
    const begin = async (rank: (name: string) => number = () => 0): Promise<void> => {
      dark.clear();
      const policy = () => ({ strict: undefined, wanted: undefined, rank });
      await steady({ standbyHosts: { silence: 5_000, isSilent }, replies: new SlowStandbys(), policy });
      writing = setInterval(() => primary.write(), 20);
    };
    const cutOff = (name: string): void => {
      dark.add(name);
      primary.stuck.add(name);
    };
    afterEach(() => clearInterval(writing));
    const recorded = (): readonly string[] => did.filter((line) => line.startsWith('record'));

    it('exchanges a silent standby within a second, also for one with a worse rank, and only once', async () => {
      await begin((name) => (name === 'pg02' ? -100 : 100));
      primary.comes('pg03');
      await delay(500);
      did.length = 0;
      cutOff('pg02');
      await delay(700);
      assert.equal(primary.names, listOf(['pg03']));
      await delay(6_000);
      assert.deepEqual([recorded(), log.of(events.entitlementError)], [['record pg01,pg03'], []]);
    });

    for (const [what, silence] of [
      ['host', cutOff],
      ['PostgreSQL', (name: string) => primary.stuck.add(name)],
    ] as const)
      it(`waits that long for its last standby, if the ${what} is silent`, async () => {
        await begin();
        silence('pg02');
        await delay(4_800);
        assert.equal(primary.names, listOf(['pg02']));
        await delay(700);
        assert.equal(primary.names, '');
      });

    it('gives its entitled standby some time to connect after a restart in place', async () => {
      store.put({ ...confirmed, entitled: new Map([...confirmed.entitled, ['pg02', 0x1000n]]) });
      primary.set(barrierAround([]));
      manage({}, { standbyHosts: { silence: 500, isSilent } });
      await delay(2_300);
      assert.equal(primary.names, listOf(['pg02']));
      await delay(700);
      assert.equal(primary.names, '');
    });

    it('goes on at once if its last standby closes the stream', async () => {
      await begin();
      primary.goes('pg02');
      await delay(200);
      assert.equal(primary.names, '');
    });

    it('keeps its standbys after it was cut off for 4 s, although their streams time out', async () => {
      await begin();
      primary.comes('pg03');
      did.length = 0;
      for (const name of ['pg02', 'pg03']) cutOff(name);
      await delay(4_000);
      dark.clear();
      await delay(1_900);
      assert.equal(primary.standbys.size, 0);
      primary.stuck.clear();
      primary.comes('pg02');
      await delay(5_000);
      assert.deepEqual(recorded(), []);
    });

    it('gives its standby some time to connect again after its own pause of 4 s', async () => {
      await begin();
      await delay(200);
      blockFor(4_000);
      primary.goes('pg02');
      await delay(2_300);
      assert.equal(primary.names, listOf(['pg02']));
      await delay(500);
      assert.equal(primary.names, '');
    });
  });

  it('checks more often only in its first seconds, and only without an entitled standby', async () => {
    let turns = 0;
    const count = async (): Promise<number> => {
      await delay(130);
      turns = 0;
      await delay(360);
      return turns;
    };
    await steady({ onIteration: () => (turns += 1) });
    assert.equal(await count(), 3);
    primary.goes('pg02');
    assert.equal(await count(), 9);
    blockFor(3_000);
    assert.equal(await count(), 3);
  });

  it('feeds the watchdog once a second on a standby', async () => {
    const onIteration = mock.fn();
    await steady({ onIteration, localName: () => Promise.resolve('pg02') });
    await delay(2_500);
    assert.equal(onIteration.mock.callCount(), 3);
  });

  it('takes a closed session for no error, and reconnects after a moment', async () => {
    const manager = await steady();
    primary.holder?.close();
    await delay(300);
    assert.equal(manager.manages, false);
    await delay(100);
    assert.equal(manager.manages, true);
    await stop();
    assert.match(leftBecause(), /session was ended,.*is stopping/);
    assert.deepEqual(log.of(events.entitlementError), []);
  });

  it('backs off after errors, and starts with the shortest delay again after a success', async () => {
    await steady();
    store.failure = new Error('no quorum');
    for (let outage = 0; outage < 2; outage += 1) {
      primary.sessions = 0;
      primary.goes('pg02');
      await delay(1_000);
      assert.equal(primary.sessions, 3);
      primary.comes('pg02');
      await delay(1_000);
    }
  });

  it('changes nothing until it has the lock', async () => {
    const session = new FakeSession(primary);
    const lock = session.lock.bind(session);
    session.lock = () => delay(500).then(lock);
    primary.connect = () => Promise.resolve(session);
    await steady();
    primary.goes('pg02');
    await delay(600);
    assert.deepEqual(did, ['lock', 'look anew', 'record pg01', 'names ']);
  });
});
