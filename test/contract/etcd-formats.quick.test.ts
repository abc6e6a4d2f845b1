import assert from 'node:assert/strict';
import { hostname } from 'node:os';
import { after, before, beforeEach, describe, it } from 'node:test';
import { parseAddress } from '../../src/domain/address.js';
import { requireRecord } from '../../src/domain/replication/entitlement.js';
import { describeError, hasCode } from '../../src/domain/errors.js';
import { NEWEST_FORMAT } from '../../src/domain/formats.js';
import type { Etcd } from '../../src/adapters/etcd/client/client.js';
import {
  EtcdCoordinationStore,
  memberRegistration,
} from '../../src/adapters/etcd/stores/cluster/coordination-store.js';
import { EtcdEntitlementStore } from '../../src/adapters/etcd/stores/cluster/entitlement-store.js';
import { EtcdHistoryStore } from '../../src/adapters/etcd/stores/switchover/history-store.js';
import { keys } from '../../src/adapters/etcd/stores/keys.js';
import { EtcdLockView, EtcdMandateCheck } from '../../src/adapters/etcd/stores/switchover/lock-view.js';
import { EtcdFailoverLock } from '../../src/adapters/etcd/stores/switchover/lock.js';
import { EtcdPauseRequests } from '../../src/adapters/etcd/stores/switchover/pause-requests.js';
import {
  EtcdProxyRegistry,
  proxyRegistration,
} from '../../src/adapters/etcd/stores/cluster/proxy-registry.js';
import { EtcdTopologyStore } from '../../src/adapters/etcd/stores/cluster/topology-store.js';
import { reportOf } from '../fakes/history.js';
import { FakeLog } from '../fakes/log.js';
import { proxyOf } from '../fakes/proxies.js';
import { topologyOf } from '../fakes/topologies.js';
import { eventually } from '../support/eventually.js';
import { EtcdServers } from './etcd-server.js';
import { closeClients, connect, forever } from './etcd-support.js';
import { firstRecord, followed, listed, running, standbyReport } from './etcd-samples.js';

const NEWER = '{"format":2,"colour":"red"}';
const address = parseAddress('10.77.0.12');

const needsUpgrade = (error: unknown): boolean =>
  hasCode(error, 'unsupported') && error.message.includes(`Upgrade pgcm on ${hostname()}`);

