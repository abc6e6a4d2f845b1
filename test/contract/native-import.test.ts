import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { keys } from '../../src/adapters/etcd/stores/keys.js';
import { eventually } from '../support/eventually.js';
import { connect, forever } from './etcd-support.js';
import { ImportSite, SOURCE_VERSION, Writer } from './import-site.js';
import { askOnce } from './postgres-client.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

const SHOP = `CREATE SCHEMA "Odd 'one";
  CREATE TABLE "Odd 'one"."a""b" ("k 1" text, k2 date, twice int GENERATED ALWAYS AS (2 * length("k 1")) STORED, j json, PRIMARY KEY ("k 1", k2));
  INSERT INTO "Odd 'one"."a""b" ("k 1", k2, j) SELECT 'ü''\\' || i, current_date, '{}' FROM generate_series(1, 45000) i;
  CREATE TABLE parts (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, at timestamptz, x float8) PARTITION BY HASH (id);
  CREATE TABLE even PARTITION OF parts FOR VALUES WITH (modulus 2, remainder 0);
  CREATE TABLE odd PARTITION OF parts FOR VALUES WITH (modulus 2, remainder 1);
  INSERT INTO parts (at, x) SELECT now(), random() FROM generate_series(1, 100);
  CREATE TABLE keyless AS SELECT 1 AS n FROM generate_series(1, 3); ALTER TABLE keyless REPLICA IDENTITY FULL;
  CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM written; CREATE SEQUENCE restarted;
  ALTER ROLE app SET search_path = public, "Odd 'one"; ALTER DATABASE "shop-1" SET work_mem = '5MB'`;

const DATABASES = ['app', 'shop-1'];

