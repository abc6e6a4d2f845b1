import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { parseAddress } from '../../src/domain/address.js';
import type { MoveRequest } from '../../src/domain/cluster/move-request.js';
import type { Entitlement } from '../../src/domain/replication/entitlement.js';
import type { OldPrimary, Upstream } from '../../src/domain/server.js';
import { Handover } from '../../src/member/act/handover.js';
import { FakeLog } from '../fakes/log.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const never = new AbortController().signal;
const record: Entitlement = {
  ...{ system: '7', counter: 9, primary: 'pg01', timeline: 3, claim: undefined, highest: 4 },
  entitled: new Map(['pg01', 'pg02'].map((name) => [name, 0x100n])),
};
const move = { id: 'a', from: 'pg01', timeline: 3, to: 'pg02', handover: 700 };

function on(member: string) {
  const [did, log] = [[] as unknown[], new FakeLog()];
  const shared = {
    trusted: record as Entitlement | undefined,
    move: undefined as MoveRequest | undefined,
    isClaimed: false,
    upstream: (name: string): Upstream | undefined => ({
      name,
      address: parseAddress('10.0.0.1'),
      port: 5432,
    }),
  };
  const postgres: OldPrimary = {
    untilReplayed: (target, limit) => Promise.resolve(target === 'pg02' && limit === 50),
    drain: async (to, _signal, primary) =>
      void did.push(await setTimeout(2_000, `drain ${primary?.name ?? 'here'} to ${to}`)),
    shutDown: (limit) => {
      did.push(`shut down within ${limit}`);
      return setTimeout(30, true);
    },
  };
  const handover = new Handover({
    ...{ member, shared, postgres, log },
    coordination: {
      requestMove: async (wanted, _signal, ready) => {
        await ready;
        did.push(await setTimeout(100, wanted));
      },
      withdrawMoves: (id) => {
        did.push(`withdraw ${id}`);
        return setTimeout(10, []);
      },
    },
    onDue: (): void => void did.push(`due ${handover.due?.id}`),
  });
  return {
    handover,
    shared,
    postgres,
    did,
    log,
    request: (to = 'pg02') => handover.request(to, 'a', 700, never),
  };
}

describe('the request for a planned switchover', () => {
  it('is written only after the target has every commit, even the asynchronous ones', async () => {
    const [primary, other] = [on('pg01'), on('pg03')];
    await Promise.all([primary.request(), other.request()]);
    assert.deepEqual(primary.did, ['drain here to pg02', move, 'due a']);
    assert.deepEqual(other.did, ['drain pg01 to pg02', move]);
  });

  it('is not written if the last WAL cannot be sent', async () => {
    const { postgres, request, did, handover } = on('pg01');
    postgres.drain = () => Promise.reject(new Error('the commit hangs'));
    await assert.rejects(request(), { code: 'refused', message: /the commit hangs/ });
    assert.deepEqual([did, handover.due], [[], undefined]);
  });

  it('is not written without the address of the primary, or without a record', async () => {
    const { shared, request, did } = on('pg03');
    shared.upstream = () => undefined;
    await assert.rejects(request(), { code: 'refused', message: /address is not known/ });
    shared.trusted = undefined;
    await assert.rejects(request(), { code: 'unavailable' });
    assert.deepEqual(did, []);
  });

  it('is not written if the target loses its entitlement while the WAL is sent', async () => {
    for (const trusted of [{ ...record, entitled: new Map([['pg01', 0x100n]]) }, undefined]) {
      const { shared, request, did } = on('pg01');
      void setTimeout(1_000).then(() => (shared.trusted = trusted));
      await assert.rejects(request(), { code: 'no-sync-standby' });
      assert.deepEqual(did, ['drain here to pg02']);
    }
  });

  it('is skipped only if etcd has the same request already', async () => {
    for (const stored of [move, { ...move, id: 'b' }, { ...move, to: 'pg03' }]) {
      const { shared, request, did } = on('pg01');
      shared.move = stored;
      await request();
      assert.equal(did.length, stored === move ? 0 : 3);
    }
  });
});

