// The connections between the parts of a primary on which its data depends.
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { EMPTY_SPEC } from '../../src/domain/operations/spec.js';
import { decide } from '../../src/member/decide/decide.js';
import { actingParts } from '../../src/member/parts/acting.js';
import { News, type Common } from '../../src/member/parts/common.js';
import { observingParts } from '../../src/member/parts/observing.js';
import { SharedState } from '../../src/member/shared.js';
import { memberReport } from '../fakes/checkup.js';
import { FakeEntitlements } from '../fakes/entitlements.js';
import { FakeLog } from '../fakes/log.js';
import { FakeOwnWal } from '../fakes/own-wal.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime({ limit: 120_000 });

const never = new AbortController().signal;

/** The primary pg01. etcd answers once, and then stays silent. */
function primary({ streaming = ['pg02'], reachesEtcd = false, stubs = {} } = {}) {
  const [member, record, news, heardAt] = ['pg01', new FakeEntitlements(), new News(), performance.now()];
  const entitled = new Map(['pg01', 'pg02'].map((name) => [name, 0x100n]));
  record.put({
    system: '7',
    counter: 9,
    primary: member,
    timeline: 3,
    claim: undefined,
    highest: 4,
    entitled,
  });
  const spec = { ...EMPTY_SPEC, syncMode: 'strict', syncStandbys: 2 } as const;
  const known = {
    members: [],
    reports: [memberReport(member, { primaryOf: 3 })],
    moves: [],
    maintenance: false,
    spec,
  };
  const shared = new SharedState({
    ...{ member, record, heardAt: () => heardAt, onChange: news.changed.tell },
    coordination: {
      follow: (tell) => {
        tell(known);
        return Promise.resolve();
      },
    },
    memory: { read: () => Promise.resolve(undefined), write: () => Promise.resolve() },
  });
  void shared.run(new AbortController().signal);
  const options = {
    ...{ isolation: 10_000, hang: 60_000, silence: 100, backups: {}, operations: {} },
    wal: new FakeOwnWal(),
    server: {
      look: () => Promise.resolve({ kind: 'running' }),
      oldPrimary: { drain: () => Promise.resolve() },
    },
    coordination: { requestMove: () => Promise.resolve() },
    local: () => ({
      read: () => Promise.resolve({ kind: 'answered', system: '7', timeline: 3, inRecovery: false }),
      standbys: () => Promise.resolve({ names: '', streaming }),
    }),
    reachesEtcd: () => Promise.resolve(reachesEtcd),
    ask: () => Promise.resolve({ system: '7', timeline: 5, counter: 12 }),
  };
  const common = { member, shared, news, options, isNative: true, log: new FakeLog() } as unknown as Common;
  const acting = actingParts(common);
  const observing = observingParts(common, { ...acting, ...stubs });
  const decision = async (): Promise<string> => decide((await observing.observer.look(never)).view).name;
  return { ...acting, ...observing, news, known, decision };
}

describe('the parts of a primary', () => {
  it('stop it after isolation-timeout without etcd and its standby, unless all storage has stalled', async () => {
    for (const [streaming, hasStalled, reachesEtcd, expected] of [
      ['pg02', false, false, 'no-etcd'],
      ['pg03', false, true, 'cut-off'],
      ['pg03', true, false, 'cut-off'],
      ['pg03', true, true, 'no-etcd'],
    ] as const) {
      const { decision, disk } = primary({ streaming: [streaming], reachesEtcd });
      Object.defineProperty(disk, 'hasStalled', { value: hasStalled });
      assert.equal(await decision(), 'primary');
      await setTimeout(9_999);
      assert.equal(await decision(), 'no-etcd');
      await setTimeout(1);
      assert.equal(await decision(), expected);
    }
  });

  it('keep it running if overload has cost it etcd and its streams, unless it is also cut off', async () => {
    for (const [reachesEtcd, expected] of [
      [true, 'no-etcd'],
      [false, 'cut-off'],
    ] as const) {
      const { decision, logins } = primary({ streaming: [], reachesEtcd });
      Object.defineProperty(logins, 'failure', { value: { cause: 'overload' } });
      await setTimeout(10_000);
      assert.equal(await decision(), expected);
    }
  });

  it('stop a frozen postmaster, unless its disk is the cause', async () => {
    const { decision, logins, disk } = primary();
    Object.defineProperty(logins, 'failure', { value: { cause: 'frozen' } });
    assert.equal(await decision(), 'frozen');
    Object.defineProperty(disk, 'hasStalled', { value: true });
    assert.equal(await decision(), 'primary');
  });

  it('tell the observer that it cannot serve, or sorts text otherwise', async () => {
    const { decision, serving, sorting, observer } = primary();
    Object.defineProperty(serving, 'cannotServe', { value: true });
    Object.defineProperty(sorting, 'verdict', { value: { difference: 'another glibc' } });
    assert.equal(await decision(), 'giving-up');
    assert.equal((await observer.look(never)).local.sortsOtherwise, 'another glibc');
  });

  it('begin a requested handover at once', async () => {
    const { decision, handover, news } = primary();
    let isDue = false;
    news.decisionDue.add(() => (isDue = true));
    await handover.request('pg02', 'a', 700, never);
    assert.deepEqual([isDue, await decision()], [true, 'requested-away']);
  });

  it('heed a restore, an upgrade and an order', async () => {
    for (const [stubs, expected] of [
      [{ orders: { isHalted: true } }, 'halting'],
      [{ upgrading: { stateOf: () => 'converting' } }, 'upgrading'],
      [{ orders: { open: { kind: 'restart-primary' } } }, 'ordered-restart-alone'],
    ] as const)
      assert.equal(await primary({ stubs }).decision(), expected);
  });

  it('choose synchronous standbys as the spec says', () => {
    const { strict, wanted, rank } = primary().syncPolicy();
    assert.deepEqual([strict, wanted, typeof rank('pg02')], [true, 2, 'number']);
  });

  it('know which records this member and the others have seen', async () => {
    const { peers, known } = primary();
    Object.assign(known, { members: [{ name: 'pg01' }, { name: 'pg02' }] });
    assert.deepEqual(
      (await peers.allSeen(never)).map(({ counter }) => counter),
      [9, 12],
    );
  });

  it('forget a promotion that PostgreSQL contradicts, or that the report shows', async () => {
    const { promotion, decision, news } = primary();
    promotion.note(4);
    await decision();
    assert.equal(promotion.timeline, undefined);
    promotion.note(3);
    news.changed.tell();
    assert.equal(promotion.timeline, undefined);
  });
});
