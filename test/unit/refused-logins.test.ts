import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { BouncerPool } from '../../src/domain/routing/bouncer.js';
import { endRefusedWaits } from '../../src/proxy/holding/refused-logins.js';
import { sleep } from '../../src/util/time/deadline.js';
import { FakeBouncer } from '../fakes/bouncer.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

it('clients that wait for the limit of their database are not mistaken for refused ones', async () => {
  const { signal } = new AbortController();
  const pool = { database: 'app', poolMode: undefined };
  const pools: readonly BouncerPool[] = [
    { ...pool, user: 'changed', clientsWaiting: 1, servers: 0, longestWait: 5_000 },
    { ...pool, user: 'busy', clientsWaiting: 0, servers: 40, longestWait: 0 },
  ];
  const bouncer = new FakeBouncer();
  bouncer.pools = () => Promise.resolve(pools);
  assert.deepEqual(await endRefusedWaits(bouncer, new Set(['changed']), signal), ['changed']);
  await bouncer.set('max_db_connections', '40', signal);
  assert.deepEqual(await endRefusedWaits(bouncer, new Set(['changed']), signal), []);
});

const never = new AbortController().signal;
const changed = new Set(['ann', 'bob']);

function poolOf(user: string, longestWait: number, servers = 0, database = 'app'): BouncerPool {
  return {
    database,
    user,
    clientsWaiting: longestWait > 0 ? 1 : 0,
    servers,
    longestWait,
    poolMode: undefined,
  };
}

const ann = poolOf('ann', 5_000);

for (const [rule, pools, roles, limit] of [
  ['two seconds without a connection are a refusal', [poolOf('ann', 2_000)], ['ann'], 2],
  ['a shorter wait is no refusal', [poolOf('ann', 1_999)], [], 120],
  ['a pool with a connection is not refused', [poolOf('ann', 5_000, 1)], [], 120],
  ['a role with its old password is not refused', [poolOf('eve', 5_000)], [], 120],
  [
    'all refused pools are hit',
    [ann, poolOf('bob', 3_250), poolOf('ann', 4_000, 0, 'shop')],
    ['ann', 'bob'],
    3.25,
  ],
  ['nobody is disconnected if that could hit others', [ann, poolOf('eve', 4_000, 1)], [], 120],
  ['much shorter waits of others are no obstacle', [ann, poolOf('eve', 3_999, 1)], ['ann'], 5],
  [
    'a role at its limit is not refused',
    [ann, poolOf('bob', 5_000), poolOf('ann', 0, 4, 'shop'), poolOf('ann', 0, 6, 'blog')],
    [],
    120,
  ],
  ['other roles do not count towards the limit of a role', [ann, poolOf('eve', 0, 10)], ['ann'], 5],
] as const) {
  it(rule, async () => {
    const bouncer = new FakeBouncer();
    bouncer.waiting = pools;
    await bouncer.set('max_user_connections', '10', never);
    const ending = endRefusedWaits(bouncer, changed, never);
    // PgBouncer checks its timeouts three times a second.
    await sleep(334, never);
    assert.equal(Number(await bouncer.setting('query_wait_timeout', never)), limit);
    assert.deepEqual(await ending, roles);
    assert.equal(await bouncer.setting('query_wait_timeout', never), '120');
  });
}

it('query_wait_timeout is restored if the proxy stops meanwhile', async () => {
  const bouncer = new FakeBouncer();
  bouncer.waiting = [ann];
  await endRefusedWaits(bouncer, changed, AbortSignal.timeout(100));
  assert.equal(await bouncer.setting('query_wait_timeout', never), '120');
});
