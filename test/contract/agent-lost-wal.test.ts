import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { eventually } from '../support/eventually.js';
import { AgentCluster } from './agent-cluster.js';
import { OCF, type AgentMember } from './agent-member.js';
import { commitOnBadSector, ROWS, rowsOn, untilFirstCheckpoint } from './bad-sector.js';

describe('a primary under Pacemaker that returns with less WAL than it had', () => {
  let cluster: AgentCluster;
  let [pg01, pg02] = [] as unknown as [AgentMember, AgentMember];
  before(async () => {
    cluster = await AgentCluster.start();
    [pg01, pg02] = cluster.members as [AgentMember, AgentMember];
    await cluster.up();
  });
  after(() => cluster.remove());

  const patiently = { limit: 90_000, every: 200 };

  it('is promoted at once if the standby has only half a record more', async () => {
    const record = `SELECT pg_logical_emit_message(false, 'test', repeat('x', 100000))`;
    // The WAL writer flushes only whole pages, and a reload wakes it.
    await eventually(async () => {
      await pg01.ask(`${record}, pg_reload_conf()`);
      return (await pg02.ask('SELECT pg_last_wal_receive_lsn() > pg_last_wal_replay_lsn()')) === true;
    }, patiently);
    pg01.killPostmaster();
    await pg01.becomes(OCF.notRunning);
    await pg01.ok('start');
    await pg01.sends('score', '80');
    await pg01.ok('promote');
    await cluster.native.isComplete();
  });

  it('gets no score, and refuses a promotion, while the standby has more', async () => {
    await untilFirstCheckpoint(pg01);
    await commitOnBadSector(pg01, pg01, 'first');
    pg01.killPostmaster();
    await pg01.becomes(OCF.notRunning);
    await pg01.ok('start');
    await pg01.logs(/pg02 has WAL up to/);
    await pg01.ok('monitor');
    await pg01.sends('score', '-INFINITY');
    assert.match((await pg01.expect('promote', OCF.generic)).said, /may have lost some of its WAL/);
    await pg02.ok('promote');
    await cluster.native.isComplete();
    await eventually(async () => (await rowsOn(pg01, 'first')) === ROWS, patiently);
  });

  it('is promoted if the standby stays away, and that standby is not rewound', async () => {
    await untilFirstCheckpoint(pg02);
    await commitOnBadSector(pg02, pg02, 'second');
    await Promise.all(cluster.members.map((member) => member.stop('SIGKILL')));
    await Promise.all(cluster.members.map((member) => member.crash()));
    pg02.start();
    await pg02.ok('start');
    await eventually(() => ['80', '90'].includes(pg02.sent('score') ?? ''), patiently);
    await pg02.ok('promote');
    pg01.start();
    await pg01.ok('start');
    await pg01.logs(/pg01 has \d+ commits that the cluster lacks/);
    await eventually(async () => (await rowsOn(pg01, 'second')) === ROWS, patiently);
    await pg01.ok('monitor');
    assert.equal((await pg01.pgcm('recover-data', 'give-up')).status, 0);
    await cluster.native.isComplete();
  });
});
