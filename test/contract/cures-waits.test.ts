import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { after, before, beforeEach, describe, it, type TestContext } from 'node:test';
import type { Client } from 'pg';
import { cures, type AdviceSite, type Fault } from '../support/advice.js';
import { eventually } from '../support/eventually.js';
import { onCluster } from './advice-sites.js';
import type { NativeCluster } from './native-cluster.js';
import type { NativeMember } from './native-member.js';
import { roles } from './native-mistakes.js';
import { operatedCluster, type OperatedCluster } from './native-operated.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

describe('the advice about commits and jobs that wait', () => {
  let operated: OperatedCluster;
  let cluster: NativeCluster;
  let site: AdviceSite;
  let primary: NativeMember;
  let standby: NativeMember;
  let third: NativeMember;
  before(async () => {
    // Otherwise PostgreSQL would end each of these waits by itself.
    operated = await operatedCluster('max_standby_streaming_delay = -1\n');
    ({ cluster } = operated);
    site = onCluster(cluster);
    await (await cluster.primary()).ask('CREATE TABLE report (); CREATE TABLE sales ()');
  });
  after(() => operated.remove());
  beforeEach(async () => ({ primary, standby, third } = await roles(cluster)));

  async function pgcm(...args: readonly string[]): Promise<void> {
    const { status, stdout, stderr } = await primary.pgcm(...args);
    assert.equal(status, 0, stdout + stderr);
  }

  async function sessionOn(t: TestContext, member: NativeMember): Promise<Client> {
    const client = member.client(0);
    client.on('error', () => undefined);
    await client.connect();
    t.after(() => client.end());
    return client;
  }

  /** Repeats the statement until the test or the session ends. */
  function repeat(client: Client, statement: string): void {
    void (async () => {
      for (;;) await client.query(statement);
    })().catch(() => undefined);
  }

  /** A standby replays this commit only when no query there reads the table. */
  const CHANGE =
    'BEGIN; SET LOCAL synchronous_commit = remote_apply; LOCK report; INSERT INTO sales DEFAULT VALUES; COMMIT; SELECT pg_sleep(0.05)';

  async function withoutSpare(t: TestContext): Promise<void> {
    const { name } = third;
    await pgcm('member', 'set', name, 'priority=0');
    t.after(() => pgcm('member', 'set', name, 'priority=50'));
  }

  async function forgottenQuery(t: TestContext): Promise<Fault> {
    await (await sessionOn(t, standby)).query('BEGIN; TABLE report');
    repeat(await sessionOn(t, primary), CHANGE);
    return { site, says: /\bpid \d+/ };
  }

  /** An old transaction that gives its lock up often enough for the commits to go on. */
  async function frequentQueries(t: TestContext): Promise<Fault> {
    const reader = await sessionOn(t, standby);
    await reader.query('BEGIN; SAVEPOINT unlocked');
    repeat(reader, 'TABLE report; SELECT pg_sleep(0.7); ROLLBACK TO unlocked');
    repeat(await sessionOn(t, primary), CHANGE);
    return { site, says: /\bpid \d+/ };
  }

  it(
    'a query that stops the replay of the only synchronous standby',
    cures('commits-await-replay', async (t: TestContext) => {
      await withoutSpare(t);
      return forgottenQuery(t);
    }),
  );

  it(
    'queries that delay the only synchronous standby',
    cures('slow-standby-kept', async (t: TestContext) => {
      await withoutSpare(t);
      return frequentQueries(t);
    }),
  );

  it('a query that has made another standby synchronous', cures('slow-standby-exchanged', forgottenQuery));

  it(
    'queries that delay the only standby',
    cures('slow-standby-unrivalled', async (t: TestContext) => {
      const spare = third;
      await spare.crash();
      return { ...(await frequentQueries(t)), release: () => spare.start() };
    }),
  );

  it(
    'a job whose member has died',
    cures('operation-lacks-member', async () => {
      const dead = third;
      const { postmaster } = dead;
      const rebuild = primary.pgcm('rebuild', dead.name);
      await eventually(() => !existsSync(`/proc/${postmaster}`), { limit: 60_000, every: 5 });
      await dead.crash();
      return { site, take: [-1], release: () => dead.start(), check: () => rebuild };
    }),
  );
});
