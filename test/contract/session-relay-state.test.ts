/** Invariant 18, for each kind of state: a session that moves keeps all of it, or is closed. */
import assert from 'node:assert/strict';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import type { ObstacleReason } from '../../src/relay/obstacle.js';
import { eventually } from '../support/eventually.js';
import { startRelaySite, type RelaySite } from './relay-site.js';
import { extended, rerun, wire, type WireClient } from './wire-client.js';

type Request = string | readonly Buffer[];

interface Case {
  /** What the superuser runs before the session begins. */
  readonly schema?: string;
  readonly user?: string;
  readonly run: readonly Request[];
  /** What the superuser runs between those statements and the move. */
  readonly meanwhile?: string;
  /** Code that the superuser creates after the login, and before those statements. */
  readonly later?: string;
}

const plpgsql = (name: string, body: string, returns = 'void'): string =>
  `CREATE FUNCTION ${name} RETURNS ${returns} LANGUAGE plpgsql AS $body$ BEGIN ${body}; END $body$;`;
const DYNAMIC = plpgsql('dynamic(s text)', 'EXECUTE s');
const DYNAMIC_TRIGGER = `CREATE TABLE t (s text); ${plpgsql('fire()', 'EXECUTE NEW.s; RETURN NEW', 'trigger')}
  CREATE TRIGGER fire BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION fire();`;
const trigger = (body: string): string => `CREATE TABLE t (s text); CREATE TABLE t_2027 (s text);
  GRANT ALL ON t, t_2027 TO app; ${plpgsql('fire()', `${body}; RETURN NEW`, 'trigger')}
  CREATE TRIGGER fire BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION fire();`;
const INSERT = "INSERT INTO t VALUES ('2027')";
const SET_X = 'SET app.x = 1';
const LONG_NAME = `app.${'x'.repeat(70)}`;
const X = "SELECT current_setting('app' || '.x', true)";
const PADDING = `/* ${'-'.repeat(65_520)} */`;

