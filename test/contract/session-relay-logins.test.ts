/** A login through PgBouncer and the relay: the settings of a connection string, and refusals. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer, type AddressInfo } from 'node:net';
import { after, afterEach, before, describe, it } from 'node:test';
import { PRIMARY_ONLY } from '../../src/adapters/pgbouncer/endpoints/primary-only.js';
import { relayedEntry, relayedSettings } from '../../src/adapters/pgbouncer/endpoints/relayed-settings.js';
import type { RelayOrders } from '../../src/relay/orders.js';
import { eventually, stays } from '../support/eventually.js';
import type { PgBouncerVersion } from './binaries.js';
import { startPgBouncer, type PgBouncerServer } from './pgbouncer-server.js';
import { startPostgres } from './postgres-server.js';
import { iniLines, PASSWORD, startRelaySite, type RelaySite } from './relay-site.js';
import { freePort } from './server-process.js';
import { wire, type WireClient } from './wire-client.js';

type Startup = Readonly<Record<string, string>>;

const JDBC = {
  client_encoding: 'UTF8',
  DateStyle: 'ISO',
  TimeZone: 'Europe/Berlin',
  extra_float_digits: '2',
};
const template = { track_extra_parameters: 'app.tenant', ignore_startup_parameters: 'extra_float_digits' };

let site: RelaySite;
let usual: RelayOrders;
const secrets: Record<string, string> = { app: PASSWORD, postgres: PASSWORD };

before(async () => {
  site = await startRelaySite({ template, settings: { log_connections: 'on', max_connections: '30' } });
  usual = site.relay.orders;
});
after(() => site.stop());
afterEach(async () => {
  site.endClients();
  site.relay.obey(usual);
  await eventually(() => site.relay.report().sessions.length === 0);
});

/** A role and a database of its own, so that PgBouncer has no pool for them. */
async function newPool(): Promise<{ user: string; database: string }> {
  const user = `role_${Object.keys(secrets).length}`;
  await site.sql(`CREATE ROLE ${user} LOGIN PASSWORD '${PASSWORD}' IN ROLE tenant`);
  await site.sql(`CREATE DATABASE ${user}`);
  secrets[user] = PASSWORD;
  await site.setSecrets(secrets);
  usual = { ...usual, secrets: site.relay.orders.secrets };
  return { user, database: user };
}

async function leave(client: WireClient): Promise<void> {
  client.end();
  await client.receive(Infinity);
}

/** The answer of a new client, which then leaves. */
async function ask(
  sql: string,
  startup: Startup = {},
  way: PgBouncerServer | 'directly' = site.bouncer,
): Promise<string | undefined> {
  const client = await site.attempt(way, startup);
  const value = await client.value(sql);
  await leave(client);
  return client.fatal ?? value;
}

const backendsOf = async (user: string): Promise<number> =>
  Number(await site.sql(`SELECT count(*) FROM pg_stat_activity WHERE usename = '${user}'`));

async function withBouncer(
  options: { settings: string; line?: string; version?: PgBouncerVersion },
  work: (bouncer: PgBouncerServer) => Promise<void>,
): Promise<void> {
  const bouncer = await startPgBouncer({
    databases: `* = host=${site.folder} port=5432 ${options.line ?? ''}`,
    settings: `auth_file = ${site.folder}/users\npool_mode = session\n${options.settings}`,
    version: options.version ?? 'new',
  });
  try {
    await work(bouncer);
  } finally {
    await bouncer.kill();
    await bouncer.stop();
  }
}