describe('the primary in a planned switchover', () => {
  it('tells whether the target has caught up in time', async () => {
    const { handover } = on('pg01');
    assert.equal(await handover.untilReplayed('pg02', 50, never), true);
    assert.equal(await handover.untilReplayed('pg03', 50, never), false);
  });

  it('shuts down for its own request, and only once', async () => {
    const { handover, request, did } = on('pg01');
    await request();
    assert.equal(handover.due?.to, 'pg02');
    await Promise.all([handover.shutDown(never), handover.shutDown(never)]);
    assert.deepEqual(did.slice(3), ['shut down within 700']);
  });

  it('keeps running if it is the target itself', async () => {
    const { handover, request } = on('pg01');
    await request('pg01');
    assert.equal(handover.due, undefined);
  });

  it('acts on its own request for 1 s after the last commit, or for 5 s while etcd shows the request', async () => {
    for (const shown of [undefined, { ...move, id: 'b' }, move]) {
      const { handover, shared, request } = on('pg01');
      await request();
      shared.move = shown;
      // The write to etcd has taken 100 ms.
      await setTimeout(shown === move ? 4_899 : 899);
      assert.equal(handover.due?.id, 'a');
      await setTimeout(1);
      assert.equal(handover.due, undefined);
    }
  });

  it('acts on any other request only while its target has a valid claim', () => {
    const trusted = { ...record, claim: { member: 'pg02', timeline: 4 } };
    const dueWith = (change: object) => {
      const { handover, shared } = on('pg01');
      Object.assign(shared, { trusted, move, isClaimed: true }, change);
      return handover.due;
    };
    assert.deepEqual(dueWith({}), move);
    for (const change of [
      { isClaimed: false },
      ...[undefined, { ...move, to: 'pg03' }].map((one) => ({ move: one })),
      ...[undefined, record, { ...trusted, primary: 'pg03' }].map((one) => ({ trusted: one })),
    ])
      assert.equal(dueWith(change), undefined);
  });

  it('can hand over again on a later timeline', async () => {
    const { handover, shared, request } = on('pg01');
    await request();
    await handover.shutDown(never);
    shared.trusted = { ...record, timeline: 6, highest: 6 };
    await handover.request('pg02', 'b', 700, never);
    assert.equal(handover.due?.id, 'b');
  });

  it('calls a shutdown clean only after it has ended in time, and only for that switchover', async () => {
    for (const isClean of [true, false]) {
      const { handover, postgres, request, log } = on('pg01');
      const state = () => [handover.isUnderWay, handover.wasClean('a'), handover.wasClean('b')];
      postgres.shutDown = () => setTimeout(30, isClean);
      await request();
      assert.deepEqual(state(), [false, false, false]);
      const stopping = handover.shutDown(never);
      assert.deepEqual(state(), [true, false, false]);
      await stopping;
      assert.deepEqual(state(), [false, isClean, false]);
      assert.deepEqual(
        log.lines.map((line) => [line.level, line['elapsed_ms']]),
        [[isClean ? 'info' : 'warn', 30]],
      );
    }
  });

  it('withdraws the request if the target may lack a commit, unless the move was forced without a login', async () => {
    for (const withoutLogin of [false, true]) {
      const { handover, postgres, did, log } = on('pg01');
      postgres.shutDown = async (_limit, _signal, successor) => {
        await successor?.giveUp?.(new Error('the commit hangs'));
        return true;
      };
      await handover.request('pg02', 'a', 700, never, withoutLogin);
      await handover.shutDown(never);
      assert.equal(did.includes('withdraw a'), !withoutLogin);
      assert.deepEqual(
        log.lines.map((line) => [line.level, line['error']]),
        [withoutLogin ? ['info', undefined] : ['warn', 'the commit hangs']],
      );
    }
  });

  it('takes a failed shutdown for ended and unclean', async () => {
    const { handover, postgres, request } = on('pg01');
    postgres.shutDown = () => Promise.reject(new Error('no permission'));
    await request();
    await assert.rejects(handover.shutDown(never), /no permission/);
    assert.deepEqual([handover.isUnderWay, handover.wasClean('a')], [false, false]);
  });
});