/** The answers to `ask` must be those of a direct connection. */
const carried: Readonly<Record<string, Case & { readonly ask: readonly Request[] }>> = {
  'settings with units, lists and odd characters': {
    run: [`SET work_mem = '7MB'; SET search_path = "ä'\\""", public; SET timezone = 'Asia/Tokyo'`],
    ask: [
      'SHOW work_mem',
      'SHOW search_path',
      "SELECT '2027-01-01Z'::timestamptz",
      'RESET ALL',
      'SHOW work_mem',
    ],
  },
  'an isolation level and a read-only default': {
    run: ['SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL SERIALIZABLE, READ ONLY, DEFERRABLE'],
    ask: ['SHOW transaction_isolation', 'CREATE TABLE t ()'],
  },
  'a setting that equals the default, and so must not follow a reload': {
    run: ['SET statement_timeout = 0'],
    ask: [
      "SELECT string_agg(name, ',') FROM pg_settings WHERE source = 'session' AND name ~ 'timeout|path|jit'",
    ],
  },
  'an encoding': {
    run: ["SET app.x = 'é'", [wire.parse('p', 'SELECT 1'), wire.sync], "SET client_encoding = 'LATIN1'"],
    ask: ["SELECT ascii(current_setting('app.x'))", 'SELECT chr(233)', rerun('p')],
  },
  'a search_path whose objects hide those of the catalog': {
    schema: `CREATE VIEW pg_settings AS SELECT 1; CREATE FUNCTION never(text, text) RETURNS bool RETURN false;
      CREATE OPERATOR = (LEFTARG = text, RIGHTARG = text, FUNCTION = never); GRANT SELECT ON pg_settings TO app`,
    run: ["SET search_path = public, pg_catalog; SET work_mem = '7MB'; SET app.x = 1"],
    ask: ['SHOW work_mem', 'SHOW app.x', 'SHOW search_path'],
  },
  'SET ROLE': { run: ['SET ROLE tenant'], ask: ['SELECT current_user', 'RESET ROLE', 'SELECT current_user'] },
  'SET SESSION AUTHORIZATION, with a role and a setting of the superuser': {
    user: 'postgres',
    run: ['SET session_replication_role = replica; SET SESSION AUTHORIZATION app; SET ROLE tenant'],
    ask: [
      "SELECT concat(session_user, current_user, current_setting('session_replication_role'))",
      'RESET SESSION AUTHORIZATION',
      'SELECT current_user',
    ],
  },
  'the defaults of a database, to which RESET goes back': {
    schema: `ALTER DATABASE DB SET work_mem = '5MB'; ALTER DATABASE DB SET app.x = 'db';
      ALTER ROLE app IN DATABASE DB SET role = tenant`,
    run: ["SET work_mem = '7MB'; SET app.x = 'own'; SET ROLE NONE"],
    ask: [X, 'SELECT current_user', 'RESET ALL; RESET ROLE', X, 'SHOW work_mem', 'SELECT current_user'],
  },
  'a custom setting between comments and quotes': { run: ['SET/**/SESSION "App" -- a\n . X TO 1'], ask: [X] },
  'custom settings whose names begin like a keyword': {
    run: ['SET session.user_id = 1', 'SET local.x = 2', 'SET SESSION session.y = 3'],
    ask: ['SHOW session.user_id', 'SHOW local.x', 'SHOW session.y'],
  },
  'a custom setting whose name PostgreSQL cuts short': {
    run: [`SET ${LONG_NAME} = 1`],
    ask: [`SELECT current_setting('app' || '${LONG_NAME.slice(3, 67)}', true)`],
  },
  'a custom setting behind a nested comment': { run: ['SET /* /* */ */ app.x = 1'], ask: [X] },
  'a custom setting behind a long gap': { run: [`SET app${' '.repeat(70_000)}.x = 1`], ask: [X] },
  'a custom setting behind literals of each kind': {
    run: [`SELECT '\\', E'\\''\n'\\'', $a$ $$ ' $a$ AS "'", 1 AS a$$; SET app.x = 1; -- '`],
    ask: [X],
  },
  'a custom setting that a view sets': {
    schema: "CREATE VIEW v AS SELECT set_config('app.x', '1', false); GRANT ALL ON v TO app",
    run: ['TABLE v'],
    ask: [X],
  },
  'a custom setting that EXECUTE sets from a template': {
    run: ["DO $$ BEGIN EXECUTE format('SET app.x = %L', 1); END $$"],
    ask: [X],
  },
  'a session whose data looks like code': {
    run: [
      `SELECT 'Steps:\nSet "café" up;\nload ''it''; do $1; U&"x"', 'set_config(k), setseed', $$create function; execute$$`,
      `SELECT ${Array.from({ length: 1_100 }, (_, at) => `'Please reset it${at}.now'`).join()}`,
      `SELECT count(*) FROM (VALUES ${Array.from({ length: 20_000 }, () => "(1, ';set é')").join()}) AS v`,
      `CREATE TYPE pair AS (b int); CREATE TABLE t (a pair, "é" int); UPDATE t SET a.b = 1; UPDATE t\nSET "é" = 1`,
    ],
    ask: ['SELECT 1'],
  },
  'what drivers and frameworks send': {
    run: [
      "SET client_min_messages TO 'warning'; SET standard_conforming_strings = on; SET intervalstyle = iso_8601",
      `SET SESSION timezone TO 'UTC'; SET NAMES 'utf8'; SET extra_float_digits = 3; SET search_path TO "$user", public`,
      extended("SELECT set_config('TimeZone', $1, false), current_setting($2)", ['Asia/Tokyo', 'jit']),
      extended('SELECT set_config(CAST($1 AS text), $2, false)', ['app.x', 'v'.repeat(70_000)]),
      extended(
        "SELECT set_config('role', $1, true), set_config($2, $3, true)",
        ['tenant', 'request.jwt', '{}'],
        'p',
      ),
      extended("SELECT 'active'::text", [], 'q'),
      "BEGIN; SET LOCAL timezone = 'UTC'",
      'COMMIT',
      "PREPARE r AS SELECT ';'",
      `CREATE FUNCTION pg_temp.f() RETURNS void AS $f$ BEGIN NULL; EXCEPTION WHEN unique_violation THEN NULL; END $f$
        LANGUAGE plpgsql; SELECT pg_temp.f(); DROP FUNCTION pg_temp.f()`,
    ],
    ask: ["SELECT md5(current_setting('app.x'))", 'SHOW request.jwt', rerun('q'), 'EXECUTE r'],
  },
  'a session whose driver has closed many statements that set a bound name': {
    run: Array.from({ length: 11 }, (_, round) => [
      ...Array.from({ length: 100 }, (__, at) => [
        wire.parse(`p${round}_${at}`, "SELECT set_config($1, '1', true)"),
        wire.close(`p${round}_${at}`),
      ]).flat(),
      wire.sync,
    ]),
    ask: ['SELECT 1'],
  },
  'a session that sets computed names for one transaction, with row security': {
    schema: `CREATE TABLE t AS SELECT 'a' AS s; GRANT ALL ON t TO app; ALTER TABLE t ENABLE ROW LEVEL SECURITY;
      CREATE POLICY own ON t USING (s = current_setting('jwt.user'))`,
    run: [
      extended('SELECT set_config(el->>0, el->>1, true) FROM json_array_elements($1) AS el', [
        '[["jwt.user", "a"]]',
      ]),
    ],
    ask: ['SELECT count(*) FROM t'],
  },
  ...Object.fromEntries(
    [
      "EXECUTE format('INSERT INTO %I.%I (s) SELECT ($1).%I', TG_TABLE_SCHEMA, 't_' || NEW.s, 's') USING NEW",
      "EXECUTE 'INSERT INTO ' || quote_ident('t_' || NEW.s) || ' VALUES (' || quote_nullable(NEW.s) || ')'",
      "DECLARE q text; BEGIN q := format('INSERT INTO %I VALUES (%L)', 't_2027', NEW.s); EXECUTE q; END",
      "RAISE NOTICE 'cannot execute'; -- do not execute\n NULL",
    ].map((body) => [
      `a session that has fired the trigger ${body}`,
      { schema: trigger(body), run: [INSERT], ask: [INSERT, 'SELECT count(*) FROM t_2027'] },
    ]),
  ),
  'a session that has run PL/pgSQL, but has named no table or view with opaque code': {
    schema: `${DYNAMIC_TRIGGER} CREATE EXTENSION dblink; CREATE VIEW v AS SELECT dblink_get_connections()`,
    run: ['DO $$ BEGIN END $$', "SELECT 't', 'v'"],
    ask: ['SELECT 1'],
  },
  'a session that has run PL/pgSQL, but only reads a table with an opaque trigger': {
    schema: trigger('BEGIN EXECUTE NEW.s; EXCEPTION WHEN OTHERS THEN NULL; END'),
    run: ['DO $$ BEGIN PERFORM FROM t; END $$', 'TABLE t'],
    ask: ['SELECT count(*) FROM t'],
  },
  'a session beside handlers that cannot hide the loss of currval, or that it does not call': {
    schema: `CREATE SEQUENCE s; GRANT ALL ON s TO app;
      ${plpgsql('f()', "PERFORM nextval('s'); RETURN lastval(); EXCEPTION WHEN unique_violation THEN RETURN 0", 'int8')}
      ${plpgsql('g()', 'RETURN lastval(); EXCEPTION WHEN OTHERS THEN RETURN 0', 'int8')}`,
    run: ['SELECT f()'],
    ask: ['SELECT f()'],
  },
  'a session with stale statements in its cache, which it replaces': {
    run: [
      'CREATE TABLE t (a int4); CREATE TABLE u ()',
      [wire.parse('p', 'TABLE t'), wire.parse('q', 'SELECT 1'), wire.parse('r', 'TABLE u'), wire.sync],
      'SET exit_on_error = on',
    ],
    meanwhile: 'ALTER TABLE t ALTER a TYPE float4; DROP TABLE u',
    ask: [rerun('q'), 'DEALLOCATE r', [wire.close('p'), ...extended('SELECT 2', [], 'p')], rerun('p')],
  },
  'a session with a preloaded library that the relay knows': {
    schema: "ALTER DATABASE DB SET session_preload_libraries = 'auto_explain'",
    run: [],
    ask: ['SHOW auto_explain.log_min_duration'],
  },
  'a session that has no setting of its own': {
    run: [],
    ask: ["SELECT count(*) FROM pg_settings WHERE source = 'session' AND name <> 'client_encoding'"],
  },
  'a custom setting that exists, but is empty': { run: ['BEGIN; SET LOCAL app.x = 1; END'], ask: [X] },
  'a custom setting across two windows of a long text': {
    run: [`${PADDING} SET app.x = 1; ${PADDING}`],
    ask: [X],
  },
  'a custom setting whose name is a bound parameter': {
    run: [extended('SELECT set_config($2, $1, false)', ['1', 'app.x'])],
    ask: [X],
  },
  'the same, in a named statement that is bound later': {
    run: [extended('SELECT set_config($1::text, $2, false)', ['a.b', '1'], 'p'), rerun('p', ['app.x', '2'])],
    ask: [X, rerun('p', ['app.x', '3']), X],
  },
  'the same, in an unnamed statement that a skipped Parse has not replaced': {
    run: [
      [wire.parse('', "SELECT set_config($1, '1', false)"), wire.sync],
      [wire.describe('missing'), wire.parse('', 'SELECT $1'), wire.sync],
      rerun('', ['app.x']),
    ],
    ask: [X],
  },
  'a custom setting that a function sets': {
    schema: `${plpgsql('f()', "PERFORM set_config('app.x', '1', false); SET app.y = 2")}
      CREATE FUNCTION g() RETURNS text BEGIN ATOMIC SELECT set_config('app.z', '3', false); END`,
    run: ['SELECT f(), g()'],
    ask: [X, 'SHOW app.y', 'SHOW app.z'],
  },
  'the same, if the function has been dropped since': {
    schema: plpgsql('f()', 'SET app.x = 1'),
    run: ['SELECT f()'],
    meanwhile: 'DROP FUNCTION f',
    ask: [X],
  },
  'a custom setting that a DO block sets': { run: ['DO $$ BEGIN SET app.x = 1; END $$'], ask: [X] },
  'a setting of an extension': {
    schema:
      'CREATE EXTENSION pg_trgm; CREATE EXTENSION pgcrypto; CREATE EXTENSION hstore; CREATE EXTENSION citext',
    run: ['SELECT set_limit(0.75), gen_random_bytes(1)'],
    ask: ['SELECT show_limit()'],
  },
  'a session that has not called the opaque functions of its database': {
    schema: `${DYNAMIC} CREATE EXTENSION dblink; CREATE TABLE t (s text);
      ${plpgsql('stamp()', "NEW.s = 'x'; RETURN NEW", 'trigger')} GRANT ALL ON t TO app;
      CREATE TRIGGER stamp BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION stamp()`,
    run: [
      "INSERT INTO t VALUES ('what to do'), ('load'), ('Set up; load') ON CONFLICT\nDO NOTHING",
      "UPDATE t\nSET s = ''",
    ],
    ask: ['SELECT count(*) FROM t'],
  },
  'a session that has not run PL/pgSQL, beside an opaque trigger': {
    schema: DYNAMIC_TRIGGER,
    run: ['SELECT 1'],
    ask: ['SELECT 1'],
  },
  'prepared statements, with their types and names': {
    run: [
      'PREPARE "pä"(numeric, text) AS SELECT $1 / 2 || $2;',
      [
        wire.parse('q', 'SELECT pg_typeof($1)', [21]),
        wire.parse('gone', 'SELECT 1'),
        wire.close('gone'),
        wire.sync,
      ],
      [wire.parse('q', 'SELECT 2'), wire.sync],
      [wire.parse('empty', ''), wire.parse('begin', 'BEGIN'), wire.sync],
    ],
    ask: [`EXECUTE "pä"(1, 'x')`, rerun('q', ['1']), rerun('gone'), rerun('empty'), rerun('begin'), 'END'],
  },
  'the unnamed statement': {
    run: [[wire.parse('', 'SELECT $1 + 1', [20]), wire.describe(''), wire.sync]],
    ask: [rerun('', ['1']), 'SELECT 1', rerun('', ['1'])],
  },
  'a session that has used sequences, temporary tables, locks and LISTEN, and has none left': {
    run: [
      'CREATE TABLE t (id serial); INSERT INTO t DEFAULT VALUES; CREATE TEMP TABLE u () ON COMMIT DROP',
      'LISTEN a; UNLISTEN a; SELECT pg_advisory_lock(1), pg_advisory_unlock(1), pg_advisory_xact_lock(2)',
    ],
    ask: ['INSERT INTO t DEFAULT VALUES', 'SELECT lastval()', "SELECT currval('t_id_seq')"],
  },
  'a session that has called the functions for large objects': {
    run: [[wire.call(957, '-1')]],
    ask: ['SELECT count(*) FROM pg_largeobject_metadata'],
  },
};

