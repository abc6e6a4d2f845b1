/** An endpoint is PostgreSQL: the same scripts get the same answers directly, in a session, and in transaction mode. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, afterEach, before, describe, it } from 'node:test';
import { repository } from '../../playground/paths.js';
import { settingsOf } from '../../src/adapters/pgbouncer/endpoints/derive.js';
import { sessionReset } from '../../src/domain/routing/session-reset.js';
import { eventually } from '../support/eventually.js';
import { DIFFERENCES, type ParityDifference } from './parity-differences.js';
import { startPgBouncer, type PgBouncerServer } from './pgbouncer-server.js';
import { iniLines, startRelaySite, type RelaySite } from './relay-site.js';
import { errorCode, extended, rerun, wire, type WireClient, type WireMessage } from './wire-client.js';

interface Script {
  readonly startup?: Readonly<Record<string, string>>;
  /** Each ends with a ReadyForQuery. */
  readonly steps: readonly (string | readonly Buffer[])[];
}

const steps = (...all: Script['steps']): Script => ({ steps: all });

const REPORTED = [
  'server_version',
  'server_encoding',
  'is_superuser',
  'in_hot_standby',
  'session_authorization',
];
const PASSED_ON = {
  application_name: 'shop',
  TimeZone: 'Asia/Tokyo',
  DateStyle: 'SQL, DMY',
  IntervalStyle: 'iso_8601',
  client_encoding: 'LATIN1',
};
const USES_THEM = `SELECT current_setting('application_name'), '2027-01-02 03:00+00'::timestamptz, '1 day'::interval, chr(252)`;

/** These get PostgreSQL's answers in both modes. */
const ALIKE: Readonly<Record<string, Script>> = {
  'who and where': steps('SELECT current_user, session_user, current_database(), current_schemas(true)'),
  defaults: steps(
    `SELECT name, setting FROM pg_settings WHERE context = 'user' AND name !~ '^tcp_|\\.' ORDER BY 1`,
  ),
  'transactions and savepoints': steps(
    'BEGIN',
    'INSERT INTO t VALUES (1)',
    'SAVEPOINT s',
    'SELECT 1/0',
    'SELECT 1',
    'ROLLBACK TO s',
    'COMMIT',
    'TABLE t',
  ),
  'errors and notices': steps(
    'SELEC',
    "DO $$BEGIN RAISE NOTICE 'hello' USING HINT = 'hint'; END$$",
    '',
    'COMMIT',
  ),
  'several statements in one message': steps('INSERT INTO t VALUES (1); SELECT 1/0', 'SELECT 1; TABLE t'),
  "a driver's prepared statement": steps(
    extended('SELECT $1::int + 1', ['1'], 'plus'),
    rerun('plus', ['2']),
    [wire.describe('plus'), wire.sync],
  ),
  'a pipeline with an error': steps(
    [...extended('INSERT INTO t VALUES (1)').slice(0, 3), ...extended('SELECT 1/0')],
    'TABLE t',
  ),
  COPY: steps([wire.query('COPY t FROM STDIN'), wire.copyData('1\n2\n'), wire.copyDone], 'COPY t TO STDOUT'),
  'state within a transaction': steps(
    'BEGIN ISOLATION LEVEL SERIALIZABLE',
    "SET LOCAL ROLE tenant; SET LOCAL work_mem = '7MB'; SELECT pg_advisory_xact_lock(1); DECLARE c CURSOR FOR SELECT 1",
    "FETCH c; SELECT current_user, current_setting('work_mem'), current_setting('transaction_isolation')",
    'COMMIT',
    'SELECT current_user',
  ),
  'settings that PgBouncer passes on': { startup: PASSED_ON, steps: [USES_THEM, USES_THEM] },
  'SET of such a setting': steps("SET TimeZone = 'Asia/Tokyo'", USES_THEM),
};

const ISOLATION = 'SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL SERIALIZABLE';

