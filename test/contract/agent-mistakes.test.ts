import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { AgentCluster } from './agent-cluster.js';
import type { AgentMember } from './agent-member.js';
import { edit, manySavepoints, powerCut, until } from './native-mistakes.js';

/** The tests play the part of Pacemaker: they call pgcm's resource agent directly. */
describe("an administrator's mistakes under Pacemaker", () => {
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

  it('a member that accepts no connections after a power cut gets a score, and is promoted', async () => {
    await manySavepoints(cluster.native, pg01);
    await pg01.ask(`INSERT INTO t VALUES ('acknowledged')`);
    await edit(pg01, 'max_connections = 30');
    await edit(pg02, "max_connections = 200\nrecovery_target_time = '2020-01-01'");
    await powerCut(cluster.native);
    for (const member of cluster.members) member.start();
    await Promise.all(cluster.members.map((member) => member.ok('start')));
    await pg02.sends('score', '70');
    await pg02.ok('promote');
    await cluster.native.isComplete();
    assert.equal(await pg02.ask('SELECT who FROM t'), 'acknowledged');
  });

  it('a standby with lower limits than its new primary replays again, and Pacemaker sees no failure', async () => {
    await pg02.ask(`INSERT INTO t VALUES ('later')`);
    await until(
      cluster.native,
      'pg01 has the row',
      async () => (await pg01.ask('SELECT count(*)::int FROM t')) === 2,
    );
    await pg01.ok('monitor');
  });
});
