import assert from 'node:assert/strict';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { barrierAround } from '../../src/domain/replication/synchronous-names.js';
import { OCF } from '../../src/managers/pacemaker/answers.js';
import { AgentOrders } from '../../src/managers/pacemaker/orders.js';
import type { Score } from '../../src/managers/pacemaker/scores.js';
import type { View } from '../../src/member/decide/decide.js';
import type { DirectedParts } from '../../src/member/director.js';
import type { LocalView } from '../../src/member/observe/local-view.js';
import { untilAborted } from '../../src/util/time/deadline.js';
import { FakeEntitlements } from '../fakes/entitlements.js';
import { walParts } from '../fakes/own-wal.js';
import { FakeLog } from '../fakes/log.js';
import { FakePrimary } from '../fakes/replication.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

/** The standby pg02, whose primary is lost. `did` lists what is done to PostgreSQL, and the scores. */
class Member {
  readonly did: string[] = [];
  readonly store = new FakeEntitlements();
  readonly postgres = new FakePrimary();
  readonly ending = new AbortController();
  /** The shutdown modes that do not end. */
  readonly hangs = new Set<string>();
  readonly shared: Record<string, unknown>;
  readonly running: Promise<void>;
  parameters: Record<string, string> = {};
  view: View = {
    ...{ maintenance: false, record: 'good', local: 'standby', isConfirmed: false, isCutOff: false },
    ...{ primary: 'lost', stream: 'fits', isPromotable: false, isClaimed: false, isRequested: false },
    needsRestart: false,
  };
  readonly orders = new AgentOrders({
    ...{ member: 'pg02', log: new FakeLog() },
    parameterConflicts: ({ pgdata }) => pgdata && 'pgcm manages another data directory',
    scores: {
      resource: undefined,
      follow: ({ score }) => this.#score(score),
      set: (score) => delay(1).then(() => this.#score(score)),
      forget: () => undefined,
    },
    listen: () => Promise.resolve(),
    createRecord: (instances) => Promise.resolve(void this.did.push(`first record of ${instances}`)),
  });
  isLooping = false;

  constructor() {
    const { store, postgres } = this;
    store.put({
      ...{ system: '7', counter: 5, primary: 'pg01', timeline: 3, claim: undefined, highest: 4 },
      entitled: new Map(['pg01', 'pg02'].map((name) => [name, 1n])),
    });
    postgres.names = barrierAround([]);
    this.shared = { record: store.reading, trusted: store.record, report: () => undefined };
    const server = {
      promote: (timeline: number) => this.#act(`promote ${timeline}`).then(() => ({ position: 9n })),
      stop: async (mode: string, signal: AbortSignal) => {
        if (this.hangs.has(mode)) await delay(60_000, undefined, { signal });
        await this.#act(`stop ${mode}`);
      },
    };
    const run = async (signal: AbortSignal): Promise<void> => {
      this.isLooping = true;
      await untilAborted(signal);
      await delay(5);
      this.isLooping = false;
    };
    const parts = {
      ...{ loop: { run }, server, shared: this.shared },
      observer: { ...walParts(), look: () => Promise.resolve({ view: this.view }) },
      promotion: {
        ...{ member: 'pg02', store, server, replication: postgres, strict: false },
        ...{ seen: () => Promise.resolve([]), latest: () => undefined, isProven: () => true },
        ...{ onPromoted: () => undefined, onWritten: () => undefined },
      },
    };
    this.running = this.orders.run(parts as unknown as DirectedParts, this.ending.signal);
    this.report();
  }

  report(local: Partial<LocalView> = {}): void {
    this.orders.onReport(
      { state: 'standby', timeline: 0, streams: true, position: 9n, isKnown: true, ...local },
      '',
      undefined,
    );
  }

  /** One check of the control loop. */
  decide(change: Partial<View>): string {
    this.view = { ...this.view, ...change };
    return this.orders.decide(this.view).action;
  }

  async take(action: string, signal = this.ending.signal): Promise<number> {
    const order = {
      action,
      node: 'pg02',
      resource: 'pgsql',
      isProbe: false,
      instances: 3,
      parameters: this.parameters,
    };
    return (await this.orders.take(order, signal)).status;
  }

  #score(score: Score | undefined): void {
    this.did.push(`score ${score}`);
  }

  async #act(what: string): Promise<void> {
    const wasLooping = this.isLooping;
    await delay(100);
    this.did.push(wasLooping || this.isLooping ? `${what} while the control loop runs` : what);
  }
}

