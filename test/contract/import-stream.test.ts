import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { eventually } from '../support/eventually.js';
import { ImportPair } from './import-pair.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

/** Each is a table, and a way to lose its replica identity. */
const LOSSES = {
  column_gone: 'ALTER TABLE column_gone DROP id',
  deferring: 'ALTER TABLE deferring DROP CONSTRAINT deferring_pkey, ADD PRIMARY KEY (id) DEFERRABLE',
  index_gone: `CREATE UNIQUE INDEX once ON index_gone (id); ALTER TABLE index_gone REPLICA IDENTITY USING INDEX once; DROP INDEX once`,
  key_gone: 'ALTER TABLE key_gone DROP CONSTRAINT key_gone_pkey',
  turned_off: 'ALTER TABLE turned_off REPLICA IDENTITY NOTHING',
};

const SCHEMA = `
  ${[...Object.keys(LOSSES), 'notes', 'orders', 'heavy'].map((name) => `CREATE TABLE ${name} (id int PRIMARY KEY, n int); INSERT INTO ${name} VALUES (1, 1);`).join('')}
  ALTER TABLE heavy ADD pad text, SET (fillfactor = 10); INSERT INTO heavy SELECT generate_series(100, 2600), 1, repeat('x', 900);
  CREATE SCHEMA "Büro"; CREATE TABLE "Büro".desks (id int PRIMARY KEY); CREATE TYPE mood AS ENUM ('fine'); ALTER TABLE orders ADD m mood`;

const renamedAndBack = (id: number): string =>
  `ALTER TABLE notes RENAME TO remarks; INSERT INTO remarks VALUES (${id}); ALTER TABLE remarks RENAME TO notes; INSERT INTO orders VALUES (${id})`;

const brought = (said: string): string =>
  [...said.matchAll(/^bringing .* in shop: (.*)/gm)].map(([, names]) => names).join('; ');

