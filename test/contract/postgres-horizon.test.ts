import assert from 'node:assert/strict';
import { chownSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it, type TestContext } from 'node:test';
import { statusFindings } from '../../src/checks/findings/all.js';
import type { ServerCheckup } from '../../src/domain/checks/checkup.js';
import { describeFinding, type Finding } from '../../src/domain/checks/finding.js';
import { commandsIn, cures } from '../support/advice.js';
import { eventually } from '../support/eventually.js';
import { onServers } from './advice-sites.js';
import { copyData, runProgram } from './postgres-data.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';
import { realFacts, run } from './real-facts.js';

type Servers = Parameters<typeof realFacts>[0];

const settings = {
  wal_level: 'logical',
  max_prepared_transactions: '2',
  hot_standby_feedback: 'on',
  wal_receiver_status_interval: '1s',
  autovacuum_naptime: '1s',
  log_min_messages: 'error',
};

const FORGET = `SELECT pg_create_logical_replication_slot('forgotten', 'pgoutput')`;
const STOP_AGE = 2 ** 31 - 1 - 3_000_000;

const useIds = (server: PostgresServer, count: number): Promise<unknown> =>
  run(
    server,
    'SET client_min_messages = error',
    `DO $$ BEGIN FOR i IN 1..${count} LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END $$`,
  );

async function found(
  kinds: RegExp,
  servers: Servers,
  change?: (server: ServerCheckup) => ServerCheckup,
): Promise<readonly Finding[]> {
  const { facts } = await realFacts(servers, change);
  return statusFindings(facts).filter(({ kind }) => kinds.test(kind));
}

/** Does what the finding says, on the members that it names. */
async function follow(finding: Finding, servers: Servers): Promise<void> {
  const commands = commandsIn(finding.wayOut);
  assert.notEqual(commands.length, 0, finding.wayOut);
  for (const command of commands) await onServers(servers).run(command, { ...finding, isProblem: true });
}

/** A copy of a stopped server. pg_resetwal stands in for the billions of IDs, whose files must then exist. */
function aged(
  from: PostgresServer,
  args: readonly string[],
  file: string,
  more = {},
): Promise<PostgresServer> {
  const create = (data: string): void => {
    copyData(from.data, data);
    runProgram('pg_resetwal', [...args, data]);
    writeFileSync(join(data, file), Buffer.alloc(256 * 1_024));
    chownSync(join(data, file), statSync(data).uid, statSync(data).gid);
  };
  return startPostgres({ settings: { ...settings, ...more }, create });
}

const segment = (number: number): string => Math.floor(number).toString(16).toUpperCase().padStart(4, '0');

