import assert from 'node:assert/strict';
import { existsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { eventually } from '../support/eventually.js';
import { Receiver, tells } from '../support/receiver.js';
import { NativeCluster } from './native-cluster.js';
import { becomeServerUser } from './server-process.js';
import { API_PORT, NativeMember } from './native-member.js';

becomeServerUser();

describe('the notifications of a real cluster', () => {
  const receiver = new Receiver();
  let cluster: NativeCluster, url: string;
  before(async () => {
    [cluster, url] = await Promise.all([NativeCluster.prepare(), receiver.start()]);
    const add = (name: string, settings: Record<string, unknown>): NativeMember =>
      cluster.addAs((place) => new NativeMember({ ...place, settings }), name);
    // pg01 finds the members in etcd, as a host of `pgcm init` does.
    const first = add('pg01', { 'failover-api-endpoints': undefined, 'http-address': cluster.addressOf(0) });
    add('pg02', { 'failover-api-endpoints': [0, 1].map((at) => `${cluster.addressOf(at)}:${API_PORT}`) });
    assert.equal((await first.pgcm('create')).status, 0);
    for (const member of cluster.members) member.start();
    await cluster.isComplete();
  });
  after(async () => {
    receiver.stop();
    await cluster.remove();
  });

  async function pgcm(...args: readonly string[]): Promise<string> {
    const { status, stdout, stderr } = await cluster.member('pg02').pgcm(...args);
    assert.doesNotMatch(stdout + stderr, /hunter2/);
    return `${status}: ${stdout}${stderr}`.replaceAll(/\s+/g, ' ');
  }
  const hears = (event: string, kind?: string): Promise<void> =>
    eventually(() => tells(receiver.messages, event, kind), { limit: 120_000, every: 200, what: event });
  const copy = (): string => join(cluster.member('pg02').state, 'notify.json');

  it('begin only with a URL that works', async () => {
    assert.match(await pgcm('notify', 'setup', 'hunter2'), /^2: .*needs an https/);
    for (const answer of [302, 500]) {
      receiver.answer = answer;
      assert.match(
        await pgcm('notify', 'setup', url),
        new RegExp(`^1: .*status ${answer}. Nothing was stored`),
      );
    }
    assert.match(await pgcm('notify'), /^0: Notifications are off/);
    receiver.answer = 200;
    assert.match(await pgcm('notify', 'setup', url, url), /^0: /);
    assert.ok(tells(receiver.messages, 'test'));
    await eventually(() => receiver.beats > 1 && existsSync(copy()), { limit: 60_000, every: 200 });
    assert.equal(statSync(copy()).mode & 0o077, 0);
    assert.match(await pgcm('notify'), /Can send: .*pg02/);
  });

  it('come from checks that find the members by themselves, and that also feed the metrics', async () => {
    const metrics = async (): Promise<string> =>
      (await fetch(`http://${cluster.addressOf(0)}:8632/metrics`)).text();
    await eventually(async () => /^pgcm_cluster_well 1$/m.test(await metrics()), {
      limit: 30_000,
      every: 500,
    });
    assert.match(await metrics(), /^pgcm_findings\{kind="backup",level="note",severity="none"\} 1$/m);
  });

  it('show a receiver that hangs, and tell it of the failover when it is back', async () => {
    receiver.answer = 'hangs';
    await cluster.member('pg01').crash();
    await cluster.primary(cluster.member('pg01'));
    const failure = /notifications do not arrive: on pg02, the receiver did not answer within 10s/;
    await eventually(async () => failure.test(await pgcm('status')), { limit: 60_000, every: 5_000 });
    receiver.answer = 200;
    await hears('failover');
  });

  it('come from a host that starts without etcd', async () => {
    await cluster.etcd.killAll();
    await cluster.member('pg02').stop();
    cluster.member('pg02').start();
    await hears('problem', 'etcd-silent');
    await cluster.etcd.startAll();
  });

  it('leave no URL behind when they are turned off', async () => {
    assert.match(await pgcm('notify', 'off'), /^0: /);
    await eventually(() => !existsSync(copy()), { limit: 30_000, every: 200 });
    assert.equal(await cluster.etcd.get('/pgcm/repositories/notify'), undefined);
    assert.doesNotMatch(JSON.stringify(cluster.members.map(({ log }) => log)), /hunter2/);
  });

  it('do not tell the old failover after a new setup', async () => {
    await cluster.member('pg02').stop();
    assert.match(await pgcm('notify', 'setup', url), /^0: /);
    receiver.messages.length = 0;
    cluster.member('pg02').start();
    await hears('problem', 'member-down');
    assert.ok(!tells(receiver.messages, 'failover'));
  });
});
