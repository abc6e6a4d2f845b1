import assert from 'node:assert/strict';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { memberKeys } from '../../src/adapters/etcd/stores/keys.js';
import { eventually } from '../support/eventually.js';
import { commitOnBadSector, ROWS, rowsOn } from './bad-sector.js';
import { NativeCluster } from './native-cluster.js';
import type { NativeMember } from './native-member.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

describe('a member that returns with less WAL than it had', () => {
  let cluster: NativeCluster;
  let [pg01, pg02] = [] as unknown as [NativeMember, NativeMember];
  beforeEach(async () => {
    cluster = await NativeCluster.start(2);
    [pg01, pg02] = [cluster.member('pg01'), cluster.member('pg02')];
  });
  afterEach(() => cluster.remove());

  async function blackout(): Promise<void> {
    await Promise.all(cluster.members.map((member) => member.stop('SIGKILL')));
    await Promise.all(cluster.members.map((member) => member.crash()));
  }

  const hasAll = (member: NativeMember): Promise<unknown> =>
    eventually(async () => (await rowsOn(member, 't')) === ROWS, { limit: 60_000, every: 100 });

  async function yields(victim: NativeMember, other: NativeMember): Promise<void> {
    await commitOnBadSector(pg01, victim, 't');
    await blackout();
    victim.start();
    await victim.logs(new RegExp(`may have lost WAL. ${other.name} may have more`));
    other.start();
    assert.equal(await cluster.primary(), other);
    await cluster.isComplete();
    for (const member of cluster.members) await hasAll(member);
  }

  it('as the primary, leaves the role to the standby', () => yields(pg01, pg02));

  it('as the standby, leaves the role to the primary', () => yields(pg02, pg01));

  it('keeps no page that it had changed after the last WAL of the standby', async () => {
    await pg01.ask('CREATE TABLE old WITH (autovacuum_enabled = off) AS SELECT 1 AS n');
    await commitOnBadSector(pg01, pg01, 't');
    await pg01.stop('SIGKILL');
    await pg02.crash();
    // COPY writes its pages through a small ring of buffers, without a checkpoint.
    await pg01
      .ask(`SET synchronous_commit = local; COPY old FROM PROGRAM 'seq 900000'`)
      .catch(() => undefined);
    assert.equal(await rowsOn(pg01, 'old'), 900_001);
    await pg01.crash();
    for (const member of cluster.members) member.start();
    assert.equal(await cluster.primary(), pg02);
    const size = "SELECT pg_relation_size('old')::int";
    const isSettled = async (): Promise<boolean> =>
      (await cluster.report(pg01))?.keptCommits !== undefined ||
      (await cluster.record())?.entitled.size === 2;
    await eventually(isSettled, { limit: 90_000, every: 200 });
    await pg01.pgcm('recover-data', 'give-up');
    await cluster.isComplete();
    assert.equal(await pg01.ask(size), await pg02.ask(size));
  });

  it('does so also if neither accepts connections', async () => {
    const client = pg01.client().on('error', () => undefined);
    await client.connect();
    await client.query('CREATE TABLE s (n int)');
    await client.query(`BEGIN; ${'SAVEPOINT s; INSERT INTO s VALUES (1); '.repeat(100)}`);
    await pg01.ask('CHECKPOINT');
    const position = String(await pg01.ask('SELECT pg_current_wal_flush_lsn()'));
    await eventually(
      async () => (await pg02.ask(`SELECT pg_last_wal_replay_lsn() >= '${position}'`)) === true,
    );
    await pg02.ask('CHECKPOINT');
    await yields(pg01, pg02);
    await pg01.logs(/pg02 has WAL up to \S+, and this member only up to|a member is being promoted/);
  });

  it('starts alone at last. The late member keeps its commits, although the archive offers the new timeline', async () => {
    const archive = join(pg01.folder, 'archive');
    mkdirSync(archive);
    await pg01.ask('ALTER SYSTEM SET archive_mode = on');
    await pg01.ask(`ALTER SYSTEM SET archive_command = 'cp %p ${archive}/%f'`);
    await pg02.ask(`ALTER SYSTEM SET restore_command = 'cp ${archive}/%f %p'`);
    await commitOnBadSector(pg01, pg01, 't');
    await blackout();
    pg01.start();
    await cluster.primary();
    const missing = ROWS - Number(await rowsOn(pg01, 't'));
    assert.ok(missing > 1);
    const last = await pg01.ask('SELECT pg_walfile_name(pg_switch_wal())');
    await eventually(async () => (await pg01.ask('SELECT last_archived_wal FROM pg_stat_archiver')) === last, { limit: 60_000 }); // oxfmt-ignore

    const loss = new RegExp(`pg02 has ${missing} commits that the cluster lacks, from 20`);
    pg02.start();
    await pg02.logs(loss);
    await hasAll(pg02);
    const { status, stdout } = await pg01.pgcm('status');
    assert.equal(status, 1);
    assert.match(stdout.replaceAll(/\s+/g, ' '), new RegExp(`${loss.source}.*pgcm salvage.*pgcm rejoin`));

    const entry = `${memberKeys.members}pg02`;
    await eventually(async () => loss.test(String(await cluster.etcd.get(entry))), { limit: 30_000 });
    await pg02.crash();
    await eventually(async () => (await cluster.report(pg02)) === undefined, { limit: 60_000 });
    assert.match(
      (await pg01.pgcm('status', '--json')).stdout,
      new RegExp(`${loss.source}.*do not remove it`),
    );
    pg02.start();
    await hasAll(pg02);
    await eventually(async () => (await cluster.report(pg02)) !== undefined);
    const rebuild = await pg01.pgcm('rebuild', 'pg02');
    assert.equal(rebuild.status, 3);
    assert.match(rebuild.stdout + rebuild.stderr, loss);
    await hasAll(pg02);

    assert.equal((await pg02.pgcm('recover-data', 'give-up')).status, 0);
    await cluster.isComplete();
    assert.equal(await rowsOn(pg02, 't'), ROWS - missing);
    const isRecorded = async (): Promise<boolean> =>
      /administrator has accepted this loss/.test((await pg01.pgcm('history', '--json')).stdout);
    await eventually(isRecorded, { limit: 30_000 });
    await eventually(async () => !loss.test(String(await cluster.etcd.get(entry))), { limit: 30_000 });
  });

  it('does not make pgcm rewind a standby that ran all the time, while its pgcm was down', async () => {
    await commitOnBadSector(pg01, pg01, 't');
    await pg02.stop();
    await pg01.crash();
    pg01.start();
    await cluster.primary();
    pg02.start();
    await pg02.logs(/pg02 has \d+ commits that the cluster lacks/);
    await hasAll(pg02);
    const { status, stdout, stderr } = await pg01.pgcm('rebuild', 'pg02', '--discard-data');
    assert.equal(status, 0, stdout + stderr);
    assert.equal((await cluster.report(pg02))?.keptCommits, undefined);
  });

  it('is not suspected if only its pgcm has restarted', async () => {
    await pg02.stop();
    await pg01.crash();
    const { unproven } = (await cluster.record()) ?? assert.fail();
    pg02.start();
    await cluster.primary(pg01);
    assert.deepEqual((await cluster.record())?.unproven, unproven);
    assert.ok(!pg02.log.some(({ msg = '' }) => msg.includes('may have lost WAL')));
  });
});

describe('a synchronous standby that returns with less WAL than the third member, while the primary stays away', () => {
  it('fetches that WAL, and both form a protected cluster with all commits', async (t) => {
    const cluster = await NativeCluster.start(3);
    t.after(() => cluster.remove());
    const [primary, record] = [await cluster.primary(), await cluster.record()];
    const standbys = cluster.others(primary);
    const sync = standbys.find(({ name }) => record?.entitled.has(name)) ?? assert.fail();
    await commitOnBadSector(primary, sync, 't');
    for (const member of standbys) await eventually(async () => (await rowsOn(member, 't')) === ROWS);
    await Promise.all(cluster.members.map((member) => member.stop('SIGKILL')));
    await Promise.all(cluster.members.map((member) => member.crash()));
    for (const member of standbys) member.start();
    assert.equal(await cluster.primary(primary), sync);
    assert.equal(await rowsOn(sync, 't'), ROWS);
    await eventually(async () => (await cluster.record())?.entitled.size === 2, { limit: 60_000 });
  });
});
