import assert from 'node:assert/strict';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import { checkServer } from '../../src/adapters/postgres/checkup/server-checkup.js';
import { inspectPostgres } from '../../src/adapters/postgres/client/inspect.js';
import { askClients } from '../../src/adapters/postgres/client/clients.js';
import { withConnection, type Connection } from '../../src/adapters/postgres/client/connection.js';
import { PostgresRouteProbe } from '../../src/adapters/postgres/client/route-probe.js';
import { rewind } from '../../src/adapters/postgres/data/rewind.js';
import { readLoginRules } from '../../src/adapters/postgres/rehearsal/login-rules.js';
import { LocalTrials } from '../../src/adapters/postgres/rehearsal/local.js';
import { keepSettings } from '../../src/adapters/postgres/settings/keep-settings.js';
import { glanceAtLogins, loginMarks } from '../../src/adapters/postgres/roles/login-marks.js';
import { whyRefused } from '../../src/adapters/postgres/roles/refusals.js';
import { askingIn, askNames, glanceAtRules } from '../../src/adapters/postgres/roles/site-rules.js';
import { grantMissing } from '../../src/adapters/postgres/settings/privileges.js';
import { keepSlots } from '../../src/adapters/postgres/slots/slots.js';
import { readPrimaryWal } from '../../src/adapters/postgres/wal/primary-wal.js';
import { REVOKE_FROM_PUBLIC } from '../support/hardening.js';
import { mayReplace } from '../support/permits.js';
import type { Member } from './server-member.js';
import { diverge, Members } from './server-members.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();
const never = new AbortController().signal;

describe("the privileges of pgcm's roles on a hardened server", () => {
  let members: Members;
  let primary: Member;
  let standby: Member;
  before(async () => {
    members = await Members.prepare();
  });
  after(() => members.remove());
  beforeEach(async () => {
    ({ old: primary, next: standby } = await members.startPair());
  });
  afterEach(() => members.removeAll());

  const connected = <T>(work: (connection: Connection) => Promise<T>, login = {}): Promise<T> =>
    withConnection({ ...primary.options.local, ...login }, 20_000, never, work);
  const grant = (connection: Connection): Promise<readonly string[]> =>
    grantMissing(connection, 'replicator');
  const keep = (hearsEtcd = true): Promise<void> =>
    connected((one) =>
      keepSettings(
        primary.options,
        one,
        { role: 'primary', hearsEtcd },
        { isGuarded: false, log: members.log },
      ),
    );

  it('a cluster of an earlier release gets what slots, a copy and a rewind need', async () => {
    await primary.ask('REVOKE ALL ON DATABASE postgres FROM replicator, pgcm');
    await primary.ask(REVOKE_FROM_PUBLIC);
    await keep(false);
    await assert.rejects(
      readPrimaryWal(standby.options, primary.upstream, never),
      /CONNECT|permission denied/,
    );
    await keep();
    assert.deepEqual(await connected(grant), []);
    await keepSlots(standby.options, ['pg02', 'pg03'], primary.upstream, never);
    await primary.ask(`SELECT pg_create_physical_replication_slot('pg03')`);
    await members.add('pg03', primary);
    await standby.catchesUpWith(primary);
    await diverge(primary, standby);
    await rewind(primary.options, standby.upstream, never, mayReplace);
  });

  it("the proxy's role gets only what it needs, and a role that only has its name gets nothing", async () => {
    await primary.ask(`CREATE ROLE pgcm_proxy LOGIN PASSWORD 'secret'`);
    await primary.ask(
      `CREATE FUNCTION pgcm.clients(OUT name text, OUT secret text) LANGUAGE sql AS $$ SELECT 'a', 'b' $$`,
    );
    await primary.ask(REVOKE_FROM_PUBLIC);
    assert.doesNotMatch((await connected(grant)).join(), /pgcm_proxy/);
    await primary.ask('GRANT USAGE ON SCHEMA pgcm TO pgcm_proxy');
    await keep();
    const { address, port } = primary.upstream;
    const login = {
      socketDir: address,
      port,
      user: 'pgcm_proxy',
      password: 'secret',
      database: 'postgres',
      tls: undefined,
    };
    const takesWrites = () =>
      new PostgresRouteProbe({ ...login, timeout: 20_000 }).takesWrites(address, never);
    assert.equal(await takesWrites(), true);
    // The proxy of release 0.3.0 did not use this function, and a primary of that release does not grant it.
    await primary.ask('REVOKE ALL ON FUNCTION pg_backend_pid FROM pgcm_proxy');
    assert.equal(await takesWrites(), true);
    assert.match((await connected(grant)).join(), /pg_backend_pid\(\) TO pgcm_proxy/);
    await connected(async (proxy) => {
      assert.deepEqual(await askClients(proxy), [{ name: 'a', secret: 'b' }]);
      const [rule] = await readLoginRules(proxy, [{ user: 'pgcm', database: 'template1' }]);
      assert.ok(rule?.whyClosed);
      assert.ok((await glanceAtLogins(proxy)).rollbacks.has('postgres'));
      assert.ok((await loginMarks(proxy)).roles.has('pgcm'));
      assert.ok((await glanceAtRules(askingIn(proxy), true)).catalogs);
      const ofGroup = {
        type: 'host',
        databases: ['all'],
        users: ['+pgcm'],
        address: 'all',
        netmask: '',
        method: 'md5',
      };
      assert.deepEqual((await askNames(askingIn(proxy), [ofGroup]))?.members.get('pgcm'), new Set(['pgcm']));
      assert.equal((await whyRefused(proxy, ['postgres'])).roles[0]?.cause, 'superuser');
      await assert.rejects(proxy.query('TABLE pg_stat_activity'), /permission denied/);
    }, login);
  });

  it('the role pgcm can monitor the server', async () => {
    const login = { ...primary.options.local, user: 'pgcm' };
    const inspect = (): Promise<unknown> => connected((one) => inspectPostgres(one, 'pg01', never), login);
    await primary.ask('REVOKE ALL ON ALL TABLES IN SCHEMA pg_catalog FROM PUBLIC');
    await assert.rejects(inspect(), /permission denied/);
    await keep();
    await inspect();
    await checkServer(login, false, never);
  });

  it('the rehearsal names what is missing, and the grant needs no standby or writable default', async () => {
    const failures = async (): Promise<readonly string[]> =>
      (await new LocalTrials(primary.options).run('some', 1, never)).failures.map(({ why }) => why);
    await primary.ask('REVOKE ALL ON DATABASE postgres FROM PUBLIC');
    assert.deepEqual(await failures(), []);
    await primary.ask('REVOKE ALL ON pg_tablespace FROM PUBLIC');
    assert.deepEqual(await failures(), [
      "pgcm's own roles lack privileges: GRANT SELECT ON pg_tablespace TO replicator",
    ]);
    await primary.ask('ALTER DATABASE postgres SET default_transaction_read_only = on');
    await primary.ask(`ALTER SYSTEM SET synchronous_standby_names = 'gone'`);
    await primary.ask('SELECT pg_reload_conf()');
    await connected(grant);
    assert.deepEqual(await failures(), []);
  });

  it('the regular check does not wait for a lock on the shared catalogs', async () => {
    await connected(async (kept) => {
      await grant(kept);
      await connected(async (locker) => {
        await locker.query('BEGIN; LOCK pg_database, pg_authid, pg_auth_members');
        assert.deepEqual(await grant(kept), []);
      });
    });
  });
});