describe('the end of the IDs', () => {
  /** @returns a primary whose forgotten slot has left it 2,000 IDs */
  async function nearEnd(t: TestContext): Promise<PostgresServer> {
    const first = await startPostgres({ settings });
    t.after(() => first.stop());
    const [row] = await run(
      first,
      'CREATE TABLE t (id int)',
      FORGET,
      'SELECT min(datfrozenxid::text::int) FROM pg_database',
    );
    assert.deepEqual(await found(/^wraparound/, { pg01: first }), []);
    await first.end('SIGINT');
    const next = Number(row?.['min']) + STOP_AGE - 2_000;
    const pg01 = await aged(first, ['-x', String(next)], `pg_xact/${segment(next / 2 ** 20)}`);
    t.after(() => pg01.stop());
    // With a standby, an inspection asks for a transaction ID.
    const pg02 = await startPostgres({ standbyOf: pg01 });
    t.after(() => pg02.stop());
    await eventually(
      async () =>
        (await run(pg01, 'SELECT FROM pg_stat_replication WHERE replay_lsn IS NOT NULL')).length > 0,
    );
    return pg01;
  }

  it(
    'is announced, names the slot, and the advice averts it',
    cures('ids-run-out', async (t: TestContext) => {
      const pg01 = await nearEnd(t);
      const [warning] = await found(/^wraparound$/, { pg01 });
      assert.equal(warning?.weight, 'forbids');
      assert.match(
        warning.text,
        /^only [\d,]+ transaction IDs are left.* held back by the unused replication slot forgotten on pg01/,
      );
      return { site: onServers({ pg01 }), check: () => useIds(pg01, 3_000) };
    }),
  );

  it(
    'stops all writes, and the advice lets PostgreSQL write again',
    cures('transaction-ids-used-up', async (t: TestContext) => {
      const pg01 = await nearEnd(t);
      await assert.rejects(useIds(pg01, 100_000), { code: '54000' });
      const [stop] = await found(/^wraparound-stop$/, { pg01 });
      assert.match(stop?.text ?? '', /refuses all writes.* slot forgotten/);
      return { site: onServers({ pg01 }), check: () => run(pg01, 'INSERT INTO t VALUES (1)') };
    }),
  );

  it('is also announced for multixacts', async (t) => {
    const first = await startPostgres({ settings });
    t.after(() => first.stop());
    await first.end('SIGINT');
    const next = 1_600_000_000;
    const start = (more = {}): Promise<PostgresServer> =>
      aged(first, ['-m', `${next},1`], `pg_multixact/offsets/${segment(next / 2 ** 16)}`, more);
    // With the default, autovacuum could end the fault before the test has seen it.
    const unvacuumed = await start({ autovacuum_multixact_freeze_max_age: '2000000000', autovacuum: 'off' });
    const [warning] = await found(/^wraparound$/, { pg01: unvacuumed }).finally(() => unvacuumed.stop());
    const pg01 = await start();
    t.after(() => pg01.stop());
    assert.match(warning?.text ?? '', /multixact IDs are left/);
    await follow(warning ?? assert.fail(), { pg01 });
    await eventually(async () => (await found(/^wraparound/, { pg01 })).length === 0, { limit: 60_000 });
  });

  it(
    'is also announced for the members of multixacts, which run out first',
    cures('multixact-members-run-out', async (t: TestContext) => {
      const first = await startPostgres({ settings });
      t.after(() => first.stop());
      // The prepared transaction also keeps autovacuum from ending the fault before the test has seen it.
      const lock = 'BEGIN; SELECT FROM t FOR SHARE';
      await run(
        first,
        'CREATE TABLE t AS SELECT 1 AS id',
        `${lock}; PREPARE TRANSACTION 'a'`,
        `${lock}; COMMIT`,
        'CHECKPOINT',
      );
      assert.deepEqual(await found(/^wraparound/, { pg01: first }), []);
      await first.end('SIGINT');
      const next = 3_500_000_000;
      const pg01 = await aged(
        first,
        ['-O', String(next)],
        `pg_multixact/members/${segment(next / 1_636 / 32)}`,
      );
      t.after(() => pg01.stop());
      const [warning] = await found(/^wraparound$/, { pg01 });
      assert.deepEqual([warning?.code, warning?.weight], ['multixact-members-run-out', 'forbids']);
      return { site: onServers({ pg01 }), byHand: () => run(pg01, `COMMIT PREPARED 'a'`) };
    }),
  );
});

