import assert from 'node:assert/strict';
import { afterEach, it } from 'node:test';
import { EtcdAdmin } from '../../src/adapters/etcd/admin.js';
import { EtcdServers, type EtcdMember } from './etcd-server.js';
import { closeClients, connect, forever } from './etcd-support.js';

afterEach(closeClients);

async function transfersAskedOf({ url }: EtcdMember): Promise<number> {
  const metrics = await (await fetch(`${url}/metrics`)).text();
  return Number(/^grpc_server_started_total\{grpc_method="MoveLeader".* (\d+)$/m.exec(metrics)?.[1]);
}

for (const [what, hurt] of [
  ['frozen', (member: EtcdMember) => member.freeze()],
  ['killed', (member: EtcdMember) => member.kill()],
] as const) {
  it(`the leader does not try to hand over to a ${what} member, which would make etcd drop writes`, async (t) => {
    const servers = await EtcdServers.start({ members: 3 });
    t.after(() => servers.stop());
    // Each member must have published its name and address.
    await servers.etcdctl(['endpoint', 'health']);
    const leader = await servers.leader();
    // The client knows only the leader, like a host whose list of endpoints is incomplete.
    const etcd = connect({ endpoints: [leader.url] });
    const members = await new EtcdAdmin(etcd).members(forever);
    const [first, second] = members.filter(({ clientUrls }) => clientUrls[0] !== leader.url);
    await hurt(servers.members.find(({ url }) => url === first?.clientUrls[0]) ?? assert.fail());
    assert.equal(await etcd.moveLeader(forever), second?.name);
    assert.equal(await transfersAskedOf(leader), 1);
  });
}