describe('the settings of a connection string', () => {
  const asked: readonly (readonly [name: string, value: string])[] = [
    ['search_path', 'shop, "My ""Own"" Schema"'],
    ['search_path', 'My-Schema,1st'],
    ['search_path', ''],
    ['search_path', '""'],
    ['search_path', 'a;b'],
    ['search_path', Array.from({ length: 60 }, (_, at) => `schema_${at}`).join()],
    ['statement_timeout', '5000'],
    ['statement_timeout', '0'],
    ['extra_float_digits', '0'],
    ['default_transaction_isolation', 'serializable'],
    ['default_transaction_read_only', 'on'],
    ['default_tablespace', ''],
    ['role', 'tenant'],
    ['timezone', 'asia/tokyo'],
    ['DateStyle', 'German'],
    ['application_name', "it's a \\ name; SET x='y';"],
    ['app.tenant', "ü'\\"],
  ];
  for (const [name, value] of asked)
    it(`keep ${name}=${value.slice(0, 30)} after RESET, DISCARD ALL and a move`, async () => {
      const show = `SHOW ${name}`;
      const expected = await ask(show, { [name]: value }, 'directly');
      const options = `-c ${name}=${value.replace(/[\\ ]/g, '\\$&')}`;
      assert.equal(await ask(show, { options }), expected);
      const client = await site.attempt(site.bouncer, { [name]: value });
      for (const step of ['SELECT 1', `RESET ${name}`, 'RESET ALL', 'DISCARD ALL', 'move', 'DISCARD ALL']) {
        await (step === 'move' ? site.move() : client.run(step));
        assert.equal(await client.value(show), expected, step);
      }
      assert.equal(await ask(show), await ask(show, {}, 'directly'), 'the next client');
    });

  it('include all that any role may set in this PostgreSQL', async () => {
    const names = String(
      await site.sql("SELECT string_agg(name, ' ') FROM pg_settings WHERE context = 'user'"),
    );
    // The others are for developers, or last for one transaction.
    const missing = names.split(' ').filter((name) => usual.tracked?.includes(name) !== true);
    const excused =
      /^(DateStyle|TimeZone|application_name|client_encoding|standard_conforming_strings|scram_iterations|transaction_(isolation|read_only|deferrable)|(debug|trace|jit|force)_.*)$/;
    assert.deepEqual(
      missing.filter((name) => !excused.test(name)),
      [],
    );
  });

  it("override a role's defaults, even with PostgreSQL's own default", async () => {
    const pool = await newPool();
    await site.sql(`ALTER ROLE ${pool.user} SET statement_timeout = '7s'`);
    assert.equal(await ask('SHOW statement_timeout', { ...pool, statement_timeout: '0' }), '0');
    assert.equal(await ask('SHOW statement_timeout', pool), '7s');
  });

  for (const startup of [
    { statement_timeout: 'soon' },
    { statement_timeout: '' },
    { TimeZone: 'Mars/Olympus' },
    { search_path: '"open' },
    { role: 'postgres' },
    { session_replication_role: 'replica' },
  ])
    it(`get PostgreSQL's error for ${JSON.stringify(startup)}`, async () => {
      const expected = await ask('SELECT 1', startup, 'directly');
      assert.match(expected ?? '', /^(22023|42501) /);
      assert.equal(await ask('SELECT 1', startup), expected);
      assert.equal(await ask('SELECT 1'), '1');
    });

  it("are refused if PgBouncer does not know or would skip them, also for a pool's first client", async () => {
    const pool = await newPool();
    for (const name of ['app.tenant', 'temp_tablespaces', 'work_mem'])
      assert.match(
        (await ask('SELECT 1', { ...pool, [name]: 'x'.repeat(126) })) ?? '',
        new RegExp(`^54000 .*"${name}"`),
      );
    assert.equal(await ask('SHOW app.tenant', { ...pool, 'app.tenant': 'x'.repeat(120) }), 'x'.repeat(120));
    assert.match((await ask('SELECT 1', { ...pool, 'app.other': '1' })) ?? '', /^08P01 .*app\.other/);
  });

  it('cannot choose another database through search_path, which PgBouncer does not quote', async () => {
    const answer = await ask('SELECT current_database()', { search_path: "a;SET database='template1'" });
    assert.match(answer ?? '', /^22023 /);
  });

  it("are told to the client in PostgreSQL's spelling", async () => {
    const client = await site.attempt(site.bouncer, { TimeZone: 'asia/tokyo', DateStyle: 'SQL' });
    await client.run('SELECT 1');
    assert.deepEqual(
      [client.parameters.get('TimeZone'), client.parameters.get('DateStyle')],
      ['Asia/Tokyo', 'SQL, MDY'],
    );
  });

  it("are not confused with a client's first statement", async () => {
    const client = await site.attempt(site.bouncer);
    await client.run("SET TimeZone='Asia/Tokyo';", 'RESET ALL');
    assert.equal(await client.value('SHOW TimeZone'), await ask('SHOW TimeZone', {}, 'directly'));
  });

  it('cost one login for clients that are alike, and never hide a new default', async () => {
    const pool = await newPool();
    const logins = async (): Promise<number> => {
      const mark = `mark_${Math.random()}`;
      await site.sql(`DO $$BEGIN RAISE LOG '${mark}'; END$$`);
      await eventually(() => site.postgres.log().includes(mark));
      return site.postgres.log().split(`authorized: user=${pool.user} `).length;
    };
    for (const startup of [pool, { ...pool, ...JDBC }]) {
      await ask('SELECT 1', startup);
      const earlier = await logins();
      for (let at = 0; at < 5; at += 1) assert.equal(await ask('SELECT 1', startup), '1');
      assert.equal((await logins()) - earlier, 5);
    }
    await site.sql(`ALTER ROLE ${pool.user} SET timezone = 'Asia/Tokyo'`);
    await site.bouncer.console(`RECONNECT ${pool.database}`);
    assert.equal((await site.attempt(site.bouncer, pool)).parameters.get('TimeZone'), 'Asia/Tokyo');
    assert.equal(await ask('SHOW TimeZone', pool), 'Asia/Tokyo');
  });

  it('of the last client do not make the next one fail', async () => {
    const pool = await newPool();
    assert.equal(await ask('SELECT current_user', { ...pool, role: 'tenant' }), 'tenant');
    await site.sql(`REVOKE tenant FROM ${pool.user}`);
    assert.equal(await ask('SELECT current_user', pool), pool.user);
  });

  it('of many clients at once stay apart', async () => {
    const pool = await newPool();
    const names = Array.from({ length: 12 }, (_, at) => `schema_${at % 4}`);
    assert.deepEqual(
      await Promise.all(names.map((name) => ask('SHOW search_path', { ...pool, search_path: name }))),
      names,
    );
  });

  it('work for a replication connection', async () => {
    await ask('SELECT 1', { user: 'postgres' });
    const startup = {
      user: 'postgres',
      replication: 'database',
      options: '-c work_mem=7MB',
      lock_timeout: '2s',
    };
    assert.equal(
      await ask("SELECT current_setting('work_mem') || current_setting('lock_timeout')", startup),
      '7MB2s',
    );
  });

  it('come after the order `startup`, which RESET and a move keep too', async () => {
    const pool = await newPool();
    site.order({ startup: { default_transaction_read_only: 'on', work_mem: '5MB' } });
    const client = await site.attempt(site.bouncer, { ...pool, work_mem: '6MB' });
    await client.run('DISCARD ALL');
    await site.move();
    await client.run('RESET ALL');
    assert.equal(await client.value('CREATE TEMP TABLE t ()'), 'error 25006');
    assert.equal(await client.value('SHOW work_mem'), '6MB');
  });

  it("come after a line's connect_query, whose effects are carried", async () => {
    assert.deepEqual(relayedEntry([['connect_query', PRIMARY_ONLY]]), []);
    const entry = relayedEntry([
      ['connect_query', "'SET app.site = 1; SET work_mem = 5000; SET timezone = ''Japan'''"],
    ]);
    const settings = iniLines(relayedSettings({ settings: template, isRecent: true, isAllRelayed: true }));
    const all =
      "SELECT concat_ws(' ', current_setting('app.' || 'site'), current_setting('work_mem'), current_setting('TimeZone'))";
    const zone = (await ask('SHOW TimeZone', {}, 'directly')) ?? '';
    await withBouncer({ settings, line: entry.flat().join('=') }, async (bouncer) => {
      assert.equal(await ask(all, {}, bouncer), '1 5000kB Japan');
      const client = await site.attempt(bouncer, { work_mem: '6MB', TimeZone: zone });
      await client.run('SELECT 1');
      await site.move();
      assert.equal(await client.value(all), `1 6MB ${zone}`);
    });
  });

  it('are refused without a key for another login, unless PostgreSQL reports them', async () => {
    const pool = await newPool();
    site.order({ secrets: new Map() });
    assert.equal(await ask('SHOW application_name', { ...pool, application_name: 'psql' }), 'psql');
    assert.match((await ask('SELECT 1', { ...pool, work_mem: '6MB' })) ?? '', /^28000 /);
  });

  const short = { settings: {}, isAllRelayed: false };
  for (const [name, version, settings] of [
    ['PgBouncer 1.18', 'old', relayedSettings({ ...short, isRecent: false })],
    ['the short list', 'new', relayedSettings({ ...short, isRecent: true })],
    [
      'the list of 0.7.0',
      'new',
      { server_lifetime: 0, track_extra_parameters: 'IntervalStyle, default_transaction_read_only' },
    ],
    [
      'another long list',
      'new',
      { server_lifetime: 0, track_extra_parameters: 'work_mem, pgcm.login, pgcm.login_0' },
    ],
  ] as const)
    it(`are kept or refused with ${name}`, () =>
      withBouncer({ settings: iniLines(settings), version }, async (bouncer) => {
        const some = {
          TimeZone: 'Japan',
          IntervalStyle: 'iso_8601',
          search_path: 'shop',
          work_mem: '6MB',
          jit: 'off',
        };
        for (const [setting, value] of Object.entries(some)) {
          const answer = await ask(`RESET ALL; SHOW ${setting}`, { [setting]: value }, bouncer);
          const isRefused =
            answer?.startsWith('08P01 unsupported startup parameter') === true && setting !== 'TimeZone';
          if (!isRefused) assert.equal(answer, value);
        }
      }));

  it('are refused, with the short list, on a line that leads to PostgreSQL', async () => {
    const settings = iniLines(relayedSettings({ ...short, isRecent: true }));
    await withBouncer({ settings, line: `host=127.0.0.1 port=${site.postgres.port}` }, async (bouncer) => {
      assert.equal(await ask('SHOW TimeZone', { TimeZone: 'Japan' }, bouncer), 'Japan');
      assert.match((await ask('SELECT 1', { work_mem: '6MB' }, bouncer)) ?? '', /^08P01 .*work_mem/);
    });
  });
});