let member: Member;
beforeEach(() => void (member = new Member()));
afterEach(() => {
  member.ending.abort();
  return member.running;
});

it('a standby with a backlog leaves the role to a restarted primary, until it has replayed its WAL', () => {
  const scoresAfter = (change: Partial<View>): readonly string[] => {
    member.decide(change);
    member.report();
    return member.did.splice(0);
  };
  assert.deepEqual(scoresAfter({ primary: 'works', isPromotable: true, hasBacklog: true }), []);
  // A primary that Pacemaker has demoted reports no problem.
  assert.deepEqual(scoresAfter({ primary: 'lost' }), []);
  member.shared['report'] = () => ({ problem: 'PostgreSQL of pg01 has died' });
  assert.deepEqual(scoresAfter({}), ['score -INFINITY']);
  member.shared['report'] = () => ({ state: 'standby' });
  assert.deepEqual(scoresAfter({}), []);
  assert.deepEqual(scoresAfter({ hasBacklog: false }), ['score 100']);
  member.shared['report'] = () => ({ state: 'remains' });
  assert.deepEqual(scoresAfter({ hasBacklog: true }), ['score -INFINITY']);
});

describe('a promotion that Pacemaker orders', () => {
  const assertRefused = async (): Promise<void> => {
    member.did.length = 0;
    assert.equal(await member.take('promote'), OCF.error);
    assert.deepEqual([member.did, member.store.written], [['score -INFINITY'], []]);
  };

  it('waits until the standby has replayed its WAL, and ends with a primary that commits', async () => {
    setTimeout(() => (member.view = { ...member.view, isPromotable: true }), 500);
    assert.equal(await member.take('promote'), OCF.success);
    assert.deepEqual([member.did, member.postgres.names], [['promote 5', 'score 1005'], '']);
  });

  it('is refused for an entitled member that has lost WAL, whose score then stays low for a while', async () => {
    await assertRefused();
    member.report();
    await member.take('monitor');
    await delay(5_000);
    await member.take('monitor');
    assert.deepEqual(member.did, ['score -INFINITY', 'score 100']);
  });

  for (const local of [{ state: 'standby' }, { state: 'starting', recovery: 'waits' }] as const) {
    it(`lets the control loop clear a doubt that has crossed the order (${local.state})`, async () => {
      member.decide({ local: local.state, mayLackWal: true });
      member.report({ ...local, isInDoubt: true });
      const status = member.take('promote');
      await delay(1_000);
      assert.ok(member.isLooping, 'the others get no report to answer');
      member.decide({ mayLackWal: false, isPromotable: true });
      member.report(local);
      assert.equal(await status, OCF.success);
    });
  }

  it('withdraws the score with a new doubt, and restores it before the promotion', async () => {
    member.report({ isInDoubt: true });
    assert.deepEqual(member.did.splice(0), ['score -INFINITY']);
    member.report({ state: 'starting', recovery: 'replays' });
    member.report({ state: 'starting', recovery: 'waits' });
    member.decide({ isPromotable: true });
    assert.equal(await member.take('promote'), OCF.success);
    assert.deepEqual(member.did, ['score -INFINITY', 'score 70', 'promote 5', 'score 1005']);
  });

  it('is refused soon if another member has more WAL', async () => {
    Object.assign(member.shared, { report: () => ({ walEnd: 10n }), failedClaims: () => 0 });
    member.report({ isInDoubt: true, walEnd: 9n });
    assert.equal(await Promise.race([member.take('promote'), delay(4_000)]), OCF.error);
  });

  it('is refused if a doubt stays', async () => {
    member.report({ isInDoubt: true });
    await assertRefused();
  });

  it('restores the score first, if a backlog has just withdrawn it', async () => {
    member.shared['report'] = () => ({ state: 'primary', problem: 'PostgreSQL of pg01 has died' });
    member.decide({ isPromotable: true, hasBacklog: true });
    member.report();
    assert.equal(await member.take('promote'), OCF.success);
    assert.deepEqual(member.did, ['score -INFINITY', 'score 100', 'promote 5', 'score 1005']);
  });

  it('is refused if the record is not trusted', async () => {
    member.shared['trusted'] = undefined;
    member.decide({ isPromotable: true });
    member.decide({ isPromotable: false });
    await assertRefused();
  });

  it('is refused if the member has left the record since the last check', async () => {
    member.decide({ isPromotable: true });
    member.store.put({ ...member.store.record, entitled: new Map([['pg01', 1n]]) });
    await assertRefused();
  });

  it('does not rely on a check from before a stop', async () => {
    member.decide({ isPromotable: true });
    await member.take('stop');
    member.view = { ...member.view, isPromotable: false };
    member.report();
    await assertRefused();
  });

  it('is undone if the member leaves the record before the confirmation', async () => {
    const { store, postgres } = member;
    member.decide({ isPromotable: true });
    setTimeout(() => store.put({ ...store.record, entitled: new Map([['pg01', 1n]]) }), 50);
    assert.equal(await member.take('promote'), OCF.error);
    assert.deepEqual(member.did, ['promote 5', 'stop immediate', 'score -INFINITY']);
    assert.deepEqual([store.record.primary, postgres.names], ['pg01', barrierAround([])]);
  });

  it('changes nothing on the confirmed primary', async () => {
    member.decide({ local: 'primary', isConfirmed: true });
    assert.deepEqual([await member.take('promote'), member.did], [OCF.success, []]);
  });
});

