import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { BouncerPool } from '../../src/domain/routing/bouncer.js';
import { endRefusedWaits } from '../../src/proxy/holding/refused-logins.js';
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
