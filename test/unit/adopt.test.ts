import assert from 'node:assert/strict';
import { beforeEach, describe, it } from 'node:test';
import { run } from '../../src/cli/run.js';
import { adopt, type AdoptOptions } from '../../src/member/adopt.js';
import type { Entitlement } from '../../src/domain/replication/entitlement.js';
import { lineageOf, OPEN_END, passedAt, type Lineage } from '../../src/domain/replication/ancestry.js';
import { tailsAfter, timelineInDoubt, unprovenAfter } from '../../src/domain/replication/lost-wal.js';
import { hasCode, PgcmError } from '../../src/domain/errors.js';
import { FakeEntitlements } from '../fakes/entitlements.js';
import { FakeManager, member } from '../fakes/manager.js';
import { topologyOf } from '../fakes/topologies.js';

const never = new AbortController().signal;
const system = '7301234567890123456';
const healthy: Entitlement = {
  ...{ system, counter: 42, primary: 'pg02', timeline: 5, claim: undefined, highest: 6 },
  entitled: new Map([['pg02', 1n]]),
};

/**
 * The entitlement record in etcd lists the members that may be promoted. If it is lost or outdated, `pgcm adopt NODE`
 * writes a new one.
 */
describe('pgcm adopt', () => {
  let manager: FakeManager;
  let store: FakeEntitlements;
  let said: string[];
  let options: AdoptOptions;

  beforeEach(() => {
    manager = new FakeManager();
    manager.topology = {
      quorum: true,
      primary: { kind: 'none', why: 'nobody may be promoted' },
      members: [
        member('pg01'),
        member('pg02', { online: false, role: 'unknown' }),
        member('pg03', { role: 'stopped' }),
      ],
    };
    store = new FakeEntitlements();
    said = [];
    options = {
      ...{ node: 'pg01', manager, store, dryRun: false, isNative: false },
      listens: () => Promise.resolve(false),
      topologies: {
        read: () => Promise.resolve(topologyOf('pg02', { systemIdentifier: system, timeline: 8 })),
      },
      ownData: () =>
        Promise.resolve({ system, timeline: 5, position: 0x3000028n, state: 'in archive recovery' }),
      seen: () => Promise.resolve({ system, timeline: 6, counter: 42 }),
      say: (text) => said.push(text),
    };
  });

  const refuses = (change: Partial<AdoptOptions>, why: RegExp): Promise<void> =>
    assert.rejects(
      adopt({ ...options, ...change }, never),
      (error) => hasCode(error, 'refused') && why.test(error.message),
    );

  it('leaves an entitlement record or a topology of a newer format alone', async () => {
    const why = 'format 2: upgrade';
    const read = () => Promise.resolve({ kind: 'bad', why, revision: 0n, isNewer: true } as const);
    await refuses({ store: { read, adopt: (record, expected) => store.adopt(record, expected) } }, /upgrade/);
    await refuses(
      { topologies: { read: () => Promise.reject(new PgcmError('unsupported', why)) } },
      /upgrade/,
    );
    assert.deepEqual(store.written, []);
  });

  it('writes a record that lists only NODE and supersedes all earlier records', async () => {
    await adopt(options, never);
    const { counter, highest, ...rest } = store.record;
    assert.deepEqual(rest, {
      ...{ system, primary: 'pg01', timeline: 5, claim: undefined },
      entitled: new Map([['pg01', 0x3000028n]]),
    });
    assert.ok(counter > 42);
    assert.ok(
      highest > 8,
      `the new record must skip all used timelines; etcd shows that timeline 8 was used, but the record's highest timeline is ${highest}`,
    );
    assert.ok(store.topologyRemoved);
    assert.ok(said.some((line) => line.startsWith('pg02: the node is offline, and no program listens')));
    assert.ok(said.some((line) => line.startsWith('pg03: PostgreSQL is stopped, and no program listens')));
  });

  it('with --dry-run, says what it would do, and changes nothing', async () => {
    await adopt({ ...options, dryRun: true }, never);
    assert.equal(store.reading.kind, 'missing');
    assert.match(said.at(-2) ?? '', /would write this record: primary pg01 on timeline 5/);
  });

  it('replaces the record in etcd if this node has seen a newer record, or if the record belongs to another cluster', async () => {
    store.put({ ...healthy, counter: 41 });
    await adopt(options, never);
    assert.equal(store.record.primary, 'pg01');
    store.put({ ...healthy, system: '1' });
    await adopt(options, never);
    assert.equal(store.record.system, system);
  });

  it('keeps the system identifiers from before a major upgrade', async () => {
    store.put({ ...healthy, counter: 41, formerSystems: ['1'] });
    await adopt(options, never);
    assert.deepEqual(store.record.formerSystems, ['1']);
  });

  it("takes the adoptions of the node's data, and drops the claims that its data may not descend from", async () => {
    const adoptions = [{ id: 'b', since: 5 }];
    store.put({
      ...healthy,
      counter: 41,
      adoptions: [{ id: 'a', since: 2 }],
      claims: [{ member: 'pg02', timeline: 5, counter: 40 }],
    });
    await adopt(
      { ...options, ownData: async () => ({ ...(await options.ownData(never)), adoptions }) },
      never,
    );
    assert.deepEqual([store.record.adoptions, store.record.claims], [adoptions, undefined]);
  });

  it('refuses if the record in etcd is still valid', async () => {
    store.put(healthy);
    await refuses({}, /nothing was lost.*pg02 was the last primary/);
    await refuses({ seen: () => Promise.resolve(undefined) }, /nothing was lost/);
    assert.deepEqual(store.record, healthy);
  });

  describe('on a primary that was promoted by hand', () => {
    const promotedTo = (timeline: number): Partial<AdoptOptions> => ({
      isNative: true,
      ownData: () =>
        Promise.resolve({ system, timeline, position: 1n, state: 'in production', isPromotedByHand: true }),
    });

    it('replaces the valid record, also if pgcm has used the same timeline, and only once', async () => {
      for (const timeline of [4, 5, 6]) {
        store.put(healthy);
        await adopt({ ...options, ...promotedTo(timeline) }, never);
        const { primary, entitled } = store.record;
        assert.deepEqual(
          [primary, store.record.timeline, [...entitled.keys()]],
          ['pg01', timeline, ['pg01']],
        );
        await refuses(promotedTo(timeline), /nothing was lost/);
      }
    });

    it('lets the members on other timelines keep the commits that it lacks', async () => {
      for (const timeline of [4, 5, 6, 7]) {
        store.put({ ...healthy, unproven: [{ first: 1, last: 1 }] });
        await adopt({ ...options, ...promotedTo(timeline) }, never);
        for (const other of [1, 5, 6]) assert.notEqual(timelineInDoubt(store.record, other, true), undefined);
      }
    });

    it('counts the commits of such a member to the end of its WAL, also after a later promotion', async () => {
      const lineage = (own: number): Lineage => lineageOf([{ timeline: 1, position: 100n }], own);
      // A restore or an earlier adoption makes the timelines jump, and a stale member knows nothing of that.
      for (const old of [{ ...healthy, timeline: 18, highest: 18 }, undefined]) {
        store = new FakeEntitlements();
        if (old !== undefined) store.put(old);
        await adopt({ ...options, store, ...promotedTo(2) }, never);
        const { record } = store;
        const timeline = record.highest + 1;
        const later = {
          ...record,
          timeline,
          unproven: unprovenAfter(record, { member: 'pg01', timeline, isProven: false }),
          tails: tailsAfter(record, timeline, { fork: 200n, received: 300n }),
        };
        for (const one of [record, later])
          assert.equal(passedAt(lineage(18), timelineInDoubt(one, 18, true) ?? 1), OPEN_END);
      }
    });

    it('keeps doubting its own timeline after a switchover only if another primary may have had that number', async () => {
      for (const [timeline, expected] of [[4, 4], [5, 5], [6], [7]] as const) {
        store.put(healthy);
        await adopt({ ...options, ...promotedTo(timeline) }, never);
        const afterSwitchover = { ...store.record, timeline: store.record.highest + 1 };
        assert.equal(timelineInDoubt(afterSwitchover, timeline, true), expected);
      }
    });

    it('refuses while another member runs as a primary, and with Pacemaker', async () => {
      store.put(healthy);
      await refuses({ ...promotedTo(6), isNative: false }, /nothing was lost/);
      manager.topology = {
        ...manager.topology,
        members: [member('pg01'), member('pg02', { role: 'primary' })],
      };
      await refuses(promotedTo(6), /are down: pg02\./);
      assert.deepEqual(store.record, healthy);
    });
  });

  it('refuses if NODE is not the local node, if its data directory belongs to another cluster, or if there is no quorum', async () => {
    await refuses({ node: 'pg02' }, /this node is pg01, not pg02/);
    await refuses(
      { seen: () => Promise.resolve({ system: '1', timeline: 1, counter: 1 }) },
      /another cluster/,
    );
    manager.topology = { ...manager.topology, quorum: false };
    await refuses({}, /no quorum/);
    assert.equal(store.reading.kind, 'missing');
  });

  it('with Pacemaker, refuses unless every other member is known to be down', async () => {
    const wrong: readonly (readonly [Partial<AdoptOptions>, Parameters<typeof member>[1], RegExp])[] = [
      [{}, { role: 'standby' }, /are down: pg02\./],
      [{}, { online: false, unclean: true }, /are down: pg02\./],
      [
        { listens: (address) => Promise.resolve(address === '10.77.0.12') },
        { role: 'stopped' },
        /are down: pg02\./,
      ],
      [{ listens: () => Promise.reject(new Error('no')) }, { role: 'stopped' }, /are down: pg02, pg03\./],
    ];
    for (const [change, other, why] of wrong) {
      const members = [member('pg01'), member('pg02', other), member('pg03', { role: 'stopped' })];
      manager.topology = { ...manager.topology, members };
      await refuses(change, why);
    }
    assert.equal(store.reading.kind, 'missing');
  });

  it('fails if another process has changed the record in the meantime, or if the result of the write is not known', async () => {
    store.put({ ...healthy, counter: 1 });
    store.fates.push('refused');
    await refuses({}, /another process has changed the record/);
    store.fates.push('doubt-made');
    await assert.rejects(adopt(options, never), (error) => hasCode(error, 'in-doubt'));
  });
});

it("pgcm adopt names Patroni's own command, and asks no server", async () => {
  let said = '';
  const output = { isTerminal: false, write: (text: string) => void (said += text) };
  const env = {
    ...{ PGCM_CLUSTER_MANAGER: 'patroni', PGCM_PATRONI_URLS: 'http://127.0.0.1:1' },
    PGCM_ETCD_ENDPOINTS: 'http://127.0.0.1:1',
  };
  assert.equal(await run(['adopt', 'pg01'], env, { stdout: output, stderr: output }, never), 2, said);
  assert.match(said, /patronictl failover/);
});
