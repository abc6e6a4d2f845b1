import assert from 'node:assert/strict';
import { describe, it, type TestContext } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { isDenied } from '../../src/adapters/etcd/client/failure.js';
import type { PublishedTopology } from '../../src/domain/cluster/published-topology.js';
import { PgcmError } from '../../src/domain/errors.js';
import { ClaimWatch } from '../../src/proxy/holding/claim-watch.js';
import { Latest } from '../../src/util/tasks/latest.js';
import { FakeEntitlements } from '../fakes/entitlements.js';
import { FakeLog } from '../fakes/log.js';
import { topologyOf } from '../fakes/topologies.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

describe('a proxy that watches for promotions', () => {
  const native = topologyOf('pg01', { silenceTimeout: 500 });
  const address = native.members.find(({ name }) => name === 'pg01')?.address ?? '';

  /** @param failure the answer to the first read */
  async function reported(t: TestContext, published: PublishedTopology, failure?: Error): Promise<string[]> {
    const [record, stop] = [new FakeEntitlements(), new AbortController()];
    const claims: string[] = [];
    const topology = new Latest<PublishedTopology | undefined>(published);
    const onClaim = (primary: string, successor: string): void => void claims.push(`${primary} ${successor}`);
    record.failure = failure;
    void new ClaimWatch({ record, isDenied, topology, onClaim, log: new FakeLog() })
      .run(stop.signal)
      .then(() => claims.push('ended'));
    t.after(() => stop.abort());
    await delay(100);
    record.failure = undefined;
    const base = {
      system: '7',
      counter: 5,
      primary: 'pg01',
      timeline: 3,
      entitled: new Map<string, bigint>(),
    };
    for (const [member, timeline] of [
      ['pg02', 4],
      ['pg02', 4],
      ['pg01', 5],
      ['pg03', 6],
    ] as const) {
      record.put({ ...base, highest: timeline, claim: { member, timeline } });
      await delay(1_000);
    }
    return [...claims];
  }

  it('reports each claim of another member once, also if etcd was down at its start', async (t) => {
    const claims = await reported(t, native, new PgcmError('unavailable', 'no answer'));
    assert.deepEqual(claims, [`${address} pg02`, `${address} pg03`]);
  });

  it('keeps running without a watch if it lacks the right, or with another cluster manager', async (t) => {
    assert.deepEqual(
      await reported(t, native, new PgcmError('unavailable', 'etcdserver: permission denied')),
      [],
    );
    assert.deepEqual(await reported(t, topologyOf()), []);
  });
});
