import { after, before, describe } from 'node:test';
import { Cluster } from './cluster.js';
import { primaryMoves } from './under-load.js';

describe('a cluster with Patroni', () => {
  let cluster: Cluster;
  before(async () => {
    // Patroni acts once in `loop_wait` seconds, so a low value shortens the test.
    const patroni = { ttl: 20, loop_wait: 2, retry_timeout: 5 };
    cluster = await Cluster.up('t-patroni-move', { cluster: 'patroni', patroni });
  });
  after(() => cluster.down());

  primaryMoves(() => cluster);
});
