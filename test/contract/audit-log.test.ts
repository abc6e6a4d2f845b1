import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { Client } from 'pg';
import { withConnection } from '../../src/adapters/postgres/client/connection.js';
import { quietSettings } from '../../src/adapters/postgres/roles/host-roles.js';
import { forever } from './etcd-support.js';
import { POSTGRES_PORT, type NativeMember } from './native-member.js';
import { roles, until } from './native-mistakes.js';
import { operatedCluster, type OperatedCluster } from './native-operated.js';
import { becomeServerUser } from './server-process.js';

export const needsPackages = 'test/contract/slow-queries.txt';

becomeServerUser();

const AUDIT = `
shared_preload_libraries = pgaudit
pgaudit.log = all
log_connections = on
log_statement = all
log_min_duration_statement = 0
log_replication_commands = on
log_line_prefix = '@@%u: '
`;

/** Longer than the rounds of the settings, the logins and the slots. */
const SPAN = 15_000;

describe("PostgreSQL's log, with the settings of an audit", () => {
  let site: OperatedCluster;
  let primary: NativeMember, standby: NativeMember;
  before(async () => {
    site = await operatedCluster(AUDIT, undefined, { members: 2 });
    ({ primary, standby } = await roles(site.cluster));
  });
  after(() => site.remove());

  /** @returns a function for the entries from now on */
  function follow({ folder }: NativeMember): () => string[] {
    const text = (): string => readFileSync(join(folder, 'postgresql.log'), 'utf8');
    const { length } = text();
    return () => text().slice(length).split('@@').slice(1);
  }
  const statements = (entries: readonly string[], role: string): string[] =>
    entries.filter((one) => new RegExp(`^${role}: LOG: +(statement|execute|AUDIT)`).test(one));

  it('has no regular read of pgcm supervise, and fewer than 15 entries a second', async (test) => {
    const logs = [primary, standby].map(follow);
    await sleep(SPAN);
    for (const entries of logs.map((read) => read())) {
      test.diagnostic(`${entries.length} entries in ${SPAN} ms`);
      // These change something. An inspection takes a transaction ID, to make the standbys reply.
      const expected =
        /(RE)?SET (log_|pgaudit)|pg_replication_slot_advance|pg_logical_emit_message|pg_current_xact_id|MISC,(BEGIN|SET|COMMIT)/;
      assert.deepEqual(
        statements(entries, 'postgres').filter((one) => !expected.test(one)),
        [],
      );
      assert.ok(entries.length < 0.015 * SPAN, entries.join(''));
    }
  });

  it('has the changes that pgcm makes in the same sessions', async () => {
    const [ofPrimary, ofStandby] = [follow(primary), follow(standby)];
    await primary.ask('ALTER SYSTEM RESET fsync');
    await standby.ask(`SELECT pg_drop_replication_slot('${primary.name}')`);
    for (const [read, change] of [
      [ofPrimary, /statement: ALTER SYSTEM SET fsync/],
      [ofPrimary, /AUDIT: .*ALTER SYSTEM SET fsync/],
      [ofPrimary, /statement: SELECT pg_reload_conf/],
      [ofStandby, /execute .*pg_create_physical_replication_slot/],
    ] as const)
      await until(site.cluster, String(change), () => Promise.resolve(change.test(read().join(''))));
  });

  it('has a whole transaction that fails, and no password that a session has protected', async () => {
    const read = follow(primary);
    const local = { socketDir: primary.folder, port: POSTGRES_PORT, user: 'postgres', database: 'postgres' };
    await withConnection({ ...local, password: undefined, timeout: 30_000 }, 30_000, forever, async (one) => {
      await Promise.all(['SELECT 101', 'CREATE ROLE first', 'SELECT 102'].map((sql) => one.query(sql)));
      await one.query('BEGIN');
      await assert.rejects(one.query('SELECT 103 / 0'));
      await one.query('ROLLBACK');
      await one.query(`SET log_statement = none; SET log_min_duration_statement = -1`);
      await one.query('SELECT 104');
      await one.query(`ALTER ROLE first PASSWORD 'unlogged'`);
    });
    const text = read().join('');
    assert.match(text, /statement: CREATE ROLE first[^]*statement: SELECT 103[^]*statement: ROLLBACK/);
    assert.doesNotMatch(text, /SELECT 10[12]|unlogged/);
  });

  it("has the writes of the proxies' role, but not its reads", async () => {
    await primary.ask(
      `DO $$ BEGIN CREATE ROLE pgcm_proxy LOGIN PASSWORD 'x'; ${quietSettings('pgcm_proxy')} END $$`,
    );
    const read = follow(primary);
    const client = new Client({
      host: primary.address,
      user: 'pgcm_proxy',
      password: 'x',
      database: 'postgres',
    });
    await client.connect();
    await client.query('SELECT pg_is_in_recovery()');
    await client.query('CREATE TEMP TABLE t ()');
    await client.end();
    const logged = statements(read(), 'pgcm_proxy');
    assert.deepEqual(
      logged.map((one) => one.includes('CREATE TEMP')),
      [true, true],
    );
  });
});