const closed: Readonly<Record<string, Case & { readonly reason: ObstacleReason }>> = {
  LISTEN: { run: ['LISTEN a'], reason: 'listen' },
  'an advisory lock': { run: ['SELECT pg_advisory_lock_shared(1, 2)'], reason: 'advisory-lock' },
  'a temporary table': { run: ['CREATE TEMP TABLE t ()'], reason: 'temporary-object' },
  'a temporary type': { run: ["CREATE TYPE pg_temp.e AS ENUM ('a')"], reason: 'temporary-object' },
  'a held cursor': { run: ['DECLARE c CURSOR WITH HOLD FOR SELECT 1'], reason: 'held-cursor' },
  'a temporary slot': {
    user: 'postgres',
    run: ["SELECT pg_create_physical_replication_slot('s', false, true)"],
    reason: 'replication',
  },
  setseed: { run: ['SELECT pg_catalog."setseed"(0.5)'], reason: 'seed' },
  'SET seed': { run: ['SET seed TO 0.5'], reason: 'seed' },
  'a seed through a bound name': {
    run: [extended("SELECT set_config($1, '0.5', false)", ['Seed'])],
    reason: 'seed',
  },
  LOAD: { user: 'postgres', run: ["/* a */ LOAD 'auto_explain'"], reason: 'library' },
  'a library that only pg_settings shows': {
    schema: `CREATE EXTENSION pg_trgm; UPDATE pg_proc SET probin = '$libdir/auto_explain' WHERE proname = 'show_limit'`,
    user: 'postgres',
    run: [extended('SELECT show_limit()')],
    reason: 'library',
  },
  'a preloaded library that the relay does not know': {
    schema: "ALTER DATABASE DB SET session_preload_libraries = 'basebackup_to_shell'",
    run: [],
    reason: 'library',
  },
  'a computed name': { run: ["SELECT set_config('app' || '.x', '1', false)"], reason: 'unknown-setting' },
  'a name in two literals': {
    run: ["SELECT set_config('app'\n'.x', '1', false)"],
    reason: 'unknown-setting',
  },
  'a name in Unicode escapes': { run: ['SET U&"app\\002ex" = 1'], reason: 'unknown-setting' },
  'a name that is not ASCII': { run: ['SET app.ä = 1'], reason: 'unknown-setting' },
  'a name that EXECUTE passes': {
    run: ["PREPARE p AS SELECT set_config($1, '1', false)", "EXECUTE p('app.x')"],
    reason: 'unknown-setting',
  },
  "a name that EXECUTE passes to a driver's statement": {
    run: [[wire.parse('p', "SELECT set_config($1, '1', false)"), wire.sync], "EXECUTE p('app.x')"],
    reason: 'unknown-setting',
  },
  'the same, if the EXECUTE was parsed first': {
    run: [
      [
        wire.parse('e', "EXECUTE P('app.x')"),
        wire.parse('p', "SELECT set_config($1, '1', false)"),
        wire.sync,
      ],
      rerun('e'),
    ],
    reason: 'unknown-setting',
  },
  'a bound name that only a cast makes valid': {
    run: [[wire.parse('', "SELECT set_config($1, '1', false)", [1042]), ...rerun('', ['app.x '])]],
    reason: 'unknown-setting',
  },
  'a bound name behind a huge value': {
    run: [extended('SELECT length(set_config($2, $1, false))', ['v'.repeat(70_000), 'app.x'])],
    reason: 'unknown-setting',
  },
  'set_config as a function call message': {
    run: [[wire.call(2078, 'app.x', '1', 'f')]],
    reason: 'opaque-code',
  },
  'a DO block with EXECUTE': {
    run: ["DO $$ BEGIN EXECUTE lower('SE') || 'T app.x = 1'; END $$"],
    reason: 'opaque-code',
  },
  ...Object.fromEntries(
    [
      "format('SET app.%I = 1', 'x')",
      "format('%I app.x = 1', 'set')",
      "format('SELECT %I(0.5)', 'setseed')",
      "format('SELECT * FROM pg_catalog.%I(0.5)', 'setseed')",
      "format('SELECT ($1).%I', 'setseed') USING 0.5::float8",
      "format('DO %L', 'BEGIN SET app.x = 1; END')",
      "format('SELECT 1 -- %L', E'\\n; SET app.x = 1 --')",
      "format('SELECT ''%I''', '''; SET app.x = 1; SELECT ''')",
      "format('%s', 'SET app.x = 1')",
    ].map((sql) => [
      `EXECUTE ${sql}`,
      { run: [`DO $$ BEGIN EXECUTE ${sql}; END $$`], reason: 'opaque-code' as const },
    ]),
  ),
  'a name that a template quotes': {
    run: ["DO $$ BEGIN EXECUTE format('SELECT set_config(%L, %L, false)', 'app.x', 1); END $$"],
    reason: 'unknown-setting',
  },
  'literals that the relay could misread': {
    run: ['SET standard_conforming_strings = off', "SELECT '\\''; SET app.x = 1; -- '"],
    reason: 'unknown-setting',
  },
  'a C function that has state, although it is declared immutable': {
    schema: 'CREATE EXTENSION isn',
    run: ['SELECT isn_weak(true)'],
    reason: 'opaque-code',
  },
  "a seed among the database's defaults": {
    schema: 'ALTER DATABASE DB SET seed = 0.5',
    run: [],
    reason: 'seed',
  },
  ...Object.fromEntries(
    Object.entries({
      'a view': ['CREATE VIEW u AS TABLE t', 'INSERT INTO u VALUES ($1)'],
      'a parent': [
        'CREATE TABLE u (s text) PARTITION BY LIST (s); ALTER TABLE u ATTACH PARTITION t DEFAULT',
        'INSERT INTO u VALUES ($1)',
      ],
      'a foreign key': [
        `CREATE TABLE u (s text UNIQUE); INSERT INTO u VALUES (''); INSERT INTO t VALUES ('');
         ALTER TABLE t ADD FOREIGN KEY (s) REFERENCES u (s) ON UPDATE CASCADE;
         CREATE TRIGGER again BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION fire()`,
        'UPDATE u SET s = $1',
      ],
      'a template': [
        plpgsql('f(n text, s text)', "EXECUTE format('INSERT INTO %I VALUES (%L)', n, s)"),
        "SELECT f('t', $1)",
      ],
      'an unusual name': ['ALTER TABLE t RENAME TO "ä b"', 'INSERT INTO "ä b" VALUES ($1)'],
    }).map(([way, [schema = '', sql = '']]) => [
      `a trigger with EXECUTE, through ${way}`,
      {
        schema: DYNAMIC_TRIGGER + schema,
        user: 'postgres',
        run: [extended(sql, [SET_X])],
        reason: 'opaque-code' as const,
      },
    ]),
  ),
  'a trigger with EXECUTE, on a table that was renamed after the login': {
    schema: `${DYNAMIC_TRIGGER} GRANT ALL ON t TO app`,
    later: 'ALTER TABLE t RENAME TO u',
    run: [extended('INSERT INTO u VALUES ($1)', [SET_X])],
    reason: 'opaque-code',
  },
  'a DO block with escapes': { run: ["DO E'BEGIN \\x53ET app.x = 1; END'"], reason: 'opaque-code' },
  query_to_xml: {
    run: [extended("SELECT query_to_xml($1, true, true, '')", ['SELECT 1'])],
    reason: 'opaque-code',
  },
  'a function that computes the name': {
    schema: plpgsql('f(k text)', "PERFORM set_config('app.' || k, '1', false)"),
    run: ["SELECT F('x')"],
    reason: 'opaque-code',
  },
  'a function that calls one with EXECUTE': {
    schema: `${DYNAMIC} CREATE FUNCTION outer_one(text) RETURNS void LANGUAGE sql AS 'SELECT dynamic($1)'`,
    run: [extended('SELECT outer_one($1)', ['SET app.x = 1'])],
    reason: 'opaque-code',
  },
  'such a function that has been dropped since': {
    schema: DYNAMIC,
    run: [extended('SELECT dynamic($1)', ['SET app.x = 1'])],
    meanwhile: 'DROP FUNCTION dynamic',
    reason: 'opaque-code',
  },
  'such a function that is newer than the session': {
    later: DYNAMIC,
    run: [extended('SELECT dynamic($1)', [SET_X])],
    reason: 'opaque-code',
  },
  'such a function that the session has created and dropped': {
    run: [DYNAMIC, extended('SELECT dynamic($1)', ['SET app.x = 1']), 'DROP FUNCTION dynamic'],
    reason: 'opaque-code',
  },
  'a trigger with EXECUTE': {
    schema: `${DYNAMIC_TRIGGER} GRANT ALL ON t TO app`,
    run: [extended('INSERT INTO t VALUES ($1)', ['SET app.x = 1'])],
    reason: 'opaque-code',
  },
  'a default with setseed': {
    schema: 'CREATE TABLE t (s text DEFAULT setseed(0.5)); GRANT ALL ON t TO app',
    run: ['INSERT INTO t DEFAULT VALUES'],
    reason: 'opaque-code',
  },
  'another name for set_config': {
    schema: "CREATE FUNCTION put(text, text, bool) RETURNS text LANGUAGE internal AS 'set_config_by_name'",
    run: ["SELECT put('app.x', '1', false)"],
    reason: 'opaque-code',
  },
  crosstab: {
    schema: 'CREATE EXTENSION tablefunc',
    run: [extended('SELECT crosstab2($1)', ['SELECT 1'])],
    reason: 'opaque-code',
  },
  'a function of dblink': {
    schema: 'CREATE EXTENSION dblink',
    run: ['SELECT dblink_get_connections()'],
    reason: 'opaque-code',
  },
  'a PREPARE that shares its text with another statement': {
    run: ['CREATE TABLE t ()', 'PREPARE p AS SELECT 1; INSERT INTO t DEFAULT VALUES'],
    reason: 'prepared-statement',
  },
  'a statement whose literal would now mean something else': {
    run: ["PREPARE p AS SELECT '02/03/2027'::date", 'SET datestyle = DMY'],
    reason: 'prepared-statement',
  },
  'defaults that have changed since the login': {
    run: [],
    meanwhile: 'ALTER DATABASE DB SET app.x = 1',
    reason: 'login-defaults',
  },
  'a role that it may no longer take': {
    schema: 'CREATE ROLE former ROLE app',
    run: ['SET ROLE former'],
    meanwhile: 'REVOKE former FROM app',
    reason: 'not-restored',
  },
};

