import assert from 'node:assert/strict';
import { it } from 'node:test';
import { parseAddress } from '../../src/domain/address.js';
import { silentLog } from '../../src/domain/log.js';
import { barrierAround } from '../../src/domain/replication/synchronous-names.js';
import { ReplicationManager } from '../../src/member/replication/replication-manager.js';
import { FakeEntitlements } from '../fakes/entitlements.js';
import { FakePrimary } from '../fakes/replication.js';
import { eventually, stays } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

it('a new replication manager leaves the barrier alone until it knows whether the spec says strict', async () => {
  const [primary, store, end] = [new FakePrimary([]), new FakeEntitlements(), new AbortController()];
  primary.set(barrierAround([]));
  store.put({
    ...{ system: '7', counter: 1, primary: 'pg01', timeline: 1, claim: undefined, highest: 1 },
    entitled: new Map([['pg01', 0x1000n]]),
  });
  let isKnown = false;
  const running = new ReplicationManager({
    ...{ store, replication: primary, wanted: 1, strict: false, log: silentLog },
    knowsPolicy: () => isKnown,
    role: { timeline: 1, now: () => undefined },
    seen: () => Promise.resolve(undefined),
    localName: () => Promise.resolve('pg01'),
    addressOf: () => parseAddress('10.0.0.1'),
  }).run(end.signal);
  try {
    await stays(() => primary.names === barrierAround([]), 3_000);
    assert.equal(store.record.counter, 1);
    isKnown = true;
    await eventually(() => primary.names === '');
  } finally {
    end.abort();
    await running;
  }
});