/** These get them only in a session. */
const IN_SESSIONS: Readonly<Record<ParityDifference, readonly Script[]>> = {
  set: [
    steps("SET work_mem = '7MB'", 'SHOW work_mem'),
    // With PostgreSQL 18 and PgBouncer 1.26, the schema alone would stay.
    steps('SET search_path = pg_catalog; SET lock_timeout = 9', 'SELECT current_schema(); SHOW lock_timeout'),
    steps(ISOLATION, 'SHOW transaction_isolation'),
    steps("SELECT set_config('app.tenant', '7', false)", 'SHOW app.tenant'),
  ],
  role: [steps('SET ROLE tenant', 'SELECT current_user')],
  listen: [steps('LISTEN jobs', 'SELECT pg_listening_channels()')],
  lock: [steps('SELECT pg_advisory_lock(1)', 'SELECT pg_advisory_unlock(1)')],
  reset: ['RESET ALL', 'DISCARD ALL'].map((reset) => ({ startup: PASSED_ON, steps: [reset, USES_THEM] })),
  custom: [
    steps(
      'BEGIN; SET LOCAL app.user_id = 1; COMMIT',
      'RECONNECT',
      "SELECT current_setting('app.user_id', true)",
    ),
  ],
  objects: [
    steps('CREATE TEMP TABLE mine (n int)', 'TABLE mine'),
    steps('DECLARE c CURSOR WITH HOLD FOR SELECT 1', 'FETCH c'),
    steps('PREPARE p AS SELECT 1', 'EXECUTE p'),
    steps("SELECT nextval('s')", "SELECT currval('s')"),
  ],
  unnamed: [steps([wire.parse('', 'SELECT 1'), wire.sync], rerun(''))],
  startup: [
    { startup: { statement_timeout: '5s' }, steps: ['DISCARD ALL', 'SHOW statement_timeout'] },
    {
      startup: { options: '-c jit=off -c role=tenant' },
      steps: ['RESET ALL', 'SHOW jit; SELECT current_user'],
    },
  ],
  digits: [{ startup: { extra_float_digits: '0' }, steps: ['SELECT 0.1::float8 + 0.2'] }],
};

describe('an endpoint', () => {
  let site: RelaySite;
  let pooled: PgBouncerServer;
  before(async () => {
    const {
      ignore_startup_parameters = '',
      server_reset_query_always = '',
      server_reset_query = '',
    } = settingsOf(readFileSync(join(repository, 'templates/pgbouncer.ini.template'), 'utf8'));
    const reset = server_reset_query.replace('{{SessionReset}}', () => sessionReset(true));
    const template = { ignore_startup_parameters, server_reset_query_always, server_reset_query: reset };
    site = await startRelaySite({
      template,
      bouncerSettings: iniLines({ server_reset_query_always, server_reset_query: reset }),
    });
    pooled = await startPgBouncer({
      databases: `* = host=127.0.0.1 port=${site.postgres.port}`,
      // With one backend, each transaction waits for the reset after the last.
      settings: `auth_file = ${site.folder}/users\ndefault_pool_size = 1\n${iniLines(template)}`,
      version: 'new',
    });
    await site.sql('CREATE TABLE t (n int); CREATE SEQUENCE s; GRANT ALL ON t, s TO app');
  });
  after(async () => {
    await pooled.kill();
    await Promise.all([pooled.stop(), site.stop()]);
  });
  afterEach(() => site.endClients());

  /** The OIDs of a temporary table differ. */
  const show = ({ type, body }: WireMessage): string =>
    type === 'T' ? `T ${body.readInt16BE()}` : `${type} ${body.toString('latin1')}`;

  async function run(
    script: Script,
    way: PgBouncerServer | 'directly',
  ): Promise<{ answers: string[]; errors: number }> {
    await site.sql('TRUNCATE t; ALTER SEQUENCE s RESTART');
    const open = (): Promise<WireClient> => site.attempt(way, script.startup);
    let client = await open();
    const messages: WireMessage[] = [];
    for (const step of script.steps) {
      if (step === 'RECONNECT') client = await open();
      else messages.push(...(await client.exchange(typeof step === 'string' ? [wire.query(step)] : step)));
    }
    const told = [...REPORTED, ...Object.keys(PASSED_ON)].map(
      (name) => `${name}=${client.parameters.get(name) ?? ''}`,
    );
    const errors =
      messages.filter((one) => one.type === 'E' && errorCode(one) !== undefined).length +
      Number(client.isClosed);
    site.endClients();
    // The next run must not find this one's locks.
    await eventually(
      async () => (await site.sql("SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'")) === '0',
    );
    return { answers: [...messages.map(show), ...told], errors };
  }

  for (const [name, script] of Object.entries(ALIKE))
    it(`answers as PostgreSQL in both modes: ${name}`, async () => {
      const direct = await run(script, 'directly');
      assert.deepEqual(await run(script, site.bouncer), direct);
      assert.deepEqual(await run(script, pooled), direct);
    });

  for (const [name, { isSilent }] of Object.entries(DIFFERENCES))
    it(`answers as PostgreSQL in a session, and as the table says in transaction mode: ${name}`, async () => {
      for (const script of IN_SESSIONS[name as ParityDifference]) {
        const direct = await run(script, 'directly');
        assert.equal(direct.errors, 0);
        assert.deepEqual(await run(script, site.bouncer), direct);
        const other = await run(script, pooled);
        assert.notDeepEqual(other.answers, direct.answers, JSON.stringify(script));
        assert.equal(other.errors === 0, isSilent, JSON.stringify(script));
      }
    });
});
