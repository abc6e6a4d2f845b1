import { after, before, describe, it } from 'node:test';
import { eventually } from '../support/eventually.js';
import { NativeCluster } from './native-cluster.js';
import { Writer } from './native-writer.js';
import { becomeServerUser } from './server-process.js';

export const onlyInFullRun = 'the contract test `native` already checks promotions with real processes';

becomeServerUser();

describe('a native cluster after a power failure of all hosts', () => {
  let cluster: NativeCluster;
  before(async () => {
    cluster = await NativeCluster.start(2);
  });
  after(() => cluster.remove());

  it('starts all members as standbys while etcd is down, and promotes one when etcd is back', async () => {
    const writer = await Writer.start(cluster.member('pg01'), () => cluster.members);
    await writer.writes();
    await writer.stop();
    await cluster.etcd.killAll();
    await Promise.all(cluster.members.map((member) => member.crash()));

    for (const member of cluster.members) member.start();
    for (const member of cluster.members) {
      await eventually(async () => (await member.role()) === 'standby', {
        limit: 60_000,
        what: `PostgreSQL on ${member.name} is running as a standby`,
      });
    }

    const reason = /These members of etcd do not answer: http.*systemctl start pgcm-etcd/s;
    await eventually(async () => reason.test((await cluster.member('pg01').pgcm('status')).stdout), {
      limit: 60_000,
      what: '`pgcm status` lists the etcd members that do not answer',
    });

    await cluster.etcd.startAll();
    await cluster.isComplete();
    await writer.lostNothing(await cluster.primary());
  });
});
