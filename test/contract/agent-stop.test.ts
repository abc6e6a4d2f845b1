import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, beforeEach, describe, it } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { eventually, stays } from '../support/eventually.js';
import { AgentCluster } from './agent-cluster.js';
import { OCF, type AgentMember } from './agent-member.js';

describe('how the agent stops PostgreSQL', () => {
  let cluster: AgentCluster | undefined;
  let pg01: AgentMember;
  let pg02: AgentMember;
  beforeEach(async () => {
    await cluster?.remove();
    cluster = await AgentCluster.start();
    [pg01, pg02] = cluster.members as [AgentMember, AgentMember];
    await cluster.up();
  });
  after(() => cluster?.remove());

  it('the stop action kills a frozen postmaster after stop_timeout, and is idempotent', async () => {
    process.kill(pg01.postmaster, 'SIGSTOP');
    await pg01.ok('stop', { stop_timeout: '2' });
    assert.deepEqual(await pg01.processes(), []);
    await pg01.ok('stop');
    await pg01.expect('monitor', OCF.notRunning);
  });

  it('the stop action survives a restart of pgcm supervise (a failed stop would get the node fenced)', async () => {
    process.kill(pg01.postmaster, 'SIGSTOP');
    const stop = pg01.ok('stop', { stop_timeout: '5' });
    await setTimeout(1_000);
    await pg01.stop();
    pg01.start();
    await stop;
    assert.deepEqual(await pg01.processes(), []);
    await pg01.becomes(OCF.notRunning);
  });

  it('the stop action cancels the background restart that follows a demotion', async () => {
    await pg01.ok('demote');
    await pg01.ok('stop');
    await stays(async () => (await pg01.processes()).length === 0, 4_000);
    await pg01.expect('monitor', OCF.notRunning);
  });

  it('demote waits until a slow standby has received all WAL', { timeout: 180_000 }, async () => {
    await pg01.ask(`ALTER SYSTEM SET wal_sender_timeout = '5min'`);
    await pg01.ask('SELECT pg_reload_conf()');
    const receiver = (await pg02.processes())
      .map(({ pid }) => pid)
      .find((pid) => readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes('walreceiver'));
    assert.ok(receiver !== undefined);
    const signal = (name: NodeJS.Signals): void => {
      try {
        process.kill(receiver, name);
      } catch {
        // Ignore the error: the walreceiver exits once the primary has stopped, so the process may be gone.
      }
    };
    signal('SIGSTOP');
    await pg01.ask(
      `SELECT count(pg_logical_emit_message(false, 'pgcm', repeat('x', 1000000))) FROM generate_series(1, 60)`,
    );
    const last = await pg01.ask(`SELECT pg_logical_emit_message(false, 'pgcm', 'the last')::text`);
    const demotion = pg01.ok('demote', { stop_timeout: '60' });
    const ended = new AbortController();
    void demotion.finally(() => ended.abort()).catch(() => undefined);
    // Make the standby slow: its walreceiver runs only for a tenth of the time.
    while (!ended.signal.aborted) {
      signal('SIGCONT');
      await setTimeout(20);
      signal('SIGSTOP');
      await setTimeout(180);
    }
    signal('SIGCONT');
    await demotion;
    await pg02.gives(`SELECT pg_last_wal_replay_lsn() >= '${String(last)}'`, 'true');
  });

  it('after kill -9 of the postmaster, its children exit, and PostgreSQL stays down until Pacemaker starts it', async () => {
    pg02.killPostmaster();
    await eventually(async () => (await pg02.processes()).length === 0);
    await pg02.becomes(OCF.notRunning);
    await stays(async () => (await pg02.processes()).length === 0, 3_000);
    await pg02.ok('start');
    assert.equal(await pg02.role(), 'standby');
  });
});
