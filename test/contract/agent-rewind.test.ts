import assert from 'node:assert/strict';
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, beforeEach, describe, it } from 'node:test';
import { eventually, stays } from '../support/eventually.js';
import { AgentCluster } from './agent-cluster.js';
import type { AgentMember, Parameters } from './agent-member.js';

const MORE = `SELECT count(pg_logical_emit_message(false, 'pgcm', repeat('x', 9000))) FROM generate_series(1, 20)`;

/**
 * The parameters `rewind` and `rebuild` of the Pacemaker resource decide how pgcm may repair a member. `rewind` allows
 * pg_rewind, and `rebuild` allows a new copy from the primary.
 */
describe('how pgcm repairs a member that cannot stream from the primary', () => {
  let cluster: AgentCluster | undefined;
  let pg01: AgentMember;
  let pg02: AgentMember;
  beforeEach(async () => {
    await cluster?.remove();
    cluster = await AgentCluster.start();
    [pg01, pg02] = cluster.members as [AgentMember, AgentMember];
    await cluster.up();
    await pg02.sends('score', '100');
  });
  after(() => cluster?.remove());

  /** Makes pg02 the primary. Afterwards, PostgreSQL on pg01 is stopped and has WAL that pg02 never received. */
  const diverge = async (): Promise<void> => {
    // pg02 must stay in the entitlement record (the list of members that may be promoted). But when a standby
    // stops, the primary's `pgcm supervise` removes it from the record. So stop supervise on pg01 before stopping pg02.
    await pg01.stop();
    await pg02.ok('stop');
    await pg01.ask(MORE);
    await pg01.ask('CHECKPOINT');
    await pg01.ok('stop');
    pg01.start();
    await pg02.ok('start');
    await pg02.ok('promote');
  };

  const streams = (member: AgentMember): Promise<void> =>
    eventually(() => member.streams(), { limit: 60_000, every: 50, what: `${member.name} streams` }).catch(
      (error: unknown) => assert.fail(`${String(error)}\n${member.lastLines()}`),
    );

  /**
   * Runs the agent's `monitor` action with these resource parameters. Then waits until the member's log tells the
   * operator how to set rebuild=yes.
   */
  const explains = async (member: AgentMember, parameters: Parameters): Promise<void> => {
    member.parameters = parameters;
    await member.run('monitor');
    await member.logs(
      /To let pgcm take a base backup .* --resource pgsql --set-parameter rebuild --parameter-value yes/,
    );
  };

  it('the member is rewound, even if it started while etcd was down', async () => {
    await diverge();
    await cluster?.native.etcd.killAll();
    await pg01.stop();
    pg01.start();
    await pg01.ok('start');
    assert.equal(await pg01.role(), 'standby');
    await cluster?.native.etcd.startAll();
    await streams(pg01);
    await pg01.logs(/pg_rewind has repaired/);
  });

  it('with a restore_command, no action fails while the primary refuses the login for a comparison', async () => {
    await diverge();
    await cluster?.put({ unproven: [{ first: 1, last: 2 }] });
    appendFileSync(join(pg01.data, 'postgresql.conf'), `restore_command = 'false'\n`);
    const file = join(pg02.data, 'pg_hba.conf');
    const rules = readFileSync(file, 'utf8');
    writeFileSync(file, 'local all all trust\n');
    await pg02.ask('SELECT pg_reload_conf()');
    await pg01.ok('start');
    await pg01.logs(/no pg_hba.conf entry/);
    await pg01.ok('monitor');
    assert.equal(await pg01.role(), undefined);
    writeFileSync(file, rules);
    await pg02.ask('SELECT pg_reload_conf()');
    await streams(pg01);
  });

  it('with rewind=no and rebuild=no, the member is not repaired, and the log shows the command to run', async () => {
    await diverge();
    await pg01.ok('start', { rewind: 'no' });
    await explains(pg01, { rewind: 'no' });
    await stays(async () => !(await pg01.streams()), 3_000);
    pg01.parameters = { rewind: 'no', rebuild: 'yes' };
    await pg01.run('monitor');
    await streams(pg01);
  });

  it('if a standby needs WAL that the primary has removed, the standby is rebuilt only with rebuild=yes', async () => {
    await pg02.ok('stop');
    await pg01.ask(`SELECT pg_drop_replication_slot('pg02')`);
    for (let files = 0; files < 3; files += 1) {
      await pg01.ask(MORE);
      await pg01.ask('SELECT pg_switch_wal()');
      await pg01.ask('CHECKPOINT');
    }
    await pg02.ok('start');
    await explains(pg02, {});
    // pg02 cannot stream, but it still runs as a standby and answers read-only queries.
    assert.equal(await pg02.role(), 'standby');
    pg02.parameters = { rebuild: 'yes' };
    await pg02.run('monitor');
    await streams(pg02);
  });
});