describe('records that another release has stored in etcd', () => {
  let servers: EtcdServers;
  let etcd: Etcd;
  let log: FakeLog;
  let tests = 0;
  before(async () => void (servers = await EtcdServers.start()));
  after(async () => {
    closeClients();
    await servers.stop();
  });
  beforeEach(() => {
    tests += 1;
    etcd = connect(servers, { namespace: `/${tests}` });
    log = new FakeLog();
  });

  const put = (key: string, json: unknown): Promise<bigint> =>
    etcd.put(key, typeof json === 'string' ? json : JSON.stringify(json), forever);
  const text = async (key: string): Promise<string | undefined> =>
    (await etcd.get(key, forever)).kv?.value.toString();
  const json = async <T = Record<string, unknown>>(key: string): Promise<T> =>
    JSON.parse((await text(key)) ?? 'null') as T;
  const entitlements = (): EtcdEntitlementStore => new EtcdEntitlementStore(etcd, followed, log);
  const topologies = (): EtcdTopologyStore =>
    new EtcdTopologyStore(etcd, { ...followed, routeKey: '/master' }, log);
  const coordination = (): EtcdCoordinationStore => new EtcdCoordinationStore(etcd, followed, log);

  type Members = { members: Record<string, unknown>[]; primary: Record<string, unknown> };
  const changeTopology = async (change: (stored: Members) => object): Promise<void> => {
    await topologies().publish(topologyOf('pg01', { timeline: 5 }), undefined, forever);
    await put(keys.topology, change(await json<Members>(keys.topology)));
  };

  it('the entitlement record keeps unknown fields in every write, and loses removed members', async () => {
    const store = entitlements();
    await store.write(
      {
        ...firstRecord,
        entitled: new Map([
          ['pg01', 1n],
          ['pg02', 1n],
        ]),
      },
      0n,
      forever,
    );
    assert.match((await text(keys.entitlement)) ?? '', /"highest":1}$/);
    let revision = await put(keys.entitlement, { ...(await json(keys.entitlement)), lease: { ms: 5 } });
    // The first write has not read the record. The second knows it from the first.
    for (const counter of [2, 3]) {
      const outcome = await store.write({ ...firstRecord, counter }, revision, forever);
      assert.ok(outcome.kind === 'made');
      ({ revision } = outcome);
      const stored = await json(keys.entitlement);
      assert.deepEqual(
        [stored['counter'], stored['lease'], stored['entitled']],
        [counter, { ms: 5 }, { pg01: '0/1' }],
      );
    }
    assert.equal(requireRecord(await store.read(forever)).record.counter, 3);
  });

  it('the topology keeps unknown fields at every depth, and those of a member stay with that member', async () => {
    await changeTopology(({ members, primary, ...rest }) => ({
      ...{ ...rest, site: 'a', replaced_within_ms: 9, primary: { ...primary, term: 7 } },
      members: members.map((member) => ({ ...member, zone: member['name'] })).reverse(),
    }));
    await topologies().publish(topologyOf('pg02', { timeline: 6 }), undefined, forever);
    const { members, primary, ...rest } = await json<Members & Record<string, unknown>>(keys.topology);
    assert.deepEqual([rest['format'], rest['site'], rest['timeline']], [1, 'a', 6]);
    assert.equal(
      rest['replaced_within_ms'],
      undefined,
      'a known field that is now absent must not come back',
    );
    assert.deepEqual([primary['name'], primary['term']], ['pg02', 7]);
    assert.ok(members.length > 1);
    for (const { name, zone } of members) assert.equal(zone, name);
  });

  it('the entry of a member and the record of a seen proxy keep unknown fields', async (t) => {
    const [member, seen] = [`${keys.coordination}members/pg01`, `${keys.proxiesSeen}app01`];
    await put(member, { ...listed('pg01'), zone: 'a' });
    await coordination().list({ ...listed('pg01'), port: 5433 }, forever);
    assert.deepEqual(await json(member), { ...listed('pg01'), port: 5433, format: 1, zone: 'a' });
    await put(seen, { id: 'app01', host: 'old', since: '2026-01-01T00:00:00Z', zone: 'a' });
    running(t, proxyRegistration(etcd, { id: 'app01', host: 'new' }, log)).set(proxyOf('app01'));
    await eventually(async () => (await json(seen))['host'] === 'new');
    assert.equal((await json(seen))['zone'], 'a');
  });

  it('an unknown role counts as "unknown"', async () => {
    await changeTopology((stored) => ({
      ...stored,
      members: stored.members.map((member) => ({ ...member, role: 'witness', sync_state: 'quorum' })),
    }));
    const [member] = (await topologies().read(forever))?.members ?? [];
    assert.deepEqual([member?.role, member?.syncState], ['unknown', 'unknown']);
  });

  for (const [what, change] of [
    ['an unknown role', (stored) => ({ ...stored, members: [{ ...stored.members[0], role: 'witness' }] })],
    ['an unknown state', (stored) => ({ ...stored, primary: { ...stored.primary, state: 'moving' } })],
    ['a newer format', (stored) => ({ ...stored, format: 2, members: {} })],
  ] as [string, (stored: Members) => object][]) {
    it(`a topology with ${what} keeps out a lower timeline and its route`, async () => {
      await changeTopology(change);
      const stored = await text(keys.topology);
      const outcome = await topologies().publish(
        topologyOf('pg02', { timeline: 4 }),
        { address, expected: 0n },
        forever,
      );
      assert.match(outcome.kind === 'refused' ? outcome.why : '', /has timeline 5/);
      assert.deepEqual([await text(keys.topology), await text('/master')], [stored, undefined]);
    });
  }

  it('a topology of a newer format stays, but the route to a new primary is published', async () => {
    await changeTopology((stored) => ({ ...stored, format: 2 }));
    const stored = await text(keys.topology);
    const next = topologyOf('pg02', { timeline: 6 });
    const refused = await topologies().publish(next, undefined, forever);
    assert.match(refused.kind === 'refused' ? refused.why : '', /Upgrade pgcm/);
    assert.equal((await topologies().publish(next, { address, expected: 0n }, forever)).kind, 'published');
    assert.equal((await topologies().publish(next, { address, expected: 0n }, forever)).kind, 'changed');
    await assert.rejects(topologies().read(forever), needsUpgrade);
    await assert.rejects(entitlements().adopt(firstRecord, 0n, forever), needsUpgrade);
    assert.deepEqual([await text(keys.topology), await text('/master')], [stored, address]);
  });

  it('an entitlement record of a newer format is neither used nor replaced, however large it is', async () => {
    const value = JSON.stringify({ format: NEWEST_FORMAT + 1, more: 'x'.repeat(100_000) });
    const revision = await put(keys.entitlement, value);
    const reading = await entitlements().read(forever);
    assert.ok(reading.kind === 'bad' && reading.isNewer === true && reading.why.includes('Upgrade pgcm'));
    await assert.rejects(entitlements().write(firstRecord, revision, forever), needsUpgrade);
    await assert.rejects(entitlements().adopt(firstRecord, revision, forever), needsUpgrade);
    assert.equal(await text(keys.entitlement), value);
  });

  const changes: Readonly<Record<string, readonly (() => Promise<unknown>)[]>> = {
    [`${keys.coordination}members/pg01`]: [
      () => coordination().list(listed('pg01'), forever),
      () => coordination().unlist('pg01', forever),
    ],
    [`${keys.coordination}moves/S1`]: [
      () =>
        coordination().requestMove(
          { id: 'S1', from: 'pg01', timeline: 1, to: 'pg02', handover: 700 },
          forever,
        ),
      () => coordination().withdrawMoves(undefined, forever),
    ],
    [`${keys.coordination}maintenance`]: [true, false].map(
      (on) => () => coordination().setMaintenance(on, forever),
    ),
    [`${keys.proxiesSeen}app01`]: [() => new EtcdProxyRegistry(etcd, followed, log).forget('app01', forever)],
    [keys.request]: [
      async () => {
        const holder = { id: 'S1', host: 'app01', pid: 1, since: '' };
        const held = await new EtcdFailoverLock(etcd, '/master', log).acquire(holder, forever);
        await new EtcdPauseRequests(etcd, followed, log)
          .clear(held, forever)
          .finally(() => held.release(forever));
      },
    ],
    '/master/1': [
      async () => {
        await assert.rejects(
          new EtcdMandateCheck(etcd, '/master').verify(undefined, forever),
          /a newer pgcm/,
        );
        const locks = new EtcdLockView(etcd, '/master');
        await locks.removeDead((await locks.owner(forever)) ?? assert.fail(), forever);
      },
    ],
  };
  for (const [key, attempts] of Object.entries(changes)) {
    it(`${key} in a newer format is not changed, and the error asks for an upgrade`, async () => {
      await put(key, NEWER);
      for (const attempt of attempts) await assert.rejects(attempt, needsUpgrade);
      assert.equal(await text(key), NEWER);
    });
  }

  it('a report of a newer format is named, and is replaced only once it is gone', async (t) => {
    const key = `${keys.coordination}reports/pg02`;
    await put(key, NEWER);
    running(t, memberRegistration(etcd, 'pg02', 'b1', log)).set(standbyReport);
    await eventually(() => log.lines.some((line) => describeError(line['error']).includes('Upgrade pgcm')));
    assert.match((await coordination().read(forever)).newer?.join() ?? '', /reports\/pg02.* format 2/);
    assert.equal(await text(key), NEWER);
    await etcd.txn({ compare: [], then: [{ delete: key }] }, forever);
    await eventually(async () => (await coordination().read(forever)).reports[0]?.build === 'b1');
  });

  it('the history drops its oldest reports, except those of a newer format', async () => {
    await put(`${keys.history}newer`, NEWER);
    for (let i = 0; i < 100; i += 1) await put(`${keys.history}${i}`, '{}');
    await new EtcdHistoryStore(etcd).add(reportOf('S1'), forever);
    assert.deepEqual(
      [await text(`${keys.history}newer`), await text(`${keys.history}0`)],
      [NEWER, undefined],
    );
  });
});
