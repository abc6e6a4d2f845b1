import assert from 'node:assert/strict';
import { chmodSync, existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, it } from 'node:test';
import { hasCode } from '../../src/domain/errors.js';
import type { ControlFile, TimelineSwitch } from '../../src/domain/postgres.js';
import { readControlFile } from '../../src/adapters/postgres/data/control-file.js';
import { readLocalHistory, readPrimaryHistory } from '../../src/adapters/postgres/wal/timeline-history.js';
import { eventually } from '../support/eventually.js';
import { blocksIn, sectionOf } from '../support/manual.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

const never = new AbortController().signal;
const timeout = 10_000;

const control = (server: PostgresServer): Promise<ControlFile> =>
  readControlFile(server.data, { binDir: '', timeout }, never);

const options = (server: PostgresServer, user = 'postgres') => ({
  socketDir: '127.0.0.1',
  port: server.port,
  user,
  database: 'postgres',
  password: undefined,
  timeout,
});

/** An old primary has diverged if it has WAL that the new primary does not have. */
describe('how pgcm finds out whether an old primary has diverged', () => {
  const servers: PostgresServer[] = [];
  afterEach(async () => {
    for (const server of servers.splice(0)) await server.stop();
  });

  /** Starts a primary, and a standby that streams from it. */
  const pair = async (): Promise<readonly [PostgresServer, PostgresServer]> => {
    const primary = await startPostgres();
    servers.push(primary);
    const standby = await startPostgres({ standbyOf: primary });
    servers.push(standby);
    await sql(primary, 'CREATE TABLE t (n int)');
    await eventually(async () => (await streaming(primary)) === 1);
    return [primary, standby];
  };

  /** Returns the WAL position at which `timeline` ended. Reads it from the timeline history of the new primary. */
  const left = async (primary: PostgresServer, timeline: number): Promise<TimelineSwitch> => {
    const { history } = await readPrimaryHistory(options(primary), never);
    return (
      history.find((one) => one.timeline === timeline) ??
      assert.fail(`the history of the new primary does not show where timeline ${timeline} ended`)
    );
  };

  it('the old primary has not diverged if its last checkpoint is before the timeline switch', async () => {
    const [old, standby] = await pair();
    assert.equal((await control(old)).state, 'in production');
    await old.end('SIGINT');
    await standby.promote();
    const file = await control(old);
    const primary = await readPrimaryHistory(options(standby), never);
    assert.equal(file.state, 'shut down');
    assert.equal(file.timeline, 1);
    assert.equal(file.systemIdentifier, primary.systemIdentifier);
    assert.equal(primary.timeline, 2);
    assert.deepEqual(primary.history, [await left(standby, 1)]);
    assert.ok(file.checkpoint < (await left(standby, 1)).position);
    assert.deepEqual(await readLocalHistory(old.data, 1, timeout, never), []);
    assert.deepEqual(await readLocalHistory(standby.data, 2, timeout, never), primary.history);
    assert.equal(
      await readLocalHistory(standby.data, 3, timeout, never),
      undefined,
      'the history file of timeline 3 must not exist',
    );
  });

  it('the old primary has diverged if its last checkpoint never reached the standby', async () => {
    const [old, standby] = await pair();
    // From now on, the standby receives nothing, and the old primary continues to write.
    await sql(standby, "ALTER SYSTEM SET primary_conninfo = ''");
    await sql(standby, 'SELECT pg_reload_conf()');
    await eventually(async () => (await streaming(old)) === 0);
    await sql(old, 'INSERT INTO t VALUES (1)');
    await old.end('SIGINT');
    await standby.promote();
    const file = await control(old);
    assert.equal(file.state, 'shut down');
    assert.ok(file.checkpoint >= (await left(standby, 1)).position);
  });

  it('pgcm cannot tell whether a crashed primary has diverged: its control file still says "in production"', async () => {
    const [old, standby] = await pair();
    await old.end('SIGQUIT');
    await standby.promote();
    assert.equal((await control(old)).state, 'in production');
  });

  it('a role that lacks EXECUTE on pgcm.timeline_history() gets an error that names the function', async () => {
    const [old, standby] = await pair();
    await sql(old, 'CREATE ROLE plain LOGIN');
    await sql(old, 'CREATE ROLE pgcm LOGIN');
    for (const statement of timelineHistoryFunction) await sql(old, statement);
    await old.end('SIGINT');
    await standby.promote();
    const expected = await readPrimaryHistory(options(standby), never);
    assert.deepEqual(await readPrimaryHistory(options(standby, 'pgcm'), never), expected);
    await assert.rejects(
      readPrimaryHistory(options(standby, 'plain'), never),
      (e) => hasCode(e, 'refused') && /pgcm\.timeline_history\(\).*docs\/manual-setup\.md/.test(e.message),
    );
  });

  it('reading the timeline history returns an empty list on timeline 1, and fails on a standby', async () => {
    const [primary, standby] = await pair();
    const { history, timeline } = await readPrimaryHistory(options(primary), never);
    assert.deepEqual([timeline, history], [1, []]);
    await assert.rejects(
      readPrimaryHistory(options(standby), never),
      (e) => hasCode(e, 'refused') && /is in recovery/.test(e.message),
    );
  });

  it('reading the control file fails if it is corrupt, or if PG_VERSION is missing', async () => {
    const server = await startPostgres();
    servers.push(server);
    await server.end('SIGINT');
    writeFileSync(join(server.data, 'global', 'pg_control'), Buffer.alloc(8192));
    await assert.rejects(control(server), (e) => hasCode(e, 'invalid-answer', 'unavailable'));
    rmSync(join(server.data, 'PG_VERSION'));
    await assert.rejects(
      control(server),
      (e) => hasCode(e, 'unavailable') && !e.retryable && e.message.includes('PG_VERSION'),
    );
    assert.ok(existsSync(server.data));
    chmodSync(server.data, 0o700);
    await assert.rejects(readControlFile('relative', { binDir: '', timeout }, never), (e) =>
      hasCode(e, 'usage'),
    );
  });
});

/** The SQL of the manual that creates pgcm.timeline_history(). The tests create the role themselves. */
const [, ...timelineHistoryFunction] = (
  blocksIn(sectionOf('docs/manual-setup.md', 'The role for supervise'))[0] ?? ''
).split(';\n');

async function sql(server: PostgresServer, statement: string): Promise<readonly Record<string, unknown>[]> {
  const client = await server.connect();
  try {
    return (await client.query<Record<string, unknown>>(statement)).rows;
  } finally {
    await client.end();
  }
}

async function streaming(server: PostgresServer): Promise<number> {
  const rows = await sql(
    server,
    "SELECT count(*)::int AS n FROM pg_stat_replication WHERE state = 'streaming'",
  );
  return Number(rows[0]?.['n']);
}
