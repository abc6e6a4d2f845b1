import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { after, before, describe, it } from 'node:test';
import { eventually, stays } from '../support/eventually.js';
import { NativeCluster } from './native-cluster.js';
import type { NativeMember } from './native-member.js';
import { Writer } from './native-writer.js';
import { becomeServerUser } from './server-process.js';

/**
 * A root shell, started before this process drops its privileges. The test uses this shell to change the firewall of
 * the test's network namespace.
 */
const root = spawn('sh', [], { stdio: ['pipe', 'pipe', 'inherit'] });

becomeServerUser();

async function asRoot(command: string): Promise<void> {
  root.stdin.write(`${command} && echo done || echo failed\n`);
  const [answer] = (await once(root.stdout, 'data')) as [Buffer];
  assert.equal(answer.toString(), 'done\n', command);
}

describe('a network failure between the two members of a native cluster', () => {
  let cluster: NativeCluster;
  let primary: NativeMember;
  let standby: NativeMember;
  before(async () => {
    cluster = await NativeCluster.start(2);
    [primary, standby] = [cluster.member('pg01'), cluster.member('pg02')];
    await asRoot('nft add table inet cut');
    await asRoot(`nft add chain inet cut in '{ type filter hook input priority 0; }'`);
  });
  after(async () => {
    root.stdin.end();
    await cluster.remove();
  });

  it('the standby is promoted only after the primary crashes, not while the primary still reports to etcd', async (t) => {
    const writer = await Writer.start(primary, () => cluster.members);
    t.after(() => writer.stop());
    await writer.writes();
    // No port takes a new connection, so only etcd is left. After some seconds, new WAL would count too.
    const asked = (await cluster.report(standby))?.asks ?? 0;
    await asRoot(
      `nft add rule inet cut in ip daddr ${primary.address} 'tcp flags & (syn | ack) == syn' drop`,
    );
    await eventually(async () => ((await cluster.report(standby))?.asks ?? 0) > asked);
    await stays(async () => (await cluster.record())?.claim === undefined, 3_000);
    await asRoot(
      `nft 'flush chain inet cut in; add rule inet cut in ip daddr ${primary.address} tcp dport 8080 drop'`,
    );
    await stays(async () => (await cluster.record())?.claim === undefined, 3_000);
    await writer.writes();
    assert.equal((await cluster.record())?.primary, primary.name, cluster.story());

    await primary.crash();
    assert.equal(await cluster.primary(primary), standby);
    await writer.writes();
    await asRoot('nft flush chain inet cut in');
    primary.start();
    await cluster.isComplete();
    await writer.lostNothing(standby);
  });
});
