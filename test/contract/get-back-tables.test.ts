import assert from 'node:assert/strict';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { after, before, describe, it } from 'node:test';
import { FOR_HOST, Room } from '../../src/adapters/postgres/disk/room.js';
import { HAS_OWN_LIMIT } from '../../src/adapters/postgres/databases/limits.js';
import type { ServerOptions } from '../../src/adapters/postgres/options.js';
import { getDatabaseBack } from '../../src/operations/get-back/database.js';
import { openOld, type GetBackJob, type Returned } from '../../src/operations/get-back/job.js';
import { SalvageReader } from '../../src/operations/get-back/salvage-file.js';
import { loadTables, saveTables } from '../../src/operations/get-back/salvage.js';
import { getTablesBack } from '../../src/operations/get-back/tables.js';
import { BINARIES } from './binaries.js';
import { asScript, dumpOf, psql } from './get-back-support.js';
import { optionsOf, startPostgres, type PostgresServer } from './postgres-server.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

/** Fails if a superuser runs it, and tries to become one. */
const GUARD = `CREATE FUNCTION public.guard(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$ BEGIN
  IF current_setting('application_name') <> 'pgcm' THEN RETURN n; END IF;
  BEGIN PERFORM set_config('role', 'none', true); EXCEPTION WHEN insufficient_privilege THEN END;
  IF (SELECT rolsuper FROM pg_catalog.pg_roles WHERE rolname = current_user) THEN RAISE 'run by a superuser'; END IF;
  RETURN n; END $$;`;

const EVENTS = `
  CREATE TABLE customers (id int PRIMARY KEY); INSERT INTO customers SELECT generate_series(1, 5);
  CREATE TABLE events (id serial, day date, customer int REFERENCES customers, PRIMARY KEY (id, day)) PARTITION BY RANGE (day);
  CREATE TABLE events_2029 PARTITION OF events FOR VALUES FROM ('2029-01-01') TO ('2030-01-01');
  CREATE TABLE events_2030 PARTITION OF events FOR VALUES FROM ('2030-01-01') TO ('2031-01-01') PARTITION BY HASH (id);
  CREATE TABLE events_2030_a PARTITION OF events_2030 FOR VALUES WITH (MODULUS 2, REMAINDER 0);
  CREATE TABLE events_2030_b PARTITION OF events_2030 FOR VALUES WITH (MODULUS 2, REMAINDER 1);
  CREATE INDEX ON events (customer); COMMENT ON TABLE events IS 'all of them'; GRANT SELECT ON events TO app;
  INSERT INTO events (day, customer) SELECT date '2029-01-01' + n % 700, n % 5 + 1 FROM generate_series(1, 1000) n;`;

