import assert from 'node:assert/strict';
import { it, type TestContext } from 'node:test';
import { queryOnce, withConnection } from '../../src/adapters/postgres/client/connection.js';
import type { ServerOptions } from '../../src/adapters/postgres/options.js';
import {
  imposeRoles,
  readRoles,
  type RoleScope,
  type RoleState,
} from '../../src/adapters/postgres/roles/role-states.js';
import { firstList } from '../../src/domain/cluster/host-logins.js';
import { inheritRoles } from '../../src/operations/restore/logins/first-roles.js';
import { holdRoles, recordedAfter } from '../../src/operations/restore/logins/present-roles.js';
import { startPostgres } from './postgres-server.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

async function serverWith(t: TestContext, sql: string, settings = {}) {
  const server = await startPostgres({ settings });
  t.after(() => server.stop());
  const place = { socketDir: server.folder, port: server.port, user: 'postgres', database: 'postgres' };
  const local = { ...place, password: undefined, timeout: 60_000 };
  const options = { local, standbyUser: 'replicator' } as ServerOptions;
  const query = (text: string) => queryOnce(local, text, t.signal);
  await query(sql);
  const impose = (roles: readonly RoleState[], scope: RoleScope) =>
    withConnection(local, 60_000, t.signal, (session) => imposeRoles(session, roles, scope, options));
  const role = async (name: string) =>
    (await readRoles({ query })).find((one) => one.name === name) ?? assert.fail(name);
  return { local, options, query, impose, role };
}

const ODD = `"Gr$$ ü'\\""x"`;
const BOTH = `
  CREATE ROLE readers; CREATE ROLE writers; CREATE ROLE replicator LOGIN REPLICATION PASSWORD 'old';
  CREATE ROLE app LOGIN CREATEDB PASSWORD 'leaked' IN ROLE writers; CREATE ROLE same LOGIN VALID UNTIL '2040-01-01 00:00Z';`;
const PAST = `${BOTH}
  CREATE ROLE former; GRANT former TO app; CREATE ROLE leaver LOGIN PASSWORD 'tea'; CREATE TABLE public.t (); ALTER TABLE public.t OWNER TO leaver;
  COMMENT ON ROLE leaver IS 'pgcm database: reports, revision 3'; ALTER DATABASE postgres SET default_transaction_read_only = on`;
const TODAY = `${BOTH}
  ALTER ROLE app NOLOGIN NOCREATEDB PASSWORD NULL; REVOKE writers FROM app; GRANT readers TO app WITH ADMIN OPTION;
  ALTER ROLE replicator NOREPLICATION PASSWORD 'new';
  CREATE ROLE ${ODD} LOGIN PASSWORD 'new' CONNECTION LIMIT 7 VALID UNTIL '2041-02-03 04:05:06.7Z' IN ROLE app, pg_monitor;
  COMMENT ON ROLE ${ODD} IS 'it''s \\'; ALTER ROLE ${ODD} SET role = app;
  ALTER ROLE ${ODD} IN DATABASE postgres SET search_path = "a, b", public`;
const NEW = `Gr$$ ü'\\"x`;

it("old data gets today's roles, and keeps the objects of those that are gone", async (t) => {
  const past = await serverWith(t, PAST, { timezone: 'Asia/Tokyo' });
  const today = await serverWith(t, TODAY);
  const roles = await readRoles(today);

  assert.deepEqual(await past.impose(roles, 'roles'), {
    changed: ['app', 'replicator'],
    created: [NEW],
    dropped: ['leaver'],
  });
  assert.deepEqual(await past.role(NEW), await today.role(NEW));
  const [app, leaver, replicator] = [
    await past.role('app'),
    await past.role('leaver'),
    await past.role('replicator'),
  ];
  assert.deepEqual([app.hash, app.attributes], [null, ['INHERIT']]);
  assert.deepEqual(
    app.groups.map(({ group, admin }) => [group, admin]),
    [
      ['former', false],
      ['readers', true],
    ],
  );
  assert.deepEqual(
    [leaver.hash, leaver.attributes, leaver.comment],
    [null, ['INHERIT'], 'pgcm database: reports'],
  );
  assert.deepEqual(await past.query(`SELECT tableowner FROM pg_tables WHERE tablename = 't'`), [
    { tableowner: 'leaver' },
  ]);
  assert.equal(replicator.hash, (await today.role('replicator')).hash);
  assert.ok(replicator.attributes.includes('REPLICATION'));
  assert.deepEqual(await past.impose(roles, 'roles'), { changed: [], created: [], dropped: [] });
});

it("a refresh keeps the clone's logins, and takes production's rights", async (t) => {
  const [production, clone] = [await serverWith(t, PAST), await serverWith(t, TODAY)];
  const [before, leaver] = [await production.role('app'), await production.role('leaver')];
  await production.impose(await readRoles(clone), 'logins');
  assert.deepEqual(await production.role('app'), {
    ...before,
    hash: null,
    attributes: ['INHERIT', 'CREATEDB'],
  });
  assert.deepEqual(
    [await production.role('leaver'), await production.role(NEW)],
    [leaver, await clone.role(NEW)],
  );
});

it('a change of a password waits while the roles are held, and a login does not', async (t) => {
  const { options, query } = await serverWith(t, BOTH);
  const change = () => query(`SET lock_timeout = '100ms'; ALTER ROLE app PASSWORD 'new'`);
  const hold = await holdRoles(options, t.signal);
  await assert.rejects(change(), /lock timeout/);
  hold.destroy();
  await query(`ALTER ROLE app PASSWORD 'new'`);
});

it("a new cluster's hosts get the lists of the old ones, and no privileged role by their name", async (t) => {
  const host = (name: string, list: readonly string[], end = '0'): string => {
    const role = `pgcm_host_${name}_${end.repeat(16)}`;
    return `CREATE ROLE ${role}; COMMENT ON ROLE ${role} IS '${JSON.stringify(list)}';`;
  };
  const server = await serverWith(
    t,
    `CREATE ROLE migrator LOGIN CREATEROLE; ${host('pg01', ['*', 'migrator'])}`,
  );
  const lists = async () => (await inheritRoles(server.options, server, undefined, t.signal)).hostLists;
  assert.deepEqual(firstList('app', 'any', await lists()), ['*']);

  await server.query(host('shop_1', ['shop', 'migrator']) + host('shop_1', ['*'], 'f'));
  const found = await lists();
  assert.deepEqual(
    [
      firstList('app', 'Shop-1', found),
      firstList('app', 'pg01', found),
      firstList('app', 'new', found),
      firstList('database', 'new', found),
    ],
    [['shop'], ['*'], [], ['*']],
  );
});

it('roles from the repository count only if they are newer than the data', () => {
  const site = { rules: {}, roles: { since: '2030-01-01T12:00:00.000Z', all: [] } };
  const at = (time: string) => recordedAfter(site, new Date(`2030-01-01T${time}Z`));
  assert.deepEqual(
    [at('11:59'), at('12:01'), recordedAfter({ rules: {} }, undefined)],
    [[], undefined, undefined],
  );
});