const CAUGHT = 'DO $$ BEGIN PERFORM lastval(); EXCEPTION WHEN OTHERS THEN NULL; END $$';
const SEQUENCE = ['CREATE SEQUENCE s', "SELECT nextval('s')"];
const UNSEEN = {
  later: plpgsql('f()', `${SET_X}; PERFORM setseed(0.5)`),
  run: ['SELECT f()'],
  meanwhile: 'DROP FUNCTION f',
};
const STALE = {
  run: ['CREATE TABLE t (a int4)', [wire.parse('p', 'TABLE t'), wire.sync]],
  meanwhile: 'ALTER TABLE t ALTER a TYPE float4',
};

/** The session is carried, and ends at `ask`, whose answer could differ from that of a direct connection. */
const closedLater: Readonly<
  Record<string, Case & { readonly ask: Request; readonly reason: ObstacleReason }>
> = {
  lastval: { run: SEQUENCE, ask: 'SELECT lastval()', reason: 'sequence-value' },
  currval: { run: SEQUENCE, ask: "SELECT currval('s')", reason: 'sequence-value' },
  'a handler around lastval': { run: SEQUENCE, ask: CAUGHT, reason: 'sequence-value' },
  'such a handler in a statement from before the move': {
    run: [...SEQUENCE, [wire.parse('p', CAUGHT), wire.sync]],
    ask: rerun('p'),
    reason: 'prepared-statement',
  },
  'such a handler in a function': {
    schema: plpgsql('f()', 'RETURN lastval(); EXCEPTION WHEN OTHERS THEN RETURN 0', 'int8'),
    run: SEQUENCE,
    ask: 'SELECT f()',
    reason: 'sequence-value',
  },
  'a handler around EXECUTE': {
    schema: plpgsql('f(s text)', 'EXECUTE s; EXCEPTION WHEN OTHERS THEN NULL'),
    run: SEQUENCE,
    ask: extended('SELECT f($1)', ['SELECT lastval()']),
    reason: 'sequence-value',
  },
  'a statement whose columns have changed': { ...STALE, ask: rerun('p'), reason: 'prepared-statement' },
  "the same, through a driver's statement with EXECUTE": {
    run: ['CREATE TABLE u ()', [wire.parse('p', 'DELETE FROM u'), wire.parse('e', 'EXECUTE p'), wire.sync]],
    meanwhile: 'DROP TABLE u',
    ask: rerun('e'),
    reason: 'prepared-statement',
  },
  'the same, through EXECUTE': { ...STALE, ask: 'EXECUTE p', reason: 'prepared-statement' },
  'the setting of a function that the relay never saw': {
    ...UNSEEN,
    ask: 'SHOW app.x',
    reason: 'unknown-setting',
  },
  'the same, by a computed name': { ...UNSEEN, ask: X, reason: 'unknown-setting' },
  'the seed of such a function': { ...UNSEEN, ask: 'SELECT random()', reason: 'seed' },
  "the setting of a column's default that the relay never saw": {
    schema: `CREATE TABLE t (s text); GRANT ALL ON t TO app; CREATE FUNCTION f(text) RETURNS text RETURN current_setting($1, true)`,
    later: "ALTER TABLE t ALTER s SET DEFAULT set_config('app.x', '1', false)",
    run: ['INSERT INTO t DEFAULT VALUES'],
    meanwhile: 'ALTER TABLE t ALTER s DROP DEFAULT',
    ask: "SELECT f('app.x')",
    reason: 'unknown-setting',
  },
  'the empty setting that a computed name has left': {
    run: ["SELECT set_config('app' || '.x', '1', true)"],
    ask: X,
    reason: 'unknown-setting',
  },
};