describe('what holds back VACUUM', () => {
  let pg01: PostgresServer;
  let pg02: PostgresServer;

  /** No session survives pg_resetwal. So here a thousand transactions count as 1.6 billion. */
  const older = (age: number): number => (age < 1_000 ? age : age + 1.6e9);
  const magnified = (server: ServerCheckup): ServerCheckup => ({
    ...server,
    idAges: server.idAges.map((one) => ({ ...one, age: older(one.age) })),
    slots: server.slots.map((one) => ({ ...one, xminAge: older(one.xminAge) })),
    horizonHolders: server.horizonHolders.map((one) => ({ ...one, xminAge: older(one.xminAge) })),
  });

  /** Lets the holder grow old, expects that the finding names it, and follows the advice. */
  async function cure(cause: RegExp): Promise<void> {
    await useIds(pg01, 1_500);
    let warning: Finding | undefined;
    await eventually(async () => {
      [warning] = await found(/^wraparound$/, { pg01, pg02 }, magnified);
      return cause.test(warning?.text ?? '');
    }).catch(() => assert.match(warning?.text ?? '', cause));
    await follow(warning ?? assert.fail(), { pg01, pg02 });
    await eventually(async () => {
      // At such a low age, VACUUM freezes only on request.
      const [row] = await run(
        pg01,
        'VACUUM FREEZE',
        `SELECT age(datfrozenxid) FROM pg_database WHERE datname = 'postgres'`,
      );
      return Number(row?.['age']) < 1_000;
    });
  }

  before(async () => {
    pg01 = await startPostgres({ settings });
    await run(
      pg01,
      'CREATE TABLE t (id int)',
      FORGET,
      // A slot holds back nothing until a transaction follows it.
      'INSERT INTO t VALUES (0)',
      `SELECT pg_create_physical_replication_slot('streamer', true)`,
    );
    await pg01.end('SIGINT');
    // As after a switchover: the standby has the slots from its time as the primary.
    const old = pg01;
    pg01 = await startPostgres({ settings, create: (data) => copyData(old.data, data) });
    await run(
      pg01,
      'SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots',
      `SELECT pg_create_physical_replication_slot('pg02', true)`,
    );
    const upstream = {
      primary_conninfo: `host=${pg01.folder} port=${pg01.port} user=postgres application_name=pg02`,
    };
    pg02 = await startPostgres({
      settings: { ...settings, ...upstream, primary_slot_name: 'pg02' },
      create: (data) => {
        copyData(old.data, data);
        writeFileSync(join(data, 'standby.signal'), '');
      },
    });
    await old.stop();
    await eventually(
      async () =>
        (await run(pg01, 'SELECT FROM pg_replication_slots WHERE catalog_xmin IS NOT NULL')).length > 0,
    );
  });
  after(async () => {
    await pg02.stop();
    await pg01.stop();
  });

  it('slots that are left on the old primary are named there at once', async () => {
    const left = await found(/^left-slot$/, { pg01, pg02 });
    assert.match(
      left.map(describeFinding).join('\n'),
      /^pg02: .* logical replication slot forgotten .* VACUUM on the primary.*\npg02: .* physical replication slot streamer .* of WAL \(/,
    );
    await follow(left[1] ?? assert.fail(), { pg02 });
    assert.equal((await found(/^left-slot$/, { pg01, pg02 })).length, 1);
  });

  it('a slot behind the feedback of a standby', () =>
    cure(/the feedback of the standby pg02, because of the unused replication slot forgotten on pg02/));

  it('a query behind the feedback of a standby', async () => {
    const client = await pg02.connect();
    client.on('error', () => undefined);
    await client.query(`SET application_name = report; BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM t`);
    await cure(
      /the feedback of the standby pg02, because of the transaction of pid \d+ .*application report\) on pg02/,
    );
  });

  it('an open transaction, and not the snapshots that it makes old', async () => {
    const [writer, reader] = [await pg01.connect(), await pg01.connect()];
    writer.on('error', () => undefined);
    await writer.query('SET application_name = batch; BEGIN; INSERT INTO t VALUES (1)');
    await reader.query('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM t');
    await useIds(pg01, 1_500);
    const [warning] = await found(/^wraparound$/, { pg01, pg02 }, magnified);
    await reader.end();
    assert.match(warning?.text ?? '', /application batch/);
    await cure(/held back by the transaction of pid \d+ .*application batch\) on pg01/);
  });

  it('a prepared transaction, whatever its name', async () => {
    await run(pg01, 'BEGIN', 'INSERT INTO t VALUES (2)', `PREPARE TRANSACTION 'it''s; gone'`);
    await cure(/held back by the prepared transaction E'it/);
  });

  it(
    'a query on a standby, behind the slot of that standby',
    cures('active-slot-lags', async () => {
      const client = await pg02.connect();
      client.on('error', () => undefined);
      await client.query('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM t');
      await useIds(pg01, 1_500);
      const servers = { pg01, pg02 };
      return { site: onServers(servers, () => found(/slot/, servers, magnified)) };
    }),
  );
});
