import assert from 'node:assert/strict';
import { after, afterEach, before, describe, it } from 'node:test';
import { etcdClientContract } from './etcd-client-contract.js';
import { EtcdServers } from './etcd-server.js';
import { closeClients, connect } from './etcd-support.js';

// test/simulation/fakes.test.ts runs the same tests against the simulated etcd.
describe('a real etcd', () => {
  let servers: EtcdServers;
  before(async () => (servers = await EtcdServers.start()));
  after(() => servers.stop());
  afterEach(async () => {
    closeClients();
    await servers.etcdctl(['del', '', '--from-key=true']);
  });

  etcdClientContract(() => connect(servers));

  it('a write stays in doubt if the timeout of another request has closed its connection', async () => {
    const [etcd, { signal }] = [connect(servers, { timeout: 1_500 }), new AbortController()];
    await etcd.get('/key', signal);
    servers.member(1).freeze();
    try {
      await Promise.all([
        assert.rejects(etcd.put('/key', 'late', signal), { code: 'in-doubt' }),
        assert.rejects(etcd.read({ key: '/other' }, signal, 100)),
      ]);
    } finally {
      servers.member(1).thaw();
    }
  });
});
