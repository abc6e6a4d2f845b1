import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { it, type TestContext } from 'node:test';
import { queryOnce, withConnection } from '../../src/adapters/postgres/client/connection.js';
import type { ServerOptions } from '../../src/adapters/postgres/options.js';
import {
  imposeRoles,
  markKept,
  readRoles,
  type RoleScope,
  type RoleState,
} from '../../src/adapters/postgres/roles/role-states.js';
import { firstList } from '../../src/domain/cluster/host-logins.js';
import { inheritRoles } from '../../src/operations/restore/logins/first-roles.js';
import { untilSettled } from '../../src/operations/restore/logins/keep-roles.js';
import { requireWholeWal } from '../../src/operations/restore/logins/kept-wal.js';
import {
  forUndoOf,
  holdRoles,
  lastCommitOf,
  recordedAfter,
} from '../../src/operations/restore/logins/present-roles.js';
import { eventually } from '../support/eventually.js';
import { BINARIES } from './binaries.js';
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
  return { server, local, options, query, impose, role };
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
    rejoined: ['app (former)'],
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
  assert.deepEqual(await past.impose(roles, 'roles'), {
    changed: [],
    created: [],
    dropped: [],
    rejoined: ['app (former)'],
  });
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
  const lists = async () =>
    (await inheritRoles(server.options, server, undefined, false, t.signal)).hostLists;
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

it('a group that is gone passes on its privileges on objects, and no other right', async (t) => {
  const present = 'CREATE ROLE app LOGIN; CREATE ROLE admins SUPERUSER;';
  const past = await serverWith(
    t,
    `${present} CREATE ROLE outer_group SUPERUSER CREATEROLE BYPASSRLS IN ROLE pg_read_all_data;
     CREATE ROLE inner_group CREATEDB IN ROLE outer_group, admins ROLE app; CREATE ROLE owner SUPERUSER;
     CREATE TABLE public.granted (); CREATE TABLE public.secret (); GRANT SELECT ON public.granted TO outer_group`,
  );
  const roles = (await readRoles(past))
    .filter(({ name }) => !/_group$|^owner$/.test(name))
    .map((role) => ({ ...role, groups: [] }));
  assert.deepEqual((await past.impose(roles, 'roles')).rejoined, ['app (inner_group)', 'app (outer_group)']);
  assert.deepEqual(
    await past.query(`SELECT has_table_privilege('app', 'public.granted', 'SELECT') AS granted,
      has_table_privilege('app', 'public.secret', 'SELECT') AS secret,
      bool_or(rolsuper OR rolcreaterole OR rolcreatedb OR rolbypassrls) AS privileged
      FROM pg_roles WHERE pg_has_role('app', oid, 'MEMBER')`),
    [{ granted: true, secret: false, privileged: false }],
  );
  assert.ok((await past.role('owner')).attributes.includes('SUPERUSER'));
});

it('the options of a membership follow, whoever has granted it', async (t) => {
  const roles = 'CREATE ROLE staff; CREATE ROLE boss; CREATE ROLE kept; CREATE ROLE fired;';
  const past = await serverWith(
    t,
    `${roles} GRANT staff TO boss WITH ADMIN OPTION; GRANT staff TO fired; SET ROLE boss; GRANT staff TO kept, fired`,
  );
  const today = await serverWith(t, `${roles} GRANT staff TO boss, kept`);
  const [version] = await today.query('SHOW server_version_num');
  if (Number(version?.['server_version_num']) >= 160_000)
    await today.query('GRANT staff TO kept WITH INHERIT FALSE, SET FALSE');
  await past.impose(await readRoles(today), 'roles');
  const memberships = async (server: typeof past) =>
    (await readRoles(server)).map(({ name, groups }) => [
      name,
      groups.map((one) => ({ ...one, grantors: [] })),
    ]);
  assert.deepEqual(await memberships(past), await memberships(today));
});

it('an undo takes the present roles only if its restore has kept them', async (t) => {
  const server = await serverWith(t, BOTH);
  const taken = async (id: string) => forUndoOf(id, { roles: await readRoles(server), warnings: [] });
  const unmarked = await taken('0123abcd');
  assert.deepEqual([unmarked.roles, unmarked.areLost, unmarked.warnings.length], [undefined, true, 1]);
  await markKept(server, '0123abcd');
  assert.deepEqual(await taken('0123abcd'), { roles: await readRoles(server), warnings: [] });
  assert.equal((await taken('ffffffff')).areLost, true);
});

