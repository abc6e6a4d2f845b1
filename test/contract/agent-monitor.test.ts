import assert from 'node:assert/strict';
import type { Client } from 'pg';
import { after, before, describe, it } from 'node:test';
import { sendSignal } from '../../src/adapters/postgres/process/processes.js';
import { eventually } from '../support/eventually.js';
import { AgentCluster } from './agent-cluster.js';
import { OCF, type AgentMember } from './agent-member.js';

/**
 * "The record" is the etcd key that lists the members that may be promoted. Pacemaker promotes the member with the
 * highest score. The primary scores 1000 plus its timeline. A standby that is listed in the record scores 100 while it
 * streams, and 90 while it does not. A former primary scores 80 instead of 90 if a standby can replace it. Members that
 * are not listed score -INFINITY.
 */
describe('what Pacemaker learns about the members', () => {
  let cluster: AgentCluster;
  let pg01: AgentMember;
  let pg02: AgentMember;
  let pg03: AgentMember;
  before(async () => {
    cluster = await AgentCluster.start(['pg01', 'pg02', 'pg03']);
    [pg01, pg02, pg03] = cluster.members as [AgentMember, AgentMember, AgentMember];
  });
  after(() => cluster.remove());

  /** Repeats the agent's `monitor` action, as Pacemaker would, until exactly one standby may be promoted. */
  const promotable = async (): Promise<AgentMember> => {
    let found: readonly AgentMember[] = [];
    const isThere = async (): Promise<boolean> => {
      await Promise.all([pg02.run('monitor'), pg03.run('monitor')]);
      found = [pg02, pg03].filter((member) => member.sent('score') === '100');
      return found.length === 1;
    };
    await eventually(isThere, { limit: 60_000, every: 50, what: 'one standby may be promoted' });
    return found[0] ?? assert.fail();
  };

  it('no record is written until PostgreSQL has answered on all members, and promotions need a record', async () => {
    for (const member of cluster.members) await member.expect('monitor', OCF.notRunning);
    await Promise.all([pg02.ok('start'), pg03.ok('start')]);
    await pg02.logs(/there is no record yet of who may be promoted.*PostgreSQL on pg01/s);
    assert.equal(await cluster.native.record(), undefined);
    await pg01.ok('start');
    await pg01.sends('score', '90');
    assert.deepEqual([...((await cluster.native.record())?.entitled.keys() ?? [])], ['pg01']);
    await pg02.sends('score', '-INFINITY');
    assert.match((await pg02.expect('promote', OCF.generic)).said, /allows only the promotion of pg01/);
  });

  it('the primary has the highest score, and only the synchronous standby can be promoted', async () => {
    await pg01.ok('promote');
    await cluster.native.isComplete();
    await pg01.becomes(OCF.runningPromoted);
    await pg01.sends('score', '1002');
    await pg01.sends('data-status', 'LATEST');
    const entitled = await promotable();
    const other = entitled === pg02 ? pg03 : pg02;
    await entitled.sends('data-status', 'STREAMING|SYNC');
    // Wait for the other standby, too. Each member sends its own data-status, and either standby can be first.
    await other.sends('data-status', 'STREAMING|ASYNC');
    assert.equal(other.sent('score'), '-INFINITY');
    for (const member of cluster.members) await member.sends('state', 'running');
  });

  it('after a restart of Pacemaker, pgcm sends the score and the state again, even if they are unchanged', async () => {
    pg01.forget();
    await pg01.expect('monitor', OCF.runningPromoted, { CRM_meta_interval: '0' });
    await pg01.sends('score', '1002');
    await pg01.sends('state', 'running');
  });

  it('monitor still reports a running primary when max_connections is reached', async () => {
    const clients: Client[] = [];
    for (let failed = false; !failed;) {
      const client = pg01.client();
      failed = await client.connect().then(() => false, () => true); // oxfmt-ignore
      if (!failed) clients.push(client);
    }
    assert.ok(clients.length > 50);
    await pg01.expect('monitor', OCF.runningPromoted);
    await Promise.all(clients.map((client) => client.end()));
  });

  it('monitor fails if PostgreSQL does not answer', async () => {
    const frozen = await pg03.processes();
    // `sendSignal` ignores processes that have just exited, such as the backend of the last health check.
    for (const { pid } of frozen) sendSignal(pid, 'SIGSTOP');
    try {
      const { said } = await pg03.becomes(OCF.generic, { probe_timeout: '1' });
      // Queries and logins both hang. The message names whichever began to wait first.
      assert.match(said, /PostgreSQL has not answered (a new connection )?for 1 s/);
    } finally {
      for (const { pid } of frozen) sendSignal(pid, 'SIGCONT');
    }
    await pg03.becomes(OCF.success);
  });

  it('monitor fails if only the postmaster is frozen, so that open connections still work', async () => {
    const { postmaster } = pg01;
    // The process ID 0 would freeze the test itself.
    assert.notEqual(postmaster, 0, 'PostgreSQL is not running');
    sendSignal(postmaster, 'SIGSTOP');
    try {
      const { said } = await pg01.becomes(OCF.generic, { probe_timeout: '1' });
      assert.match(said, /PostgreSQL has not answered a new connection for 1 s/);
    } finally {
      sendSignal(postmaster, 'SIGCONT');
    }
    await pg01.becomes(OCF.runningPromoted);
  });

  it('while etcd is down, promoting pg02 fails, and pg01 and pg03 keep their scores', async () => {
    const scores = cluster.members.map((member) => member.sent('score'));
    await cluster.native.etcd.killAll();
    await eventually(async () => (await pg02.run('promote')).status === OCF.generic);
    await pg01.expect('monitor', OCF.runningPromoted);
    assert.deepEqual([pg01.sent('score'), pg03.sent('score')], [scores[0], scores[2]]);
    assert.equal(pg02.sent('score'), '-INFINITY');
    await cluster.native.etcd.startAll();
    await cluster.native.isComplete();
  });

  it('if the record is deleted, the primary continues, and no other member may be promoted', async () => {
    const before = await cluster.native.record();
    await cluster.removeRecord();
    for (const member of [pg02, pg03]) await member.sends('score', '-INFINITY');
    await pg01.expect('monitor', OCF.runningPromoted);
    assert.equal(pg01.sent('score'), '1002');
    assert.match(
      (await pg02.expect('promote', OCF.generic)).said,
      /etcd has no record of who may be promoted/,
    );
    assert.equal(await cluster.native.record(), undefined);
    await cluster.write(before ?? assert.fail());
    await promotable();
  });

  it('the primary stops if the record names another primary, and Pacemaker can restart it as a standby', async () => {
    await cluster.put({ primary: 'pg02', timeline: 3, highest: 3, entitled: new Map([['pg02', 1n]]) });
    await pg01.becomes(OCF.notRunning);
    await pg01.sends('score', '-INFINITY');
    await pg01.ok('start');
    assert.equal(await pg01.role(), 'standby');
  });
});