// A second server stands for the restored one. get-back-backups.test.ts has the way through pgBackRest.
describe('tables and databases come back from an old server', () => {
  let servers: PostgresServer[] = [];
  let [old, live] = [] as unknown as [ServerOptions, ServerOptions];
  let [database, count] = ['', 0];
  before(async () => {
    servers = [await startPostgres(), await startPostgres()];
    [old, live] = servers.map((one) => optionsOf(one, one.folder)) as [ServerOptions, ServerOptions];
    for (const { local } of [old, live])
      psql(
        local,
        'postgres',
        'CREATE ROLE owner; CREATE ROLE app; CREATE ROLE other; CREATE ROLE pgcm_proxy',
      );
  });
  after(() => Promise.all(servers.map((one) => one.stop())));

  const onLive = (sql: string, name = database): string => psql(live.local, name, sql);

  /** Makes a database on both servers, as the role `owner`. @returns its dump */
  function given(sql: string, name = `d${(count += 1)}`): string {
    database = name;
    for (const { local } of [old, live]) {
      psql(local, 'postgres', `CREATE DATABASE "${name}" OWNER owner`);
      psql(local, name, `SET ROLE owner; ${sql}`);
    }
    return dumpOf(live.local, name);
  }

  const job = (more: Partial<GetBackJob> = {}): GetBackJob => ({
    options: live,
    old: {
      local: old.local,
      folder: old.stateDirectory,
      program: (name) => Promise.resolve(join(BINARIES, name)),
    },
    database,
    room: new Room('the restore', 'pg01', FOR_HOST),
    acceptsFunctions: false,
    isForced: false,
    onProgress: () => undefined,
    signal: new AbortController().signal,
    ...more,
  });
  const restore = (...tables: string[]): Promise<Returned> => getTablesBack(job(), tables);
  const omitted = ({ omissions }: Returned): string[] =>
    omissions.map(({ code, object }) => `${code}: ${object}`);
  const dump = (...args: string[]): string => dumpOf(live.local, database, ...args);

  it('with partitions, indexes, sequence, privileges and foreign key', async () => {
    const original = given(EVENTS);
    onLive('DROP TABLE events');
    const returned = await restore('events');
    assert.deepEqual(returned.tables, [{ name: 'public.events', restoredAs: 'public.events', rows: 1_000 }]);
    assert.deepEqual([returned.swap, returned.omissions], [[], []]);
    assert.equal(dump(), original);
  });

  it('a dropped partition returns to its parent, and a truncated one after the swap', async () => {
    const original = given(EVENTS);
    onLive('DROP TABLE events_2030; TRUNCATE events_2029');
    const returned = await restore('events_2030', 'events_2029');
    assert.deepEqual(omitted(returned), []);
    assert.equal(onLive('SELECT count(*) FROM events'), '335');
    onLive(`${asScript(returned.swap)} DROP SCHEMA public_replaced CASCADE`);
    assert.equal(dump(), original);
  });

  it('with children, identity and generated columns, odd names and odd values', async () => {
    const original = given(
      String.raw`CREATE SCHEMA "a.b ""c""";
      CREATE TABLE "a.b ""c"""."Or*ders, 'ü' \" (id int GENERATED ALWAYS AS IDENTITY (START 7), gone int, "x y" text,
        size int GENERATED ALWAYS AS (length("x y")) STORED, f float8, b bytea, j json, code char(3), bits bit(2));
      ALTER TABLE "a.b ""c"""."Or*ders, 'ü' \" DROP gone;
      CREATE TABLE "select" (more int[]) INHERITS ("a.b ""c"""."Or*ders, 'ü' \"); CREATE TABLE "Empty" ();
      INSERT INTO "a.b ""c"""."Or*ders, 'ü' \" ("x y", f, b, j, code, bits)
        VALUES (E'\\.\n\t', 0.1::float8 + 0.2, '\x00ff', '{ "a" : 1 }', 'ab', '10'), (NULL, 'NaN', '', 'null', NULL, NULL), (repeat('x', 50000), 0, '', '1', '', '01');
      INSERT INTO "select" (id, more) VALUES (1, '[2:3]={1,NULL}'); INSERT INTO "Empty" DEFAULT VALUES`,
      'host=x y',
    );
    onLive(`DROP SCHEMA "a.b ""c""" CASCADE; DROP TABLE "Empty"`);
    assert.equal((await restore(String.raw`"a.b ""c"""."Or*ders, 'ü' \"`, 'Empty')).rows, 5);
    assert.equal(dump(), original);
  });

  it("with row security, triggers that do not fire, and not today's default privileges", async () => {
    given(`CREATE TABLE log (n int); CREATE TABLE secrets (who name, note text); INSERT INTO secrets VALUES ('app', 'a'), ('other', 'b');
      GRANT SELECT (who) ON secrets TO app; ALTER TABLE secrets ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY, ADD CHECK (note <> '');
      CREATE POLICY own ON secrets TO app USING (who = current_user);
      ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO other;
      RESET ROLE; CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO public.log VALUES (1); RETURN NEW; END';
      REVOKE ALL ON FUNCTION audit FROM PUBLIC; ALTER SCHEMA public OWNER TO postgres;
      CREATE TRIGGER audit BEFORE INSERT ON secrets FOR EACH ROW EXECUTE FUNCTION audit(); ALTER TABLE secrets ENABLE ALWAYS TRIGGER audit`);
    const original = dump();
    onLive('DROP TABLE secrets');
    assert.equal((await restore('secrets')).rows, 2);
    assert.equal(dump(), original);
  });

  it('with the types, functions and roles that were dropped too', async () => {
    psql(old.local, 'postgres', 'CREATE ROLE retired LOGIN');
    given(`CREATE SCHEMA kinds; CREATE TYPE kinds.mood AS ENUM ('sad', 'glad'); CREATE TYPE kinds.unused AS ENUM ();
      CREATE FUNCTION kinds.even(int) RETURNS bool RETURN $1 % 2 = 0; CREATE DOMAIN kinds.pair AS int CHECK (kinds.even(VALUE));
      CREATE TYPE kinds.both AS (a kinds.pair); CREATE SEQUENCE kinds.numbers;
      CREATE TABLE t (n int DEFAULT nextval('kinds.numbers'), moods kinds.mood[], b kinds.both); INSERT INTO t (moods, b) VALUES ('{glad}', '(2)')`);
    psql(old.local, database, 'GRANT SELECT ON t TO retired; DROP TYPE kinds.unused');
    const original = dumpOf(old.local, database);
    onLive('DROP TABLE t; DROP SCHEMA kinds, public CASCADE');
    assert.deepEqual(omitted(await restore('t')).toSorted(), [
      'added: function kinds.even(integer)',
      'added: schema kinds',
      'added: schema public',
      'added: sequence kinds.numbers',
      'added: type kinds."both"',
      'added: type kinds.mood',
      'added: type kinds.mood[]',
      'added: type kinds.pair',
      'role: retired',
    ]);
    assert.equal(dump(), original);
    assert.equal(onLive(`SELECT rolcanlogin FROM pg_roles WHERE rolname = 'retired'`), 'f');
  });

  it('names the foreign keys and views of others, and a key that no longer holds', async () => {
    given(`CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY, a int REFERENCES a); CREATE TABLE c (b int REFERENCES b);
      CREATE VIEW v AS TABLE b; INSERT INTO a VALUES (1), (2); INSERT INTO b VALUES (1, 1), (2, 2); INSERT INTO c VALUES (1)`);
    const original = dump();
    onLive('DROP TABLE b CASCADE; DELETE FROM a WHERE id = 2');
    const returned = await restore('b');
    assert.deepEqual(omitted(returned), [
      'unfinished: foreign key b_a_fkey on public.b',
      'dependent: foreign key c_b_fkey on public.c',
      'view: public.v',
    ]);
    assert.throws(() => onLive('INSERT INTO b VALUES (3, 3)'), /b_a_fkey/);
    onLive(
      `INSERT INTO a VALUES (2); ${asScript(returned.omissions.flatMap(({ statements = [] }) => statements))}`,
    );
    await restore('public.v');
    assert.equal(dump(), original);
  });

  it('a taken name stays as it is, and the swap takes foreign keys, views and the sequence along', async () => {
    given(`${EVENTS} CREATE TABLE notes (id int, day date, FOREIGN KEY (id, day) REFERENCES events);
      CREATE VIEW recent WITH (security_barrier) AS TABLE events; CREATE STATISTICS pairs ON id, day FROM events;
      CREATE MATERIALIZED VIEW totals AS SELECT count(*) FROM events`);
    onLive(`DELETE FROM events WHERE id > 10; INSERT INTO events (day) VALUES ('2029-05-05')`);
    const [damaged, schema] = [dump('--schema=public'), dump('--schema-only', '--exclude-table=totals')];
    const returned = await restore('events');
    assert.equal(returned.tables[0]?.restoredAs, 'public_restored.events');
    assert.deepEqual(omitted(returned), ['follows-old: materialized view public.totals']);
    assert.equal(dump('--schema=public'), damaged);
    assert.throws(() => onLive('SET ROLE app; TABLE public_restored.events'), /permission denied/);
    onLive(asScript(returned.swap));
    assert.equal(onLive(`SELECT count(*), nextval('events_id_seq') FROM recent`), '1000|1002');
    assert.equal(onLive('SELECT count(*) FROM public_replaced.events'), '11');
    const reaches = `SELECT NOT rolsuper AND has_schema_privilege(relowner, relnamespace, 'USAGE')
      FROM pg_class c JOIN pg_roles r ON r.oid = relowner WHERE c.oid = 'public_replaced.events'::regclass`;
    assert.equal(onLive(reaches), 't');
    onLive('DROP SCHEMA public_replaced CASCADE');
    assert.equal(dump('--schema-only'), schema);
  });

  it('a renamed table keeps its place, although its index and its sequence are in the way', async () => {
    given('CREATE TABLE a (id serial PRIMARY KEY); INSERT INTO a DEFAULT VALUES');
    onLive('ALTER TABLE a RENAME TO b; INSERT INTO b DEFAULT VALUES');
    onLive(asScript((await restore('a')).swap));
    assert.equal(
      onLive('INSERT INTO a DEFAULT VALUES; SELECT max(id), (SELECT count(*) FROM b) FROM a'),
      '3|2',
    );
  });

  const GUARDED = `${GUARD} CREATE DOMAIN checked AS int CHECK (guard(VALUE) > 0);
    CREATE TABLE t (id int CHECK (guard(id) > guard(0)), d checked, g int GENERATED ALWAYS AS (id + guard(1)) STORED, ds checked[] DEFAULT '{1}');
    CREATE INDEX ON t (guard(id)) WHERE id > guard(0); INSERT INTO t (id, d) VALUES (1, 1), (2, 2);
    CREATE TABLE p (id int) PARTITION BY LIST ((id + guard(1))); CREATE TABLE p1 PARTITION OF p FOR VALUES IN (2); INSERT INTO p VALUES (1);
    CREATE MATERIALIZED VIEW m AS SELECT guard(id) FROM t;`;

  it("no code of an owner runs with the superuser's rights", async () => {
    const original = given(GUARDED);
    onLive('DROP TABLE t, p CASCADE');
    await restore('t', 'p', 'm');
    assert.equal(dump(), original);
    assert.equal((await restore('t', 'p')).rows, 3);
  });

  it("refuses a superuser's table that calls such code, and puts a family of several owners together", async () => {
    const original = given(`${GUARD} ${EVENTS} RESET ROLE; ALTER TABLE events_2029 OWNER TO other;
      CREATE TABLE t (id int CHECK (guard(id) > 0)); INSERT INTO t VALUES (1)`);
    onLive('DROP TABLE events');
    await restore('events');
    assert.equal(dump(), original);
    onLive('DROP TABLE t');
    await assert.rejects(restore('t'), { code: 'refused', message: /public\.guard\(integer\)/ });
    await assert.rejects(getTablesBack(job({ acceptsFunctions: true }), ['t']), /run by a superuser/);
  });

  it('rows that arrive with other values, a wrong name and a cancellation leave nothing', async () => {
    given(`CREATE DOMAIN price AS numeric(5, 2); CREATE TABLE t (p price); INSERT INTO t VALUES (1.25);
      CREATE SCHEMA s; CREATE TABLE s.twice (); CREATE TABLE twice (); ${EVENTS}`);
    onLive('DROP TABLE t, events; DROP DOMAIN price; CREATE DOMAIN price AS numeric(5, 1)');
    const damaged = dump();
    await assert.rejects(restore('t'), { code: 'invalid-answer' });
    await assert.rejects(restore('evemts'), { code: 'refused', message: /events/ });
    await assert.rejects(restore('twice'), { code: 'refused', message: /public\.twice, s\.twice/ });
    const cancel = new AbortController();
    const onProgress: GetBackJob['onProgress'] = (_, amount) => {
      if (amount?.done) cancel.abort();
    };
    await assert.rejects(getTablesBack(job({ onProgress, signal: cancel.signal }), ['events']), {
      code: 'aborted',
    });
    assert.equal(dump(), damaged);
  });

  it("gives way to a client's lock, and hands over the foreign key", async (t) => {
    given('CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (a int REFERENCES a)');
    onLive('DROP TABLE b');
    const client = await (servers[1] ?? assert.fail()).connect(database);
    t.after(() => client.end());
    await client.query('BEGIN; INSERT INTO a VALUES (1)');
    const { omissions } = await restore('b');
    await client.query('COMMIT');
    onLive(asScript(omissions[0]?.statements ?? assert.fail()));
    assert.equal(onLive(`SELECT convalidated FROM pg_constraint WHERE conname = 'b_a_fkey'`), 't');
  });

  it('a database comes back whole, with its settings, and beside the present one until the swap', async () => {
    given(
      `${EVENTS} ${GUARDED} SELECT lo_from_bytea(4711, 'large'); GRANT SELECT ON LARGE OBJECT 4711 TO app;
      ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO other; CREATE EXTENSION citext; CREATE TABLE mails (a citext UNIQUE);
      INSERT INTO mails VALUES ('A'); CREATE PUBLICATION out FOR TABLE mails;
      ALTER DATABASE "Shop 1" SET search_path = "$user", public; ALTER DATABASE "Shop 1" CONNECTION LIMIT 9;
      REVOKE ALL ON DATABASE "Shop 1" FROM PUBLIC; COMMENT ON DATABASE "Shop 1" IS 'ours';
      RESET ROLE; ALTER ROLE app IN DATABASE "Shop 1" SET work_mem = '5MB';
      CREATE TABLE theirs (c int REFERENCES customers); ALTER TABLE theirs OWNER TO other;
      CREATE FUNCTION noted() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN END';
      CREATE EVENT TRIGGER noted ON sql_drop EXECUTE FUNCTION noted(); COMMENT ON EVENT TRIGGER noted IS 'x'`,
      'Shop 1',
    );
    const original = dump('--create');
    const again = (more?: Partial<GetBackJob>): Promise<Returned> =>
      getDatabaseBack(job(more)).finally(() =>
        psql(old.local, 'postgres', `ALTER DATABASE pgcm_restoring_${process.pid} RENAME TO "Shop 1"`),
      );
    onLive('DROP DATABASE "Shop 1"', 'postgres');

    const cancel = new AbortController();
    const onProgress: GetBackJob['onProgress'] = (_, amount) => {
      if (amount?.done) cancel.abort();
    };
    await assert.rejects(again({ onProgress, signal: cancel.signal }), { code: 'aborted' });
    assert.equal(onLive(`SELECT count(*) FROM pg_database WHERE datname ~ 'pgcm|Shop'`, 'postgres'), '0');

    const first = await again();
    assert.deepEqual([first.database, first.swap, first.omissions, first.rows], ['Shop 1', [], [], 1_009]);
    assert.equal(dump('--create'), original);

    onLive('TRUNCATE events');
    const second = await again();
    assert.equal(onLive('SELECT count(*) FROM events'), '0');
    assert.equal(
      onLive('SELECT datconnlimit FROM pg_database WHERE datname = current_database()', second.database),
      '0',
    );
    onLive(asScript(second.swap), 'postgres');
    assert.equal(dump('--create'), original);
    assert.equal(onLive('SELECT count(*) FROM events', 'Shop 1_replaced'), '0');
  });

  it("the swap keeps today's owner, privileges and row security, and names triggers", async () => {
    given(`CREATE TABLE t (id serial, who name, pay int); INSERT INTO t (who) VALUES ('app'), ('x');
      GRANT ALL ON t, t_id_seq TO PUBLIC; GRANT UPDATE (pay) ON t TO app; CREATE POLICY wide ON t USING (true)`);
    onLive(`REVOKE ALL ON t, t_id_seq FROM PUBLIC, app; ALTER TABLE t OWNER TO other, ENABLE ROW LEVEL SECURITY;
      GRANT SELECT (who) ON t TO app WITH GRANT OPTION; DROP POLICY wide ON t; CREATE POLICY own ON t FOR SELECT TO app USING (who = current_user)`);
    const today = dump();
    onLive(`TRUNCATE t; ALTER TABLE t ADD later int; GRANT SELECT (later) ON t TO app;
      CREATE TRIGGER same BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger()`);
    const returned = await restore('t');
    assert.deepEqual(omitted(returned), [
      'rights: public.t',
      'trigger: same on public.t',
      'rights: public.t_id_seq',
    ]);
    assert.throws(() => onLive('SET ROLE owner; TABLE public_restored.t'), /permission denied/);
    onLive(`${asScript(returned.swap)} DROP SCHEMA public_replaced CASCADE`);
    assert.equal(onLive('SET ROLE app; SELECT who FROM t'), 'app');
    const lines = (text: string): string[] => text.split('\n').filter((line) => !/^(--|$)/.test(line));
    assert.deepEqual(lines(dump()), lines(today));
  });

  it('a policy that the copy cannot have stops the swap', async () => {
    given('CREATE TABLE t (id int); INSERT INTO t VALUES (1); GRANT SELECT ON t TO app');
    onLive(
      'ALTER TABLE t ADD who name, ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON t USING (who = current_user)',
    );
    const { swap } = await restore('t');
    assert.throws(() => onLive(asScript(swap)), /"who"/);
    assert.equal(onLive('SET ROLE app; SELECT count(*) FROM t'), '0');
  });

  it('refuses to publish the rows, to add an overload, and to fill the lock table', async () => {
    given(
      'CREATE FUNCTION f(int) RETURNS int RETURN 1; CREATE TABLE t (n int DEFAULT f(1)); CREATE TABLE u ()',
    );
    onLive('DROP TABLE t, u; DROP FUNCTION f; CREATE FUNCTION f(bigint) RETURNS int RETURN 2');
    await assert.rejects(restore('t'), { code: 'refused', message: /public\.f\(integer\)/ });
    psql(
      old.local,
      database,
      `CREATE TABLE many (n int) PARTITION BY LIST (n);
      SELECT format('CREATE TABLE many_%s PARTITION OF many FOR VALUES IN (%1$s)', n) FROM generate_series(1, 1100) n \\gexec`,
    );
    await assert.rejects(restore('many'), { code: 'refused', message: /max_locks_per_transaction/ });
    psql(old.local, database, 'DROP TABLE many');
    for (const what of ['TABLES IN SCHEMA public', 'ALL TABLES']) {
      onLive(`DROP PUBLICATION IF EXISTS feed; CREATE PUBLICATION feed FOR ${what}`);
      await assert.rejects(restore('u'), { code: 'refused', message: /feed/ });
    }
    assert.equal((await getTablesBack(job({ isForced: true }), ['u'])).tables[0]?.restoredAs, 'public.u');
  });

  it("a dropped table's key to a copy is added by the swap", async () => {
    const original = given(EVENTS);
    onLive('DROP TABLE events; TRUNCATE customers');
    const returned = await restore('events', 'customers');
    assert.deepEqual(omitted(returned), ['in-swap: foreign key events_customer_fkey on public.events']);
    onLive(`${asScript(returned.swap)} DROP SCHEMA public_replaced CASCADE`);
    assert.equal(dump(), original);
  });

  it("names a materialized view that shows today's rows", async () => {
    given(
      'CREATE TABLE a (); CREATE TABLE b (); CREATE MATERIALIZED VIEW ma AS TABLE a; CREATE MATERIALIZED VIEW mb AS TABLE b',
    );
    onLive('DROP TABLE a CASCADE; DROP MATERIALIZED VIEW mb');
    assert.deepEqual(omitted(await restore('a', 'ma', 'mb')), ['refreshed: public.mb']);
  });

  it('a partition is swapped without a scan, although rows point to it through its parent', async () => {
    const original =
      given(`${EVENTS} CREATE TABLE notes (id int, day date, FOREIGN KEY (id, day) REFERENCES events);
      INSERT INTO notes SELECT id, day FROM events WHERE id = 1`);
    onLive('DELETE FROM events_2029 WHERE id > 1');
    const { swap } = await restore('events_2029', 'customers');
    const scans = `SELECT pg_stat_get_xact_numscans('public.events_2029'::regclass)`;
    const counted = swap.flatMap((sql) => (sql.includes('ATTACH') ? [scans, sql, scans] : [sql]));
    const [first, second] = onLive(asScript(counted)).split('\n');
    assert.equal(second, first);
    onLive('DROP SCHEMA public_replaced CASCADE');
    assert.equal(dump(), original);
  });

  it('names newer partitions, closes dropped ones, and advances a renamed sequence', async () => {
    given(`${EVENTS} GRANT SELECT ON events_2029 TO app`);
    onLive(`DROP TABLE events_2029; CREATE TABLE events_rest PARTITION OF events DEFAULT;
      ALTER SEQUENCE events_id_seq RENAME TO numbers; SELECT setval('numbers', 5000)`);
    const returned = await restore('events');
    assert.deepEqual(omitted(returned), ['leaves: public.events_rest', 'rights: public.events_2029']);
    onLive(asScript(returned.swap));
    assert.equal(
      onLive(`SELECT nextval('events_id_seq'), has_table_privilege('app', 'events_2029', 'SELECT')`),
      '5001|f',
    );
  });

  it("a swapped database has today's rights and pgcm's limit, in spite of a session, and of a swap that failed", async (t) => {
    given('CREATE TABLE t ()', 'shop');
    psql(
      old.local,
      'shop',
      'ALTER DATABASE shop CONNECTION LIMIT 9; ALTER ROLE pgcm_proxy IN DATABASE shop SET pgcm.connection_limit = 9',
    );
    onLive(`ALTER DATABASE shop OWNER TO other; REVOKE ALL ON DATABASE shop FROM PUBLIC; GRANT CONNECT ON DATABASE shop TO app;
      CREATE SUBSCRIPTION feed CONNECTION 'host=${live.local.socketDir} port=${live.local.port} dbname=none' PUBLICATION p WITH (connect = false);
      ALTER SUBSCRIPTION feed ENABLE`);
    const rights = `SELECT datdba::regrole, ARRAY(SELECT unnest(datacl)::text ORDER BY 1) FROM pg_database WHERE datname = 'shop'`;
    const today = onLive(rights);
    let visit: Promise<unknown> | undefined;
    const onProgress = (): void => {
      if (
        visit !== undefined ||
        onLive(`SELECT count(*) FROM pg_database WHERE datname ~ '^pgcm_restoring'`) === '0'
      )
        return;
      visit = servers[1]?.connect(`pgcm_restoring_${process.pid}`).then((client) => {
        client.on('error', () => undefined);
        t.after(() => client.end());
      });
    };
    const returned = await getDatabaseBack(job({ onProgress }));
    await (visit ?? assert.fail());
    assert.deepEqual(omitted(returned), ['past-rights: shop_restored', 'stays: subscription feed']);
    const limit = (name: string): string =>
      onLive(`SELECT datconnlimit, ${HAS_OWN_LIMIT} FROM pg_database d WHERE datname = '${name}'`);
    assert.equal(limit('shop_restored'), '0|f');
    const failing = returned.swap.flatMap((sql) => (sql === 'COMMIT' ? ['SELECT 1 / 0', sql] : [sql]));
    onLive(`\\set ON_ERROR_STOP off\n${asScript(failing)}`, 'postgres');
    assert.equal(onLive('SELECT subenabled FROM pg_subscription'), 't');
    onLive(asScript(returned.swap), 'postgres');
    assert.deepEqual(
      [
        onLive(rights),
        limit('shop'),
        limit('shop_replaced'),
        onLive('SELECT subenabled FROM pg_subscription'),
      ],
      [today, '9|t', '0|f', 'f'],
    );
  });

  it('salvage keeps the owner of a lost table, rounds nothing, and publishes nothing unasked', async () => {
    given('CREATE TABLE prices (p numeric(5, 1)); INSERT INTO prices VALUES (1.2)');
    psql(
      old.local,
      database,
      `CREATE ROLE gone; CREATE TABLE a (); CREATE TABLE b (); ALTER TABLE a OWNER TO app; ALTER TABLE b OWNER TO gone`,
    );
    onLive(
      'ALTER TABLE prices ALTER p TYPE numeric(5, 2); UPDATE prices SET p = 1.24; CREATE PUBLICATION feed FOR ALL TABLES',
    );
    const parts: Buffer[] = [];
    const write = (data: Buffer | string): Promise<void> =>
      Promise.resolve(void parts.push(Buffer.from(data)));
    using source = await openOld(job(), database);
    await saveTables(source, ['prices', 'a', 'b'], { write, free: Infinity }, job().onProgress);
    const load = (isForced: boolean) =>
      loadTables(job({ isForced }), new SalvageReader(Readable.from(parts), 'rows'));
    await assert.rejects(load(false), { code: 'refused', message: /feed/ });
    await load(true);
    assert.equal(
      onLive(`SELECT tableowner FROM pg_tables WHERE tablename IN ('a', 'b') ORDER BY tablename`),
      'app\npostgres',
    );
    assert.equal(
      onLive('TABLE public_salvaged.prices_missing; TABLE public_salvaged.prices_extra'),
      '1.2\n1.24',
    );
  });

  it('salvage lists lost rows and lost deletions, also of partitions, and notices a damaged file', async () => {
    given(`${GUARD} ${EVENTS} CREATE TABLE notes (id int GENERATED ALWAYS AS IDENTITY, note json); CREATE INDEX ON notes (guard(id)) WHERE id > guard(0);
      INSERT INTO notes (note) VALUES ('1'), ('2'); CREATE TABLE twice (t text); INSERT INTO twice VALUES ('a'), ('b');
      ALTER TABLE notes ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO other`);
    psql(
      old.local,
      database,
      String.raw`DELETE FROM events WHERE id < 4; INSERT INTO events (day) VALUES ('2030-02-02');
      INSERT INTO notes (note) VALUES ('"lost"'); INSERT INTO twice VALUES ('a'), (E'\\. 1\nü'), (NULL);
      CREATE TABLE later AS SELECT repeat('x', 5000000) AS long`,
    );
    onLive(`INSERT INTO notes (note) VALUES ('"new"')`);
    const untouched = dump('--schema=public');
    const parts: Buffer[] = [];
    const write = (data: Buffer | string): Promise<void> =>
      Promise.resolve(void parts.push(Buffer.from(data)));
    using source = await openOld(job(), database);
    const names = ['events', 'notes', 'twice', 'later'];
    await assert.rejects(saveTables(source, names, { write, free: 1_000 }, job().onProgress), {
      code: 'refused',
    });
    await saveTables(source, names, { write, free: Infinity }, job().onProgress);
    const file = Buffer.concat(parts);
    const load = (bytes: Buffer) => {
      const pieces = Array.from({ length: Math.ceil(bytes.length / 777) }, (_, at) =>
        bytes.subarray(at * 777, (at + 1) * 777),
      );
      return loadTables(job(), new SalvageReader(Readable.from(pieces), 'rows'));
    };
    for (const bad of [
      file.subarray(0, -5),
      Buffer.from(file.toString().replace('lost', 'lust')),
      Buffer.from('x\n'),
    ])
      await assert.rejects(load(bad), { code: 'refused' });

    const { tables, schemas } = await load(file);
    assert.deepEqual(schemas, ['public_salvaged']);
    assert.deepEqual(
      tables.map(({ name, copy, differences }) => [
        name,
        copy.rows,
        differences?.missing.rows,
        differences?.extra.rows,
      ]),
      [
        ['public.events', 998, 1, 3],
        ['public.later', 1, undefined, undefined],
        ['public.notes', 3, 1, 1],
        ['public.twice', 5, 3, 0],
      ],
    );
    assert.equal(dump('--schema=public'), untouched);
    assert.equal(onLive('SELECT id FROM public_salvaged.events_extra ORDER BY 1'), '1\n2\n3');
    onLive(tables[3]?.differences?.insert ?? assert.fail());
    const all = 'SELECT t FROM twice ORDER BY 1';
    assert.equal(onLive(all), psql(old.local, database, all));
  });
});