describe('a login that is refused', () => {
  const causes = {
    "a role's limit": ['ALTER ROLE % CONNECTION LIMIT 0', 'ALTER ROLE % CONNECTION LIMIT -1', '53300'],
    "a database's limit": [
      'ALTER DATABASE % CONNECTION LIMIT 0',
      'ALTER DATABASE % CONNECTION LIMIT -1',
      '53300',
    ],
    NOLOGIN: ['ALTER ROLE % NOLOGIN', 'ALTER ROLE % LOGIN', '28000'],
    'a missing privilege': [
      'REVOKE CONNECT ON DATABASE % FROM PUBLIC',
      'GRANT CONNECT ON DATABASE % TO PUBLIC',
      '42501',
    ],
    'a dropped database': ['DROP DATABASE % WITH (FORCE)', 'CREATE DATABASE %', '3D000'],
  } as const;
  for (const [cause, [refuse, admit, code]] of Object.entries(causes))
    it(`for ${cause} gets PostgreSQL's error, and does not hold up the next`, async () => {
      const pool = await newPool();
      for (const state of ['a new pool', 'a pool without sessions', 'a pool with a session']) {
        if (state === 'a pool with a session') await (await site.attempt(site.bouncer, pool)).run('SELECT 1');
        await site.sql(refuse.replace('%', pool.user));
        const expected = await ask('SELECT 1', pool, 'directly');
        assert.equal(expected?.slice(0, 5), code);
        const answers = await Promise.all(
          [pool, pool, { ...pool, ...JDBC }].map((one) => ask('SELECT 1', one)),
        );
        assert.deepEqual(answers, [expected, expected, expected], state);
        assert.equal(await ask(`SELECT '${'x'.repeat(2e6)}'`, pool), expected, state);
        await site.sql(admit.replace('%', pool.user));
        assert.equal(await ask('SELECT 1', pool), '1', state);
      }
    });

  it("for an outdated password in PgBouncer's list gets PostgreSQL's error", async () => {
    const pool = await newPool();
    await ask('SELECT 1', pool);
    await site.sql(`ALTER ROLE ${pool.user} PASSWORD 'new'`);
    assert.match((await ask('SELECT 1', pool)) ?? '', /^28P01 /);
  });

  it('for max_connections does not hold up the next', async () => {
    await ask('SELECT 1');
    const others = [await site.attempt('directly')];
    while (others.at(-1)?.isClosed === false) others.push(await site.attempt('directly'));
    assert.match((await ask('SELECT 1')) ?? '', /^53300 /);
    await leave(others[0] ?? assert.fail());
    assert.equal(await ask('SELECT 1', JDBC), '1');
  });

  it('is not the last one that a limit allows', async () => {
    const pool = await newPool();
    await site.sql(`ALTER ROLE ${pool.user} CONNECTION LIMIT 1`);
    site.order({ mostSessions: 1 });
    for (const name of ['a', 'b', 'b', 'c']) {
      assert.equal(await ask('SHOW search_path', { ...pool, search_path: name }), name);
      await eventually(async () => (await backendsOf(pool.user)) === 0);
    }
  });

  it("for the relay's limit names the setting", async () => {
    site.order({ mostSessions: 2 });
    const clients = [await site.connect(), await site.connect()];
    for (const client of clients) await client.run('SELECT 1');
    for (const startup of [{}, await newPool()])
      assert.match((await ask('SELECT 1', startup)) ?? '', /^53300 .*host-sessions.*pgcm status/);
    await leave(clients[0] ?? assert.fail());
    await eventually(() => site.relay.report().sessions.length === 1);
    assert.equal(await ask('SELECT 1'), '1');
  });

  it("leaves the server's last connections to others", async (t) => {
    site.order({ leavesSlots: true });
    t.after(() => site.order({ leavesSlots: false }));
    let answer: string | undefined;
    const direct = [];
    while ((answer = await ask('SELECT 1')) === '1') direct.push(await site.connectDirectly());
    assert.match(answer ?? '', /^53300 .*max_connections/);
    await site.connectDirectly();
    for (const client of direct) await leave(client);
    await eventually(async () => (await ask('SELECT 1')) === '1');
  });

  it('by a server that cannot be reached, or by a standby, gets an error at once', async () => {
    await ask('SELECT 1');
    const pool = await newPool();
    const standby = await startPostgres({ standbyOf: site.postgres });
    try {
      for (const [port, code] of [
        [await freePort(), '08006'],
        [standby.port, '57P03'],
      ] as const) {
        site.order({ servers: [{ host: '127.0.0.1', port }], patience: 0 });
        assert.equal((await ask('SELECT 1'))?.slice(0, 5), code);
        assert.equal((await ask('SELECT 1', pool))?.slice(0, 5), '08006');
      }
      site.order({ needsPrimary: false });
      assert.equal(await ask('SELECT pg_is_in_recovery()', pool), 't');
    } finally {
      await standby.stop();
    }
  });
});