it('roles that keep changing are imposed once under a hold, and a few times without one', async (t) => {
  const server = await serverWith(t, BOTH);
  let limit = 0;
  const change = () =>
    server
      .query(`SET lock_timeout = '100ms'; ALTER ROLE app CONNECTION LIMIT ${(limit += 1)}`)
      .catch(() => []);
  const endHolds = () =>
    server.query(
      `SELECT pg_terminate_backend(pid, 20000) FROM pg_locks WHERE mode = 'ShareLock' AND relation = 'pg_authid'::regclass`,
    );
  async function settle(lapses: number) {
    let rounds = 0;
    const warnings = await untilSettled({
      hold: async () => {
        await change();
        const hold = await holdRoles(server.options, t.signal);
        t.after(() => hold.destroy());
        return hold;
      },
      read: async () => ({ roles: await readRoles(server), warnings: [] }),
      impose: async () => {
        if ((rounds += 1) <= lapses) await endHolds();
        await change();
        return [];
      },
    });
    await endHolds();
    return [rounds, warnings.map((line) => line.split(': ').at(-1))];
  }
  assert.deepEqual(
    [await settle(0), await settle(1), await settle(Infinity)],
    [
      [1, []],
      [2, []],
      [3, ['app']],
    ],
  );
});

it('roles that cannot be imposed stop only a restore without --force', async (t) => {
  const server = await serverWith(t, BOTH);
  const before = await readRoles(server);
  const last = [...before, { ...(await server.role('app')), name: 'public' }];
  const inherit = (isForced: boolean) => inheritRoles(server.options, server, last, isForced, t.signal);
  await assert.rejects(inherit(false), { code: 'refused' });
  assert.equal((await inherit(true)).notes.length, 2);
  assert.deepEqual(await readRoles(server), before);
});

it('promoted data knows the time of its last commit', async (t) => {
  const primary = await serverWith(t, 'SELECT');
  assert.equal(await lastCommitOf(primary, t.signal), undefined);
  const standby = await startPostgres({ standbyOf: primary.server });
  t.after(() => standby.stop());
  const local = { ...primary.local, socketDir: standby.folder, port: standby.port };
  const query = (sql: string) => queryOnce(local, sql, t.signal);
  const began = Date.now();
  await primary.query('CREATE ROLE late');
  const ended = Date.now();
  await eventually(async () => (await query(`SELECT FROM pg_roles WHERE rolname = 'late'`)).length > 0, {
    limit: 60_000,
  });
  await standby.promote();
  const at = (await lastCommitOf({ query }, t.signal))?.getTime() ?? 0;
  assert.ok(began <= at && at <= ended, `${began} ${at} ${ended}`);
});

it('kept data does not go on in a segment that the archive or the spool has', async (t) => {
  const { server, options, query } = await serverWith(t, 'CREATE ROLE a');
  const [switched] = await query('SELECT pg_walfile_name(pg_switch_wal()) AS name');
  const [current] = await query('CREATE ROLE b').then(() =>
    query('SELECT pg_walfile_name(pg_current_wal_lsn()) AS name'),
  );
  const [whole, last] = [String(switched?.['name']), String(current?.['name'])];
  await server.end('SIGQUIT');
  const member = { ...options, binDir: BINARIES, stateDirectory: server.folder };
  const check = (archived: string | Error) =>
    requireWholeWal(member, server.data, t.signal, {
      place: () => Promise.resolve('repository'),
      inventory: () =>
        archived instanceof Error ? Promise.reject(archived) : Promise.resolve({ archives: ['a'] } as never),
      list: (folder) =>
        Promise.resolve(
          new Map([
            [folder === 'a' ? whole.slice(0, 16) : `${String(archived)}-${'0'.repeat(40)}.zst`, new Date()],
          ]),
        ),
    });
  await check(whole);
  await assert.rejects(check(last), { code: 'refused' });
  await assert.rejects(check(new Error('no repository')), /no repository/);
  mkdirSync(join(server.folder, 'wal-spool'));
  writeFileSync(join(server.folder, 'wal-spool', last), '');
  await assert.rejects(check(whole), { code: 'refused' });
});
