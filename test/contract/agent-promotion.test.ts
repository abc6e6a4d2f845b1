import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { eventually } from '../support/eventually.js';
import { AgentCluster } from './agent-cluster.js';
import { OCF, type AgentMember } from './agent-member.js';
import { Writer } from './native-writer.js';

/**
 * The tests play the part of Pacemaker: they call pgcm's resource agent directly. pgcm gives each member a promotion
 * score, and Pacemaker would promote the member with the highest score.
 */
describe('how Pacemaker replaces a primary', () => {
  let cluster: AgentCluster;
  let pg01: AgentMember;
  let pg02: AgentMember;
  before(async () => {
    cluster = await AgentCluster.start();
    [pg01, pg02] = cluster.members as [AgentMember, AgentMember];
    await cluster.up();
    await pg02.sends('score', '100');
  });
  after(() => cluster.remove());

  const primary = async (): Promise<readonly unknown[]> => {
    const record = await cluster.native.record();
    return [record?.primary, record?.timeline];
  };

  it('a second promote action changes nothing', async () => {
    const before = await cluster.native.record();
    await pg01.ok('promote');
    assert.deepEqual(await cluster.native.record(), before);
  });

  it('after a demotion, the old primary comes back as a standby, and no acknowledged commit is lost', async () => {
    const writer = await Writer.start(pg01, () => cluster.members);
    await writer.writes();
    await pg01.ok('demote');
    assert.deepEqual(await pg01.processes(), []);
    await pg01.ok('monitor');
    await pg02.ok('promote');
    assert.deepEqual(await primary(), ['pg02', 3]);
    assert.equal(pg02.sent('score'), '1003');
    await pg01.sends('score', '100');
    await pg01.ok('monitor');
    await writer.writes();
    await writer.stop();
    await writer.lostNothing(pg02);
  });

  it('after kill -9 of the primary, the standby gets the higher score at once', async () => {
    pg02.killPostmaster();
    await pg02.sends('score', '-INFINITY');
    await pg01.sends('score', '90');
    await pg02.becomes(OCF.notRunning);
    // Pacemaker would now promote pg01. The test simulates a slow Pacemaker: pg02 restarts before pg01 is promoted.
    await pg02.ok('demote');
    await pg02.sends('score', '80');
    assert.equal(pg01.sent('score'), '90');
    await pg01.ok('promote');
    assert.deepEqual(await primary(), ['pg01', 4]);
    await cluster.native.isComplete();
  });

  it('a primary can be promoted again right after its demotion, if no other member was promoted', async () => {
    await pg01.ok('demote');
    await pg01.ok('promote');
    assert.deepEqual(await primary(), ['pg01', 5]);
    await cluster.native.isComplete();
    await pg02.sends('score', '100');
  });

  it('a frozen primary can be replaced, and is shut down once it unfreezes', async () => {
    const unfreeze = await pg01.freeze();
    try {
      await pg02.ok('promote');
      assert.deepEqual(await primary(), ['pg02', 6]);
    } finally {
      unfreeze();
    }
    await pg01.becomes(OCF.notRunning);
    await pg01.ok('start');
    await cluster.native.isComplete();
  });

  it('a refused promotion gives the member the score -INFINITY, so that Pacemaker tries another member', async () => {
    await pg01.sends('score', '100');
    await cluster.put({ counter: 1 });
    assert.match((await pg01.expect('promote', OCF.generic)).said, /counter/);
    await eventually(() => pg01.sent('score') === '-INFINITY');
    assert.equal(await pg01.role(), 'standby');
  });
});
