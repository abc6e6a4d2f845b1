import assert from 'node:assert/strict';
import { appendFileSync, copyFileSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { it } from 'node:test';
import { Pauses } from '../../src/adapters/postgres/archive/archive-pauses.js';
import { ENFORCED_SETTINGS, readSettings } from '../../src/adapters/postgres/settings/settings.js';
import { newSecrets } from '../../src/setup/certificates/cluster-secrets.js';
import { restoreFiles, tidyDatabase } from '../../src/setup/hand-back/database.js';
import { places } from '../../src/setup/places.js';
import { createRoles } from '../../src/setup/programs/postgres.js';
import { findExisting } from '../../src/setup/takeover/inspect.js';
import { REVOKE_FROM_PUBLIC } from '../support/hardening.js';
import { start, system, takeOver, TestSystem, tls } from './existing-site.js';

it('the last host gets the bytes of its files back, and keeps the settings that the site has changed since', async (t) => {
  const site = await start(t, tls);
  await site.run(`alter system set wal_log_hints = off; alter system set work_mem = '7MB'`);
  const names = ['postgresql.conf', 'pg_hba.conf'];
  for (const name of names) appendFileSync(site.file(name), Buffer.from('# Gr\xF6\xDFe', 'latin1'));
  const contents = (): readonly Buffer[] => names.map((name) => readFileSync(site.file(name)));
  const original = contents();
  const { postgres, place, takeover } = await takeOver(site);
  const written = {
    ...ENFORCED_SETTINGS,
    wal_sender_timeout: '5000ms',
    synchronous_standby_names: 'pg02',
    lock_timeout: '9s',
  };
  await site.run(
    Object.entries(written)
      .map(([name, value]) => `alter system set ${name} = '${value}'`)
      .join(';'),
  );
  copyFileSync(site.file('PG_VERSION'), site.file('standby.signal'));
  await site.end('SIGINT');
  await restoreFiles(system, { ...newSecrets(postgres, place), takeover });
  assert.deepEqual(contents(), original);
  assert.deepEqual(await readSettings(site.data), {
    work_mem: '7MB',
    wal_log_hints: 'off',
    lock_timeout: '9s',
  });
  assert.ok(!readdirSync(site.data).includes('standby.signal'));
  assert.equal(statSync(site.file('postgresql.auto.conf')).uid, statSync(site.data).uid);
});

it("the last host drops what is pgcm's, resumes the archive, lets commits through, and keeps what is the site's", async (t) => {
  const site = await start(t, { synchronous_standby_names: 'gone', synchronous_commit: 'local' });
  const { postgres, place, takeover } = await findExisting(system, site.data);
  const secrets = { ...newSecrets(postgres, place), takeover };
  await site.run(`create schema pgcm; create role replicator login; create role pgcm login;
    grant execute on function pg_read_binary_file(text) to replicator; create table public.ours (); alter table public.ours owner to pgcm;
    select pg_create_physical_replication_slot(name) from unnest('{pg02,barman}'::text[]) as name;
    alter system set archive_command = 'cp %p /archive'`);
  await site.run(REVOKE_FROM_PUBLIC);
  await createRoles(system, secrets);
  assert.equal(await site.run(`select has_table_privilege('pgcm_proxy', 'pg_roles', 'select')`), 't');
  await site.run(`create role pgcm_host_app1_0123456789abcdef login in role pgcm_proxy;
    create function pgcm.served_clients() returns int language sql as 'select 1'`);
  const admin = await site.connect();
  const pauses = await Pauses.read(site.data);
  pauses.pause('archive_command');
  await pauses.alter({ query: async (text) => (await admin.query<Record<string, string>>(text)).rows });
  await admin.end();

  const notes: string[] = [];
  const withSlots = new TestSystem({ [`${places.state}/slots`]: 'pg02\n' });
  await tidyDatabase({ system: withSlots, secrets, note: (text) => notes.push(text) });
  assert.deepEqual(await readSettings(site.data), {
    archive_command: 'cp %p /archive',
    synchronous_standby_names: '',
  });
  assert.equal(await site.run('select slot_name from pg_replication_slots'), 'barman');
  assert.equal(
    await site.run(`select to_regnamespace('pgcm') is null, to_regclass('public.ours') is null`),
    't|f',
  );
  assert.equal(
    await site.run(`select rolname, rolcanlogin from pg_roles where rolname !~ '^(pg_|postgres)' order by 1`),
    'app|t\npgcm|f',
  );
  assert.match(
    notes.join('\n'),
    /would wait for your standbys \(gone\).*\nThe role pgcm, .* stays: .*some objects depend on it$/,
  );
});