describe('the state of a relayed session', () => {
  let site: RelaySite;
  let count = 0;
  before(async () => (site = await startRelaySite()));
  after(() => site.stop());
  beforeEach(() => eventually(() => site.relay.report().sessions.length === 0));
  afterEach(() => site.endClients());

  async function begin(one: Case, isDirect = false): Promise<WireClient> {
    const database = `db${++count}`;
    const admin = (sql = ''): Promise<unknown> =>
      site.sql(sql.replaceAll('DATABASE DB', `DATABASE ${database}`), database);
    await site.sql(`CREATE DATABASE ${database}`);
    await admin(`GRANT ALL ON SCHEMA public TO PUBLIC; ${one.schema ?? ''}`);
    const client = await (isDirect
      ? site.connectDirectly(one.user, database)
      : site.connect(one.user, database));
    await client.run('SELECT 1');
    if (one.later !== undefined) await admin(one.later);
    for (const request of one.run) {
      // Only messages of the extended protocol are meant to fail.
      if (typeof request === 'string') await client.run(request);
      else await client.value(request);
    }
    await admin(one.meanwhile);
    return client;
  }

  for (const [name, one] of Object.entries(carried))
    it(`is carried, twice: ${name}`, async () => {
      const [client, direct] = [await begin(one), await begin(one, true)];
      await site.move();
      await site.move();
      assert.deepEqual(
        site.relay.report().sessions.map(({ moves }) => moves),
        [2],
        site.lastClosed()?.reason,
      );
      for (const request of one.ask) assert.equal(await client.value(request), await direct.value(request));
    });

  for (const [name, one] of Object.entries(closed))
    it(`is closed: ${name}`, async () => {
      const client = await begin(one);
      await site.move();
      assert.equal(await client.value('SELECT 1'), 'closed');
      assert.equal(site.lastClosed()?.reason, one.reason);
    });

  for (const [name, one] of Object.entries(closedLater))
    it(`is closed before it could notice a loss: ${name}`, async () => {
      const client = await begin(one);
      // A backend reports its counts when it ends.
      const admins = "SELECT count(*) FROM pg_stat_activity WHERE usename = 'postgres' AND datname ~ '^db'";
      await eventually(async () => (await site.sql(admins)) === '0');
      await site.move();
      await site.move();
      assert.equal(await client.value('SELECT 1'), '1');
      assert.equal(await client.value(one.ask), 'closed');
      assert.equal(site.lastClosed()?.reason, one.reason);
    });

  it('logs in without a rollback in the statistics', async () => {
    const rollbacks = `SELECT xact_rollback FROM pg_stat_database WHERE datname = 'db${count + 1}'`;
    await begin({ run: [] });
    for (let left = 5; left > 0; left -= 1) await (await site.connect('app', `db${count}`)).run('SELECT 1');
    site.endClients();
    await eventually(
      async () => (await site.sql("SELECT count(*) FROM pg_stat_activity WHERE usename = 'app'")) === '0',
    );
    assert.equal(await site.sql(rollbacks), '0');
  });

  it('is closed as soon as it would miss an unnamed statement that was too long to keep', async () => {
    const long = { run: [extended(`SELECT 1 ${PADDING}${PADDING}`)] };
    const [needs, replaces] = [await begin(long), await begin(long)];
    await site.move();
    assert.equal(await replaces.value(extended('SELECT 2')), '2');
    assert.equal(await needs.value(rerun('')), 'closed');
  });

  it('is read although its statement_timeout is shorter than the questions', async () => {
    const client = await begin({ run: [] });
    await client.value('SET statement_timeout = 1');
    await eventually(async () => {
      site.relay.survey();
      await site.settled();
      return site.relay.report().sessions[0]?.obstacle === undefined;
    });
    await eventually(async () => (await client.value('SHOW statement_timeout')) === '1ms');
  });

  it('stays as it is through a survey and a pause that end without a move, and the report has the reason', async () => {
    const client = await begin({ run: ['LISTEN a', 'SET ROLE tenant', extended('SELECT pg_backend_pid()')] });
    site.order({ next: site.other });
    await site.settled();
    const [session] = site.relay.report().sessions;
    assert.equal(session?.obstacle?.reason, 'listen');
    site.order({ pauseFor: 60_000 });
    await site.settled();
    await site.sql('NOTIFY a', session.database);
    assert.equal((await client.receive(1, 'A')).length, 1);
    site.order({ pauseFor: undefined, next: undefined });
    assert.equal(await client.value(rerun('')), String(session.pid));
    assert.equal(await client.value('SELECT current_user'), 'tenant');
    assert.equal(await client.value('SELECT count(*) FROM pg_prepared_statements'), '0');
  });
});
