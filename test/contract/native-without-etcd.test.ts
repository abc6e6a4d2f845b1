import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { eventually } from '../support/eventually.js';
import { NativeCluster } from './native-cluster.js';
import type { NativeMember } from './native-member.js';
import { Writer } from './native-writer.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

const ISOLATION_TIMEOUT = 10_000;

async function remembers(member: NativeMember, pattern: RegExp): Promise<void> {
  const stored = (): Promise<string> => readFile(join(member.state, 'last-known'), 'utf8').catch(() => '');
  await eventually(async () => pattern.test(await stored()), {
    what: `${member.name} stores ${String(pattern)}`,
  });
}

describe('a native cluster whose members start while etcd is down', () => {
  let cluster: NativeCluster;
  before(async () => {
    cluster = await NativeCluster.start(2);
  });
  after(() => cluster.remove());

  it('after a power failure, starts all members as standbys while etcd is down, and promotes one when etcd is back', async () => {
    const writer = await Writer.start(cluster.member('pg01'), () => cluster.members);
    await writer.writes();
    await writer.stop();
    await remembers(cluster.member('pg02'), /"pg02"/);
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

  it('a standby reconnects to its primary, and a primary that loses this standby is stopped', async () => {
    const primary = await cluster.primary();
    const standby = cluster.others(primary)[0] ?? assert.fail();
    const { counter } = (await cluster.record()) ?? assert.fail();
    await remembers(standby, new RegExp(`"counter":${counter},`));
    await cluster.etcd.killAll();
    await primary.stop();
    await standby.crash();
    standby.start();
    await eventually(() => standby.streams(), { limit: 60_000, what: 'the standby streams' });

    const [since, postmaster] = [primary.log.length, primary.postmaster];
    primary.start();
    await primary.logs(/etcd does not answer. PostgreSQL continues/, since);
    await setTimeout(ISOLATION_TIMEOUT);
    assert.deepEqual([await primary.role(), primary.postmaster], ['primary', postmaster]);

    await standby.crash();
    await primary.logs(/stop: etcd does not answer, and another member may already be the primary/, since);
    await eventually(async () => (await primary.role()) === 'standby', { limit: 60_000 });
    standby.start();
    await cluster.etcd.startAll();
    await cluster.isComplete();
  });

  it('maintenance mode stays on', async () => {
    const member = cluster.others(await cluster.primary())[0] ?? assert.fail();
    assert.equal((await member.pgcm('maintenance', 'on')).status, 0);
    await remembers(member, /"maintenance":true/);
    await cluster.etcd.killAll();
    await member.crash();
    const since = member.log.length;
    member.start();
    await member.logs(/wait: an administrator has stopped all automatic actions/, since);
    assert.deepEqual(await member.processes(), []);
  });
});
