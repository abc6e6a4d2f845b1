import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { settingsOf } from '../../src/adapters/pgbouncer/endpoints/derive.js';
import { NO_POOLS, poolsIn, withPools, withValues } from '../../src/adapters/pgbouncer/pools/pool-lines.js';
import { summaryOf } from '../../src/adapters/pgbouncer/pools/template-summary.js';
import type { Values } from '../../src/domain/operations/spec.js';
import type { BouncerPool } from '../../src/domain/routing/bouncer.js';
import { MOST_DATABASES } from '../../src/domain/routing/pool-state.js';
import { LoadWatch } from '../../src/proxy/pools/load-watch.js';
import { PoolFeed } from '../../src/proxy/pools/pool-feed.js';
import { poolMetrics } from '../../src/proxy/pools/pool-metrics.js';
import { newTemplate } from '../../src/setup/programs/bouncer.js';
import { monotonic } from '../../src/util/time/clock.js';
import { sleep, untilAborted } from '../../src/util/time/deadline.js';
import { FakeRoutes } from '../fakes/routes.js';
import { eventually } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime({ limit: 200_000 });

const never = new AbortController().signal;

describe('the load of an endpoint', () => {
  const pool = (clientsWaiting: number, database = 'app'): BouncerPool => ({
    ...{ database, user: 'app', clients: 20 + clientsWaiting, clientsWaiting },
    ...{ servers: 20, longestWait: 100, poolMode: undefined },
  });

  async function watched(
    looks: readonly (readonly BouncerPool[])[],
    share = 0.5,
    isPaused = false,
  ): Promise<LoadWatch> {
    const watch = new LoadWatch({
      endpoint: 'pooled',
      bouncers: [{ pools: () => assert.fail() }],
      isPaused: () => isPaused,
      processorTime: () => Promise.resolve(share * monotonic()),
    });
    for (const pools of looks) {
      await sleep(1_000, never);
      await watch.look(never, () => Promise.resolve(pools));
    }
    return watch;
  }
  const looks = (count: number, waiting: (at: number) => number): BouncerPool[][] =>
    Array.from({ length: count }, (_, at) => [pool(waiting(at))]);

  it('has a full pool only while the queue lasts', async () => {
    assert.equal((await watched(looks(8, () => 80))).strain.value.full[0]?.clientsWaiting, 80);
    for (const quiet of [looks(5, () => 80), looks(60, (at) => at % 2), looks(23, (at) => (at < 20 ? 9 : 0))])
      assert.deepEqual((await watched(quiet)).strain.value.full, []);
    assert.deepEqual(
      (
        await watched(
          looks(20, () => 80),
          1,
          true,
        )
      ).strain.value,
      { full: [], saturated: [] },
    );
  });

  it('saturates PgBouncer at nearly one processor', async () => {
    assert.deepEqual(
      (
        await watched(
          looks(7, () => 0),
          0.95,
        )
      ).strain.value.saturated,
      ['pooled'],
    );
    assert.deepEqual(
      (
        await watched(
          looks(7, () => 0),
          0.8,
        )
      ).strain.value.saturated,
      [],
    );
  });

  it('has a bounded number of series, which miss no client', async () => {
    const watch = await watched([
      Array.from({ length: 1_000 }, (_, at) => pool(at === 700 ? 5 : 0, `db${at}`)),
    ]);
    const samples = poolMetrics([watch])[0]?.read() ?? [];
    assert.equal(samples.length, MOST_DATABASES + 1);
    assert.equal(samples[0]?.labels?.['database'], 'db700');
    assert.equal(
      samples.reduce((sum, { value }) => sum + value, 0),
      20_005,
    );
  });
});

describe('the pools of the spec on a host', () => {
  const render = (ini: string, values: Values): string => withPools(ini, withValues(NO_POOLS, values));

  it('come before the first route, unless the proxy may not read them', async () => {
    for (const answer of [{ 'pool-size': '5' }, 'denied'] as const) {
      const [routes, stop, order] = [new FakeRoutes(), new AbortController(), [] as string[]];
      routes.put('10.0.0.1');
      const feed = new PoolFeed({
        spec: {
          read: () => sleep(500, never).then(() => answer),
          follow: (_, signal) => untilAborted(signal),
        },
        use: () => void order.push('pools'),
        describe: () => ({ lacks: [], template: [] }),
        mismatch: () => Promise.resolve(undefined),
      });
      const following = feed.around(routes).follow(() => void order.push('route'), stop.signal);
      await eventually(() => order.includes('route'));
      await feed.look(never);
      stop.abort();
      await following;
      assert.deepEqual(
        [order, feed.setup.value.lacks],
        answer === 'denied' ? [['route'], ['spec']] : [['pools', 'route'], []],
      );
    }
  });

  it('change nothing if there are none, and never pass on what is wrong in etcd', async () => {
    const ini = await newTemplate('app', 5432);
    assert.equal(render(ini, {}), ini);
    const wrong = {
      'pool-size': '5\nauth_type = any',
      'database.a\n[pgbouncer].pool-size': '5',
      'role.a.pool-mode': 'session',
    };
    const [, ...lines] = render(ini, wrong).split('\n');
    assert.equal(lines.join('\n'), ini);
    assert.deepEqual(poolsIn(render(ini, wrong)).database, []);
  });

  it("demand TLS, but keep a template's demand for certificates", async () => {
    const ini = await newTemplate('app', 5432);
    const modeOf = (text: string, tls: string) =>
      settingsOf(render(text, { 'client-tls': tls }))['client_tls_sslmode'];
    assert.equal(modeOf(ini, 'require'), 'require');
    assert.equal(modeOf(ini.replace('= allow', '= verify-full'), 'allow'), 'verify-full');
  });

  it('hide a difference of the templates that they override, and no other', async () => {
    const [app, database] = [await newTemplate('app', 5432), await newTemplate('database', 5432)];
    const larger = app.replace('default_pool_size = 20', 'default_pool_size = 25');
    assert.deepEqual(summaryOf(app), summaryOf(database));
    assert.notDeepEqual(summaryOf(larger), summaryOf(app));
    assert.notDeepEqual(
      summaryOf(app.replace('query_wait_timeout = 120', 'query_wait_timeout = 99')),
      summaryOf(app),
    );
    assert.deepEqual(
      summaryOf(render(larger, { 'pool-size': '9' })),
      summaryOf(render(app, { 'pool-size': '9' })),
    );
  });
});
