import assert from 'node:assert/strict';
import { after, before, it } from 'node:test';
import { askVoters } from '../../src/adapters/etcd/voters.js';
import { eventually } from '../support/eventually.js';
import { EtcdServers } from './etcd-server.js';
import { closeClients, connect, forever } from './etcd-support.js';

let servers: EtcdServers;
before(async () => (servers = await EtcdServers.start({ members: 3 })));
after(async () => {
  closeClients();
  await servers.stop();
});

it('each voter is asked, also one that is not among the endpoints, and a dead or frozen one does not work', async () => {
  const etcd = connect({ endpoints: [servers.member(0).url] });
  const down = async (): Promise<string> => {
    const voters = await askVoters(etcd, forever).catch(() => undefined);
    return voters?.flatMap(({ name, works }) => (works ? [] : name)).join() ?? 'unknown';
  };
  assert.equal(await down(), '');
  servers.member(1).freeze();
  await eventually(async () => (await down()) === 'm2', { limit: 20_000 });
  servers.member(1).thaw();
  await eventually(async () => (await down()) === '', { limit: 20_000 });
  await servers.member(2).kill();
  await eventually(async () => (await down()) === 'm3', { limit: 20_000 });
});
