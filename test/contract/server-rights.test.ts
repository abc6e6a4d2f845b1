import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import { z } from 'zod';
import { hasCode } from '../../src/domain/errors.js';
import { withConnection, type Row } from '../../src/adapters/postgres/client/connection.js';
import { PostgresRouteProbe } from '../../src/adapters/postgres/client/route-probe.js';
import { prepareRunning } from '../../src/adapters/postgres/data/create.js';
import { askMember, readPrimaryWal } from '../../src/adapters/postgres/wal/primary-wal.js';
import { rewind } from '../../src/adapters/postgres/data/rewind.js';
import { keepSlots } from '../../src/adapters/postgres/slots/slots.js';
import { readPrimaryHistory } from '../../src/adapters/postgres/wal/timeline-history.js';
import { eventually } from '../support/eventually.js';
import type { Member } from './server-member.js';
import { diverge, Members } from './server-members.js';
import { becomeServerUser } from './server-process.js';
import { mayReplace } from '../support/permits.js';

becomeServerUser();
const never = new AbortController().signal;

/** A function of the role `app` that fails if anybody calls it. */
const lookalike = (signature: string, result: string): string =>
  `CREATE FUNCTION ${signature} RETURNS ${result} LANGUAGE plpgsql AS $$ BEGIN RAISE 'the code of app ran'; END $$`;

/** The owner of a database may set all of these for every session in it. */
const OWNER_SETTINGS = [
  'role = app',
  'search_path = public, pg_catalog',
  'default_transaction_isolation = serializable',
  'standard_conforming_strings = off',
  'extra_float_digits = -15',
  'statement_timeout = 1',
  'idle_session_timeout = 1',
  'local_preload_libraries = missing',
];

describe('an ordinary role that owns the database postgres', () => {
  let members: Members;
  let primary: Member;
  let standby: Member;
  before(async () => {
    members = await Members.prepare();
  });
  after(() => members.remove());
  beforeEach(async () => {
    ({ old: primary, next: standby } = await members.startPair());
    await primary.ask('CREATE ROLE app LOGIN');
    await primary.ask('ALTER DATABASE postgres OWNER TO app');
  });
  afterEach(() => members.removeAll());

  const asApp = (member: Member, ...statements: readonly string[]): Promise<unknown> =>
    member.ask(`DO $app$ BEGIN SET ROLE app; ${statements.join('; ')}; END $app$`);
  const alterDatabase = (...settings: readonly string[]): readonly string[] =>
    settings.map((setting) => `ALTER DATABASE postgres SET ${setting}`);

  it('its functions do not replace those of PostgreSQL in the queries of pgcm', async () => {
    await asApp(
      primary,
      lookalike('public.unnest(text[])', 'SETOF text'),
      lookalike('public.pg_is_in_recovery()', 'boolean'),
      ...alterDatabase('search_path = public, pg_catalog'),
    );
    await keepSlots(primary.options, ['pg01', 'pg02', 'pg03'], undefined, never);
    assert.equal(await primary.ask('SELECT count(*)::int FROM pg_replication_slots'), 2);
    assert.equal((await readPrimaryWal(standby.options, primary.upstream, never)).timeline, 2);
    const { address, port } = primary.upstream;
    const login = {
      port,
      user: 'replicator',
      database: 'postgres',
      password: primary.options.standbyPassword,
    };
    const probe = new PostgresRouteProbe({ ...login, tls: undefined, keeps: false });
    assert.equal(await probe.takesWrites(address, never), true);
  });

  it('its settings for the database do not reach the sessions of pgcm, not even on a standby', async () => {
    const query = `SELECT current_user::text AS role, 12::float8 AS number, 'a\\b' AS text FROM pg_sleep(0.05)`;
    await asApp(primary, ...alterDatabase(...OWNER_SETTINGS));
    for (const { options } of [primary, standby]) {
      const ask = (sql: string): Promise<readonly Row[]> =>
        withConnection(options.local, 20_000, never, (connection) => connection.query(sql));
      await eventually(async () => (await ask('TABLE pg_db_role_setting')).length > 0);
      assert.deepEqual(await ask(query), [{ role: 'postgres', number: 12, text: 'a\\b' }]);
    }
  });

  it("psql ignores these settings too, and keeps the administrator's options in standby-conninfo", async () => {
    await asApp(primary, ...alterDatabase(...OWNER_SETTINGS));
    const shape = z.object({ role: z.string(), memory: z.string() });
    const fields = { role: 'current_user', memory: `current_setting('work_mem')` };
    for (const given of [`options = '-c work_mem=7MB -c cluster.x=it\\'s'`, 'options=-cwork_mem=7MB']) {
      const standbyConninfo = `${given} ${standby.options.standbyConninfo}`;
      const answer = await askMember(
        { ...standby.options, standbyConninfo },
        primary.upstream,
        shape,
        never,
        fields,
      );
      assert.deepEqual(answer, { role: 'replicator', memory: '7MB' });
    }
  });

  it('its settings for the database do not prevent a rewind', async () => {
    await standby.catchesUpWith(primary);
    await diverge(primary, standby);
    await asApp(standby, ...alterDatabase(...OWNER_SETTINGS));
    await rewind(primary.options, standby.upstream, never, mayReplace);
    assert.match(readFileSync(join(primary.options.dataDirectory, 'backup_label'), 'utf8'), /pg_rewind/);
  });

  it('pgcm neither calls nor adopts a schema pgcm that this role has created', async () => {
    await primary.ask('DROP SCHEMA pgcm CASCADE');
    await asApp(primary, 'CREATE SCHEMA pgcm', lookalike('pgcm.timeline_history()', 'text'));
    assert.equal((await readPrimaryHistory(primary.options.local, never)).history.length, 1);
    await assert.rejects(
      prepareRunning(primary.options, never),
      (error) => hasCode(error, 'refused') && /the role "app" owns/.test(error.message),
    );
    await primary.ask('DROP SCHEMA pgcm CASCADE');
    await asApp(primary, ...alterDatabase('default_transaction_read_only = on'));
    await prepareRunning(primary.options, never);
    assert.equal(await primary.ask('SELECT pgcm.timeline_history() IS NOT NULL', 'pgcm'), true);
  });
});