describe('a login during a move', () => {
  const isWaiting = async (answer: Promise<unknown>): Promise<void> => {
    let isAnswered = false;
    void answer.then(() => (isAnswered = true));
    await stays(() => !isAnswered, 400);
  };

  it('waits for a server that is down, starts, or is still a standby', async () => {
    const standby = await startPostgres({ standbyOf: site.postgres });
    const starting = createServer((socket) => {
      socket.on('error', () => undefined);
      socket.once('data', () => socket.end(wire.message('E', 'SFATAL', 'VFATAL', 'C57P03', 'Mstarting', '')));
    });
    try {
      const port = await freePort();
      site.order({ servers: [{ host: '127.0.0.1', port }], tls: { mode: 'disable' } });
      const answer = ask('SHOW search_path', { search_path: 'shop' });
      await isWaiting(answer);
      starting.listen(port, '127.0.0.1');
      await isWaiting(answer);
      site.order({ servers: [{ host: '127.0.0.1', port: standby.port }], tls: usual.tls });
      await isWaiting(answer);
      await standby.promote();
      assert.equal(await answer, 'shop');
    } finally {
      starting.close();
      await standby.stop();
    }
  });

  it('survives the loss of its server at any step, and does not delay the pause', async () => {
    const [direct] = site.targets;
    let [left, step] = [0, 0];
    const cutting = createServer((near) => {
      const far = connect(direct);
      for (const socket of [near, far])
        socket.on('error', () => undefined).on('close', () => [near, far].forEach((one) => one.destroy()));
      near.pipe(far);
      far.on('data', (chunk: Buffer) => {
        // The pause comes before the client's statement is sent, so it must not fail.
        if (site.relay.report().sessions.at(-1)?.pid !== undefined || --left !== 0)
          return void near.write(chunk);
        site.order({ pauseFor: 60_000 });
        near.destroy();
      });
    });
    await once(cutting.listen(0, '127.0.0.1'), 'listening');
    const servers = [{ host: '127.0.0.1', port: (cutting.address() as AddressInfo).port }];
    try {
      await ask('SELECT 1');
      for (let wasCut = true; wasCut;) {
        left = ++step;
        site.order({ servers });
        let isAnswered = false;
        const answer = ask('SHOW search_path', { search_path: `step_${step}` }).finally(
          () => (isAnswered = true),
        );
        await eventually(() => isAnswered || site.relay.isPaused);
        [wasCut, left] = [site.relay.isPaused, 0];
        await site.settled();
        site.order({ servers: [direct], pauseFor: undefined });
        assert.equal(await answer, `step_${step}`);
      }
      assert.ok(step > 10, `only ${step} steps`);
    } finally {
      cutting.close();
    }
  });
});

describe('a session', () => {
  it('has a backend from its first statement to its end, and the report has its port', async () => {
    const pool = await newPool();
    const client = await site.attempt(site.bouncer, pool);
    await eventually(async () => (await backendsOf(pool.user)) === 0);
    const port = await client.value('SELECT inet_client_port()');
    assert.deepEqual(
      site.relay.report().sessions.map((session) => String(session.port)),
      [port],
    );
    await leave(client);
    await eventually(async () => (await backendsOf(pool.user)) === 0);
  });
});
