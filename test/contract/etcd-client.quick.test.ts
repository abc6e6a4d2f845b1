import { after, afterEach, before, describe } from 'node:test';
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
});