describe(`pgcm import from PostgreSQL ${SOURCE_VERSION}`, () => {
  let site: ImportSite;
  let pooled: Writer[] = [];
  /** These lose their connections in a switch. */
  let others: Writer[] = [];
  const all = (): readonly Writer[] => [...pooled, ...others];
  before(async () => {
    site = await ImportSite.start();
    await site.createDatabase('app');
    await site.createDatabase('shop-1', SHOP);
    others = [new Writer(site, 'app', 'source')];
  });
  after(async () => {
    await Promise.all(all().map((one) => one.stop()));
    await site.remove();
  });

  async function clientsUse(side: 'source' | 'cluster'): Promise<void> {
    for (const database of DATABASES) {
      for (const way of ['pooled', 'session', 'read-only'] as const)
        assert.equal(await site.sideOf(way, database), side, way);
      assert.deepEqual(await site.openSides(database), [side]);
    }
    for (const writer of pooled) {
      await writer.goesOn();
      assert.deepEqual(writer.errors, []);
    }
    for (const writer of all()) assert.deepEqual(await writer.lostOn(side), []);
  }

  async function stored(prefix: string): Promise<string> {
    const etcd = connect(site.cluster.etcd);
    const { kvs } = await etcd.getPrefix(prefix, forever).finally(() => etcd.close());
    return kvs.map(({ value }) => value.toString()).join();
  }

  it('checks without changing anything, and says that there would be no way back', async () => {
    const said = await site.pgcm(0, 'import', 'check', ...site.from());
    assert.match(said, /no way back.*may not create subscriptions/);
    assert.match(said, /can bring app, shop-1/);
    assert.deepEqual(await site.traces('source', 'app'), []);
    assert.equal(await stored(keys.repositories), '');
  });

  it('forgets the password of a check whose command is killed', async () => {
    const blocker = await site.session('source', 'shop-1', 'BEGIN; LOCK keyless');
    await site.killCommand(blocker, ['import', 'check', ...site.from()]);
    await eventually(async () => (await stored(keys.repositories)) === '');
  });

  it('copies without a superuser, and sends clients to the source', async () => {
    await site.pgcm(0, 'import', 'copy', ...site.from());
    assert.deepEqual(others[0]?.errors, []);
    pooled = [...DATABASES.map((name) => new Writer(site, name)), new Writer(site, 'app', 'read-only')];
    others.push(new Writer(site, 'shop-1', 'session'));
    await clientsUse('source');
  });

  it('goes on after a restart of the proxy', async () => {
    await site.process('proxy').end('SIGTERM');
    site.startProxy();
    await eventually(() => site.process('proxy').output.includes('route.applied'), { limit: 60_000 });
    await clientsUse('source');
  });

  it('undoes a switch if the source cannot connect for the way back', async () => {
    await site.allowWayBack();
    await site.sql('cluster', 'postgres', 'ALTER ROLE pgcm_import NOREPLICATION');
    assert.match(await site.pgcm(4, 'import', 'switch'), /cannot prepare the way back.*--one-way/s);
    await site.sql('cluster', 'postgres', 'ALTER ROLE pgcm_import REPLICATION');
    await clientsUse('source');
  });

  it('switches, with sequences, materialized views, settings and the locale', async () => {
    await site.sql('source', 'shop-1', 'ALTER SEQUENCE restarted RESTART 500');
    await site.pgcm(0, 'import', 'switch');
    await clientsUse('cluster');
    const sql = `SELECT json_build_array(nextval('restarted'), (SELECT count > 0 FROM total), current_setting('work_mem'),
      current_setting('search_path'), (SELECT datcollate FROM pg_database WHERE datname = current_database()))`;
    assert.deepEqual(await askOnce(site.client('pooled', 'shop-1'), sql), [
      500,
      true,
      '5MB',
      `public, "Odd 'one"`,
      'C',
    ]);
  });

  it('keeps a superuser from writing to the source', async () => {
    await assert.rejects(site.sql('source', 'app', 'INSERT INTO hot VALUES (2, 0)'), /read-only/);
    await askOnce(site.client('pooled', 'shop-1'), 'TRUNCATE parts RESTART IDENTITY');
  });

  it('goes back with the writes made since, although the command is killed in the pause', async () => {
    // Without a transaction id, this blocks only the change of the database's settings.
    const blocker = await site.session('source', 'postgres', 'BEGIN; LOCK pg_db_role_setting IN SHARE MODE');
    await site.killCommand(blocker, ['import', 'back']);
    await clientsUse('source');
  });

  it('switches again without its command, and pauses nobody while the slot waits for a transaction', async () => {
    const open = await site.session('cluster', 'postgres', 'BEGIN; SELECT pg_current_xact_id()');
    await site.killCommand(open, ['import', 'switch'], () => clientsUse('source'));
    await clientsUse('cluster');
    await Promise.all(all().map((one) => one.stop()));
    for (const database of DATABASES) await site.becomesEqual(database);
  });

  it('shows the passwords in no log, and in no record for application hosts', async () => {
    const logs = site.cluster.members.flatMap(({ log, folder }) => [
      JSON.stringify(log),
      readFileSync(join(folder, 'postgresql.log'), 'utf8'),
    ]);
    const records = [await stored(keys.coordination), await stored(keys.journal)];
    for (const text of [...logs, ...records, site.process('source').output, site.process('proxy').output])
      assert.doesNotMatch(text, /ecret:4711|password=/);
  });

  it('finishes without its command, without a trace, and without disconnecting a client', async () => {
    pooled = [new Writer(site, 'app')];
    assert.match(await site.pgcm(3, 'cancel', 'import'), /Run pgcm import back first/);
    await site.killCommand(await site.session('cluster', 'app', 'BEGIN; LOCK pgcm_import.differences'), [
      'import',
      'finish',
    ]);
    await site.pgcm(0, 'failover');
    await clientsUse('cluster');
    for (const side of ['source', 'cluster'] as const)
      for (const database of DATABASES) assert.deepEqual(await site.traces(side, database), []);
    assert.equal(await stored(keys.repositories), '');
  });
});
