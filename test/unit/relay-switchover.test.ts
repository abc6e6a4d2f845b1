import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { relayFindings } from '../../src/checks/relay/findings.js';
import { fullEndpointFindings } from '../../src/checks/findings/endpoints.js';
import type { ProxyState } from '../../src/domain/cluster/switchover.js';
import { healthyFacts } from '../fakes/facts.js';
import { proxyOf } from '../fakes/proxies.js';
import { assertHas, run } from '../fakes/switchover-run.js';
import { FakeCluster } from '../fakes/switchover.js';
import { eventually, stays } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

async function change(cluster: FakeCluster, parts: Partial<ProxyState>): Promise<void> {
  const [proxy = assert.fail()] = (await cluster.proxies.list()).proxies;
  cluster.proxies.put({ ...proxy, ...parts });
}

describe('a switchover with sessions in a relay', () => {
  const backends = { pooled: [], sessions: [11], carried: [11, 12] };

  it('ends no session, and moves when the last one is read', async () => {
    const cluster = new FakeCluster();
    await change(cluster, { backends });
    const running = run(cluster, cluster.context({ pauseTimeout: 20_000, pauseExpiry: 60_000 }));
    await eventually(() => cluster.deeds.includes('pause app01'));
    await stays(() => cluster.primary === 'pg01', 2_000);
    await change(cluster, { backends: { pooled: [], sessions: [], carried: [12] } });
    await eventually(() => cluster.primary !== 'pg01', { limit: 1_000 });
    assert.equal((await running).status, 0);
    assert.doesNotMatch(cluster.deeds.join(), /end sessions|close/);
  });

  it('is not prevented by a session that is never read', async () => {
    const cluster = new FakeCluster();
    await change(cluster, { backends });
    assert.equal((await run(cluster)).status, 0);
  });

  it('reports the figures of this switchover, and not those of an earlier one', async () => {
    const group = { count: 2, user: 'app', database: 'shop', application: '', reason: 'listen', detail: '' };
    for (const isOwn of [true, false]) {
      const cluster = new FakeCluster();
      const context = cluster.context();
      const move = { request: isOwn ? context.holder.id : 'earlier', carried: 5, closed: 2, groups: [group] };
      await change(cluster, {
        backends: { pooled: [], sessions: [], carried: [12] },
        relay: { error: '', move },
      });
      const findings = (await run(cluster, context)).findings.filter(({ kind }) => kind === 'sessions');
      const codes = isOwn ? ['sessions-carried', 'session-closed'] : ['switchover-holds-sessions'];
      assert.deepEqual(
        findings.map(({ code }) => code),
        codes,
      );
      if (isOwn) assertHas(findings, { code: 'sessions-carried', carried: 5, closed: 2 });
    }
  });
});

describe('the status of a relay', () => {
  const found = async (parts: Partial<ProxyState>): Promise<readonly (readonly string[])[]> => {
    const cluster = new FakeCluster();
    cluster.proxies.put({ ...proxyOf('app01'), ...parts });
    const { facts: healthy } = await healthyFacts();
    const facts = { ...healthy, proxies: { kind: 'answer', value: await cluster.proxies.list() } } as const;
    return [...relayFindings(facts), ...fullEndpointFindings(facts)].map(({ code, weight }) => [
      code,
      weight,
    ]);
  };

  for (const [parts, code, weight] of [
    [{ relay: { error: 'no socket' } }, 'relay-fails', 'forbids'],
    [{ relay: { error: '', full: [{ endpoint: 'pooled', limit: 250 }] } }, 'endpoint-at-limit', 'forbids'],
    [{ relay: { error: '', isSaturated: true } }, 'relay-uses-processor', 'notice'],
    [{ relay: { error: '', isOld: true } }, 'relay-runs-old-code', 'notice'],
    [{ relay: { error: '', awaitRestart: ['session'] } }, 'bouncer-awaits-restart', 'notice'],
    [{ backends: { pooled: [], sessions: [7] } }, 'relay-not-set-up', 'notice'],
  ] as const)
    it(`has ${code}`, async () => assert.deepEqual(await found(parts), [[code, weight]]));

  it('has nothing if it works, or if a host without one has no sessions', async () => {
    assert.deepEqual([await found({ relay: { error: '' } }), await found({})], [[], []]);
  });
});