describe('a demotion or a stop that Pacemaker orders', () => {
  for (const [action, next] of [
    ['demote', 'start'],
    ['stop', 'wait'],
  ] as const) {
    it(`"${action}" succeeds only when the primary is down, and the control loop must then ${next}`, async () => {
      member.report({ state: 'primary' });
      assert.deepEqual([await member.take(action), member.did], [OCF.success, ['stop fast']]);
      assert.equal(member.decide({ local: 'stopped' }), next);
    });

    it(`"${action}" forces a shutdown that hangs, and fails if that does not help`, async () => {
      member.report({ state: 'primary' });
      member.hangs.add('fast');
      assert.deepEqual([await member.take(action), member.did], [OCF.success, ['stop immediate']]);
      member.hangs.add('immediate');
      assert.equal(await member.take(action, AbortSignal.timeout(11_000)), OCF.error);
    });
  }

  it('"demote" spares a standby, but not one that has been promoted since its last check', async () => {
    member.decide({ isPromotable: true });
    for (const action of ['demote', 'promote', 'demote']) await member.take(action);
    assert.deepEqual(member.did, ['promote 5', 'score 1005', 'stop fast']);
  });
});

describe('between the orders of Pacemaker', () => {
  it('a primary that the record does not name is reported as failed', async () => {
    member.report({ state: 'primary', timeline: 3 });
    assert.deepEqual([await member.take('monitor'), member.did], [OCF.failedPrimary, ['score -INFINITY']]);
  });

  for (const local of ['primary', 'standby'] as const) {
    it(`a crashed ${local} stays down, and loses its score at once`, async () => {
      member.report({ state: 'primary' });
      await member.take('demote');
      member.decide({ local, isConfirmed: local === 'primary' });
      assert.equal(member.decide({ local: 'stopped', isConfirmed: false }), 'wait');
      member.report({ state: 'stopped' });
      assert.deepEqual(member.did, ['stop fast', 'score -INFINITY']);
    });
  }

  it('the score stays as it is until etcd has answered', async () => {
    Object.assign(member.shared, { record: undefined, trusted: undefined });
    await member.take('monitor');
    assert.deepEqual(member.did, []);
  });

  it('only a standby that has never seen a record, and knows the size of the cluster, creates the first one', async () => {
    const creates = async (kind: string, seen: unknown, state: LocalView['state']): Promise<boolean> => {
      Object.assign(member.shared, { record: { kind }, seen });
      member.report({ state });
      await delay(1_500);
      return member.did.some((line) => line.startsWith('first record'));
    };
    assert.equal(await creates('missing', undefined, 'standby'), false);
    await member.take('monitor');
    assert.equal(await creates('missing', { counter: 5 }, 'standby'), false);
    assert.equal(await creates('bad', undefined, 'standby'), false);
    assert.equal(await creates('missing', undefined, 'primary'), false);
    assert.equal(await creates('missing', undefined, 'standby'), true);
    assert.equal(member.did.at(-1), 'first record of 3');
  });

  it('only the repairs that the resource allows may change the data', async () => {
    assert.deepEqual(member.orders.repairs, { rewind: true, copy: false });
    member.parameters = { rewind: 'no' };
    await member.take('monitor');
    assert.deepEqual(member.orders.repairs, { rewind: false, copy: false });
  });

  it('PostgreSQL stays down after a validation, and after a start with conflicting parameters', async () => {
    assert.equal(await member.take('validate-all'), OCF.success);
    member.parameters = { pgdata: '/other' };
    for (const action of ['validate-all', 'start']) assert.equal(await member.take(action), OCF.error);
    assert.equal(member.decide({ local: 'stopped' }), 'wait');
    assert.equal(await member.take('stop'), OCF.success);
  });
});