describe('the stream of an import, where PostgreSQL logs nothing', () => {
  let pair: ImportPair;
  before(async () => {
    pair = await ImportPair.start({ log_min_messages: 'panic', wal_retrieve_retry_interval: '300ms' });
    pair.psql(SCHEMA);
    await copy();
  });
  after(() => pair.stop());

  async function copy(): Promise<string> {
    const said = await pair.run('copy');
    assert.match(said, /^done/);
    pair.assertEqualDumps();
    return said;
  }

  const dryRun = (action: string): Promise<string> =>
    pair.run(action, 'dry-run', 'one-way', 'accept-new-types');

  const holds = (side: 'source' | 'cluster', sql: string): Promise<unknown> =>
    eventually(async () => (await pair.ask(side, sql)) === true, { limit: 60_000, every: 200 });

  it('lets go of each table that loses its replica identity, whatever is locked, and renews it later', async () => {
    const names = Object.keys(LOSSES).map((name) => `public.${name}`);
    pair.psql(Object.values(LOSSES).join(';'));
    for (const name of names) assert.throws(() => pair.psql(`DELETE FROM ${name}`), /replica identity/);
    const locker = await pair.source.connect('shop');
    await locker.query('BEGIN; LOCK key_gone, notes; INSERT INTO notes VALUES (-1)');
    const trouble = await pair.trouble();
    await locker
      .query('INSERT INTO notes VALUES (-2); DELETE FROM key_gone; COMMIT')
      .finally(() => locker.end());
    assert.ok(trouble?.includes(`replica identity on the source: ${names.join(', ')}.`), trouble);
    for (const name of names) pair.psql(`DELETE FROM ${name}`);
    pair.psql('INSERT INTO orders VALUES (2)');
    await holds('cluster', 'SELECT true FROM orders WHERE id = 2');

    pair.psql(`ALTER TABLE column_gone REPLICA IDENTITY FULL; ALTER TABLE deferring DROP CONSTRAINT deferring_pkey, ADD PRIMARY KEY (id);
      ALTER TABLE index_gone REPLICA IDENTITY DEFAULT; ALTER TABLE key_gone ADD PRIMARY KEY (id); ALTER TABLE turned_off REPLICA IDENTITY DEFAULT`);
    assert.match((await pair.trouble()) ?? '', /no longer replicates.*turned_off/);
    assert.match(await dryRun('switch'), /^refused.*turned_off/);
    assert.equal(brought(await copy()), names.join(', '));
    assert.equal(await pair.trouble(), '');
  });

  it('gets past a table and a schema that were renamed, and renamed back', async () => {
    pair.psql(`INSERT INTO heavy VALUES (3); ${renamedAndBack(3)};
      ALTER SCHEMA "Büro" RENAME TO office; INSERT INTO office.desks VALUES (1); ALTER SCHEMA office RENAME TO "Büro"`);
    assert.match(
      await dryRun('switch'),
      /^refused.*public\.remarks, but the cluster has no table of that name.*pgcm import copy/,
    );
    assert.equal(brought(await copy()), '"Büro".desks, public.notes');
  });

  it('gets past a rejected row, and keeps a larger table of that transaction', async () => {
    pair.psql(`INSERT INTO notes VALUES (4); ALTER TYPE mood RENAME VALUE 'fine' TO 'well';
      BEGIN; INSERT INTO heavy VALUES (4); INSERT INTO orders VALUES (4, 4, 'well'); COMMIT; ALTER TYPE mood RENAME VALUE 'well' TO 'fine'`);
    const said = await copy();
    assert.match(said, /rejects a transaction that changes public\.heavy, public\.orders/);
    assert.equal(brought(said), 'public.orders');
  });

  it('keeps all tables while the source turns the workers away', async () => {
    await pair.ask('cluster', 'ALTER SUBSCRIPTION pgcm_import DISABLE');
    await holds('source', 'SELECT NOT bool_or(active) FROM pg_replication_slots');
    pair.psql('INSERT INTO notes VALUES (5)');
    const locker = await pair.cluster.connect('shop');
    await locker.query('BEGIN; LOCK notes IN SHARE MODE');
    const disturb = async (): Promise<void> => {
      const waiting = `FROM pg_stat_subscription JOIN pg_locks USING (pid) WHERE NOT granted`;
      await holds('cluster', `SELECT true ${waiting}`);
      await pair.ask('source', 'ALTER ROLE mover NOREPLICATION');
      await pair.ask('cluster', `SELECT pg_terminate_backend(pid) ${waiting}`);
      await locker.end();
      await delay(14_000);
      await pair.ask('source', 'ALTER ROLE mover REPLICATION');
    };
    const [said] = await Promise.all([copy(), disturb()]);
    assert.equal(brought(said), '');
  });

  it('says why a table cannot be copied', async () => {
    pair.psql(`CREATE FUNCTION passes() RETURNS bool LANGUAGE sql AS 'SELECT true';
      CREATE TABLE bad (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY CHECK (passes()), twice int GENERATED ALWAYS AS (id * 2) STORED, note text);
      INSERT INTO bad (note) VALUES ('a "b", c'); CREATE OR REPLACE FUNCTION passes() RETURNS bool LANGUAGE sql AS 'SELECT false'`);
    assert.match(
      await pair.run('copy'),
      /^stopped.*rows of public\.bad: .*violates check constraint "bad_check"/,
    );
    assert.equal(await pair.ask('source', 'SELECT count(*) FROM pg_replication_slots'), '1');
    pair.psql('ALTER TABLE bad DROP CONSTRAINT bad_check');
    assert.equal(brought(await copy()), 'public.bad');
  });

  it('copies a table again if the source gives up its slot, and names the setting the second time', async () => {
    const set = (value: string): void =>
      pair.psql(`ALTER SYSTEM SET max_slot_wal_keep_size = ${value}; SELECT pg_reload_conf()`, 'postgres');
    const loseSlot = async (): Promise<void> => {
      const slot = `FROM pg_replication_slots WHERE slot_name ~ '_sync_' AND wal_status <> 'lost'`;
      await holds('source', `SELECT true ${slot} AND confirmed_flush_lsn IS NOT NULL`);
      const first = String(await pair.ask('source', `SELECT restart_lsn::text ${slot}`));
      while ((await pair.ask('source', `SELECT true ${slot} AND restart_lsn = '${first}'`)) === true) {
        pair.psql('UPDATE notes SET n = n; SELECT pg_switch_wal(); CHECKPOINT', 'postgres');
        await delay(1_000);
      }
    };
    pair.psql(`CREATE FUNCTION waits() RETURNS bool LANGUAGE plpgsql AS $$ BEGIN
        WHILE EXISTS (SELECT FROM pg_roles WHERE rolname = 'waiting') LOOP PERFORM pg_sleep(0.1); END LOOP; RETURN true; END $$;
      CREATE TABLE large (id int PRIMARY KEY CHECK (waits())); INSERT INTO large VALUES (1)`);
    set(`'96MB'`);
    await pair.ask('cluster', 'CREATE ROLE waiting');
    const [said] = await Promise.all([pair.run('copy'), loseSlot().then(loseSlot)]);
    assert.match(said, /^stopped.*public\.large: .*Raise max_slot_wal_keep_size/);
    const [again] = await Promise.all([
      copy(),
      loseSlot().then(() => pair.ask('cluster', 'DROP ROLE waiting')),
    ]).finally(() => set('DEFAULT'));
    assert.equal(brought(again), 'public.large; public.large');
  });

  it('copies the database again if no table can be left out, and saves what the source has dropped', async () => {
    await pair.ask('source', 'ALTER PUBLICATION pgcm_import ADD TABLE notes');
    pair.psql(`${renamedAndBack(6)}; DROP TABLE bad`);
    const said = await copy();
    assert.match(said, /public\.remarks.*whole database is copied again/);
    const [saved] = /(?<=Saving its rows as )\S+/.exec(said) ?? assert.fail(said);
    assert.equal(await pair.ask('cluster', `SELECT twice FROM ${saved}`, 'pgcm_dropped'), 2);
  });

  it('gets past changes that the source cannot decode', async () => {
    pair.psql('DROP PUBLICATION pgcm_import; INSERT INTO notes VALUES (7)', 'mover');
    await copy();
  });

  it('protects the writes after the switch too, and can be repaired without losing one', async () => {
    await pair.ask('source', 'ALTER ROLE mover SUPERUSER');
    assert.match(await pair.run('switch', 'accept-new-types'), /^done/);
    const onSource = (sql: string): void =>
      pair.psql(`SET default_transaction_read_only = off; ${sql}`, 'postgres');
    const refresh = 'ALTER SUBSCRIPTION pgcm_import REFRESH PUBLICATION';
    const sendAgain = async (first: string): Promise<void> => {
      onSource(`${first}; SET session_replication_role = replica; DELETE FROM ONLY notes`);
      await pair.ask(
        'cluster',
        'GRANT pg_read_all_data TO pgcm_import; ALTER ROLE pgcm_import BYPASSRLS; ALTER PUBLICATION pgcm_import ADD TABLE ONLY notes',
      );
      onSource(refresh);
      await holds('source', `SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel`);
    };

    await pair.ask('cluster', renamedAndBack(8));
    assert.match(await pair.run('copy'), /^refused/);
    const said = await dryRun('back');
    assert.match(said, /^refused.*public\.remarks/);
    await sendAgain(/ALTER SUBSCRIPTION \w+ DROP PUBLICATION \w+/.exec(said)?.[0] ?? assert.fail(said));

    // Now the table is in the publication pgcm_import too.
    await pair.ask('cluster', 'ALTER TABLE notes REPLICA IDENTITY NOTHING');
    assert.match((await pair.trouble()) ?? '', /replica identity on the cluster: public\.notes/);
    await pair.ask('cluster', 'UPDATE notes SET n = 42; ALTER TABLE notes REPLICA IDENTITY DEFAULT');
    assert.match(await dryRun('back'), /^refused.*public\.notes/);
    await sendAgain(refresh);
    assert.equal(await pair.trouble(), '');
    assert.match(await pair.run('back', 'accept-new-types'), /^done/);
    assert.equal(
      await pair.ask('source', 'SELECT notes.n FROM notes JOIN orders USING (id) WHERE id = 8'),
      42,
    );
    pair.assertEqualDumps('--data-only');
  });
});
