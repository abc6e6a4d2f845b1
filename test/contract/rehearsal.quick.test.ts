import assert from 'node:assert/strict';
import { chmodSync, mkdirSync, readFileSync, renameSync, statSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import type { ClientWay, Extent } from '../../src/domain/checks/rehearsal.js';
import { checkServer } from '../../src/adapters/postgres/checkup/server-checkup.js';
import { withConnection } from '../../src/adapters/postgres/client/connection.js';
import { readLoginRules } from '../../src/adapters/postgres/rehearsal/login-rules.js';
import { Knocker } from '../../src/adapters/postgres/rehearsal/knock.js';
import { LocalTrials } from '../../src/adapters/postgres/rehearsal/local.js';
import { trialOf } from '../../src/adapters/postgres/rehearsal/trial.js';
import { tryReplication } from '../../src/adapters/postgres/rehearsal/replication.js';
import { PostgresConfigurator } from '../../src/adapters/postgres/settings/configurator.js';
import { eventually } from '../support/eventually.js';
import { makeCertificates, type Certificates } from './certificates.js';
import { startPgBouncer } from './pgbouncer-server.js';
import { clientOf } from './postgres-client.js';
import type { Member } from './server-member.js';
import { Members } from './server-members.js';
import { becomeServerUser, freePort } from './server-process.js';

becomeServerUser();
const never = new AbortController().signal;

let members: Members;
let primary: Member;
let standby: Member;
let certificates: Certificates;

before(async () => {
  [members, certificates] = await Promise.all([Members.prepare(), makeCertificates()]);
  ({ old: primary, next: standby } = await members.startPair());
  await primary.ask('CREATE DATABASE "the shop"');
  await standby.catchesUpWith(primary);
});
after(() => Promise.all([members.remove(), certificates.remove()]));

async function reload(member: Member): Promise<void> {
  const loaded = 'SELECT pg_conf_load_time()::text';
  const before = await member.ask(loaded);
  await member.ask('SELECT pg_reload_conf()');
  await eventually(async () => (await member.ask(loaded)) !== before);
}

async function withRule(member: Member, rule: string, work: () => Promise<void>): Promise<void> {
  const file = join(member.options.dataDirectory, 'pg_hba.conf');
  const rules = readFileSync(file, 'utf8');
  writeFileSync(file, `${rule}\n${rules}`);
  await reload(member);
  await work().finally(() => writeFileSync(file, rules));
  await reload(member);
}

describe('what a standby tries on itself', () => {
  const found = async (extent: Extent = 'all', trials = new LocalTrials(standby.options), standbys = 2) => {
    await standby.catchesUpWith(primary);
    const { failures } = await trials.run(extent, standbys, never);
    return failures.map(({ part, about, why }) => `${part} ${about}: ${why}`).join('\n');
  };

  it('a healthy one passes, and neither it nor the primary logs a word', async () => {
    const logs = [standby.output, primary.output];
    assert.equal(await found(), '');
    assert.deepEqual(await new LocalTrials(primary.options).run('all', 2, never), {
      failures: [],
      untried: 0,
    });
    assert.deepEqual(await tryReplication(primary.options, standby.upstream, never), { kind: 'passed' });
    assert.deepEqual(await tryReplication(standby.options, primary.upstream, never), { kind: 'passed' });
    assert.deepEqual([standby.output, primary.output], logs);
  });

  it('finds a database whose files are gone, and passes again when they are back', async () => {
    const oid = String(await primary.ask(`SELECT oid FROM pg_database WHERE datname = 'the shop'`));
    const [folder, trials] = [
      join(standby.options.dataDirectory, 'base', oid),
      new LocalTrials(standby.options),
    ];
    renameSync(folder, `${standby.folder}/moved`);
    assert.match(await found('all', trials), /^database the shop: .*subdirectory .* is missing/);
    renameSync(`${standby.folder}/moved`, folder);
    assert.equal(await found('some', trials), '');
  });

  it('finds a library that a role, a database or a function needs', async () => {
    await primary.ask(
      `CREATE ROLE clerk; ALTER ROLE clerk SET session_preload_libraries = auto_explain, absent`,
    );
    await primary.ask(`ALTER DATABASE "the shop" SET session_preload_libraries = gone`);
    await primary.ask(
      `CREATE EXTENSION hstore; UPDATE pg_proc SET probin = '$libdir/lost' WHERE proname = 'akeys'`,
    );
    assert.deepEqual(
      (await found()).split('\n').map((line) => line.slice(0, 100)),
      [
        'database : the role clerk loads the library absent, which is not installed',
        'library postgres: the library $libdir/lost is not installed',
        'database the shop: could not access file "gone": No such file or directory (SQLSTATE 58P01)',
      ],
    );
    await primary.ask(`DROP ROLE clerk; ALTER DATABASE "the shop" RESET ALL; DROP EXTENSION hstore`);
  });

  it('finds a locale that a column needs, and the files of dictionaries', async () => {
    await primary.ask(`
      CREATE SCHEMA "a shop"; SET LOCAL search_path = "a shop";
      CREATE COLLATION "it's" (locale = 'C.utf8'); CREATE COLLATION unused (locale = 'C.utf8');
      CREATE TABLE people (name text COLLATE "it's", town text COLLATE "de-x-icu");
      CREATE TEXT SEARCH DICTIONARY words (TEMPLATE = synonym, SYNONYMS = synonym_sample);
      CREATE TEXT SEARCH DICTIONARY terms (TEMPLATE = thesaurus, DictFile = thesaurus_sample, Dictionary = english_stem);
      CREATE TEXT SEARCH DICTIONARY forms (TEMPLATE = ispell, DictFile = ispell_sample, AffFile = ispell_sample, StopWords = english);
      CREATE EXTENSION unaccent`);
    assert.equal(await found(), '');
    await primary.ask(`
      UPDATE pg_collation SET collcollate = 'xx_XX.utf8', collctype = 'xx_XX.utf8' WHERE oid >= 16384;
      UPDATE pg_ts_dict SET dictinitoption = replace(dictinitoption, '_sample', '') WHERE oid >= 16384`);
    assert.deepEqual((await found()).split('\n'), [
      `library postgres: the collation "a shop"."it's" cannot load its locale xx_XX.utf8`,
      ...['ispell.affix', 'ispell.dict', 'synonym.syn', 'thesaurus.ths'].map(
        (file) => `library postgres: the dictionary file tsearch_data/${file} is missing or unreadable`,
      ),
    ]);
    await primary.ask('DROP SCHEMA "a shop" CASCADE');
  });

  it('finds what only a promotion needs', async () => {
    const { stateDirectory } = standby.options;
    chmodSync(stateDirectory, 0o500);
    await standby.ask(`ALTER SYSTEM SET recovery_end_command = '/opt/none --now'`);
    await reload(standby);
    const text = await found('all', undefined, 17).finally(() => chmodSync(stateDirectory, 0o700));
    assert.match(text, /cannot write a file in .*state: EACCES/);
    assert.match(text, /max_replication_slots is 16, but it would need 17/);
    assert.match(text, /recovery_end_command needs \/opt\/none/);
    await standby.ask(`ALTER SYSTEM SET recovery_end_command = 'true'`);
    await reload(standby);
    assert.equal(await found(), '');
  });

  it('finds a file or folder of PostgreSQL that it may not use', async () => {
    for (const name of ['postgresql.auto.conf', 'pg_twophase']) {
      const path = join(standby.options.dataDirectory, name);
      const { mode } = statSync(path);
      chmodSync(path, 0);
      assert.match(
        await found().finally(() => chmodSync(path, mode)),
        new RegExp(`may not read or write ${path}`),
      );
    }
  });

  it('finds edits that a promotion would load, unless they only tune', async () => {
    const rules = join(standby.options.dataDirectory, 'pg_hba.conf');
    await standby.ask(`ALTER SYSTEM SET default_transaction_read_only = false`);
    await standby.ask(`ALTER SYSTEM SET row_security = off`);
    await reload(standby);
    await standby.ask(`ALTER SYSTEM SET session_preload_libraries = absent`);
    await standby.ask(`ALTER SYSTEM RESET row_security`);
    await standby.ask(`ALTER SYSTEM SET work_mem = '9MB'`);
    utimesSync(rules, new Date(), new Date());
    await eventually(async () => (await found()).includes('pg_hba.conf'), { every: 500, limit: 15_000 });
    assert.equal(
      await found(),
      `promotion unloaded edits: row_security, session_preload_libraries, ${rules}`,
    );
    await standby.ask(`ALTER SYSTEM RESET session_preload_libraries`);
    await reload(standby);
    assert.equal(await found(), '');
  });

  it('finds a tablespace whose disk is not mounted', async () => {
    const [disk, away] = [join(primary.folder, 'disk'), join(primary.folder, 'away')];
    mkdirSync(disk);
    await primary.ask(`CREATE TABLESPACE archive LOCATION '${disk}'`);
    assert.equal(await found(), '');
    renameSync(disk, away);
    mkdirSync(disk);
    assert.match(await found(), /^promotion archive: the tablespace archive has no files/);
    renameSync(away, disk);
  });

  it('tries a few of many databases in each regular round, and so comes to all', async () => {
    for (let n = 0; n < 8; n += 1) await primary.ask(`CREATE DATABASE tenant${n} STRATEGY file_copy`);
    await standby.catchesUpWith(primary);
    const trials = new LocalTrials(standby.options);
    assert.equal((await trials.run('some', 2, never)).untried, 3);
    assert.equal((await trials.run('some', 2, never)).untried, 0);
  });

  it('does not queue up behind the lock of a database', async () => {
    const { socketDir: host, port } = primary.options.local;
    const holder = clientOf({ host, port });
    await holder.connect();
    await holder.query('BEGIN; ALTER DATABASE tenant0 RENAME TO renamed');
    const { failures } = await new LocalTrials(primary.options).run('all', 2, never);
    const waiting = await primary.ask('SELECT count(*)::int FROM pg_locks WHERE NOT granted');
    await holder.end();
    assert.deepEqual([failures, waiting], [[], 0]);
  });
});

describe('a new replication connection', () => {
  const why = async (options = primary.options, to = standby.upstream): Promise<string> =>
    JSON.stringify(await tryReplication(options, to, never));

  it('fails with a wrong password, a rule against it, or a closed port', async () => {
    assert.match(
      await why({ ...primary.options, standbyConninfo: 'password=old' }),
      /failed.*password authentication.*"cause":"password"/,
    );
    await withRule(standby, 'host replication all all reject', async () =>
      assert.match(await why(), /failed.*pg_hba.conf rejects replication/),
    );
    assert.match(await why(undefined, { ...standby.upstream, port: await freePort() }), /failed.*refused/);
  });
});

describe('the way of the clients', () => {
  const knocker = new Knocker();
  const knock = async (
    mode: string,
    more: Partial<ClientWay> = {},
    address = '127.0.0.1',
  ): Promise<string> => {
    const tls = { mode, ca: certificates.ca, cert: '', key: '' };
    const way = { port: standby.upstream.port, tls, client: { user: 'app', database: 'postgres' }, ...more };
    return Object.values(await knocker.knock(address, way, never)).join(' ');
  };

  it('without TLS on the server, only the modes that PgBouncer would accept pass', async () => {
    assert.equal(await knock('disable'), 'passed scram-sha-256');
    assert.equal(await knock('prefer'), 'passed scram-sha-256');
    assert.match(await knock('require'), /^failed .*does not offer TLS/);
    assert.match(await knock('prefer', { port: await freePort() }), /^failed .*the connection is refused/);
  });

  it('checks the certificate as PgBouncer would, and leaves nothing in the log', async () => {
    chmodSync(certificates.serverKey, 0o600);
    standby.configure(
      `ssl = on\nssl_cert_file = '${certificates.serverCert}'\nssl_key_file = '${certificates.serverKey}'`,
    );
    await reload(standby);
    const log = standby.output;
    assert.equal(await knock('verify-full'), 'passed scram-sha-256');
    assert.equal(await knock('verify-full', { client: undefined }), 'passed');
    assert.equal(await knock('verify-ca', {}, '127.0.0.2'), 'passed scram-sha-256');
    await eventually(async () => (await standby.ask('SELECT 1')) === 1);
    assert.equal(standby.output, log);
    assert.match(
      await knock('verify-full', {}, '127.0.0.2'),
      /^failed .*127\.0\.0\.2 is not in the cert's list/,
    );
    const other = await makeCertificates();
    const tls = { mode: 'verify-ca', ca: other.ca, cert: '', key: '' };
    assert.match(await knock('', { tls }).finally(() => other.remove()), /^failed .*TLS with/);
  });

  it('finds a rule against one role', () =>
    withRule(standby, 'host all app all reject', async () =>
      assert.match(await knock('prefer'), /^refused pg_hba.conf rejects connection.* closed$/),
    ));

  it('names the cause of a failed login', async () => {
    await primary.ask('CREATE DATABASE causes');
    await primary.ask("CREATE ROLE caused LOGIN PASSWORD 'right'");
    const causeOf = async (password = 'right'): Promise<unknown> => {
      const login = {
        ...primary.options.local,
        socketDir: '127.0.0.1',
        user: 'caused',
        database: 'causes',
        password,
      };
      const trial = await withConnection(login, 5_000, never, () => Promise.resolve({})).catch(trialOf);
      return 'cause' in trial && trial.cause;
    };
    assert.equal(await causeOf('wrong'), 'password');
    for (const [sql, cause] of [
      ['REVOKE CONNECT ON DATABASE causes FROM PUBLIC', 'no-connect'],
      ['ALTER DATABASE causes ALLOW_CONNECTIONS false', 'closed'],
      ['DROP DATABASE causes', undefined],
      ['ALTER ROLE caused NOLOGIN', 'closed'],
    ] as const) {
      await primary.ask(sql);
      assert.equal(await causeOf(), cause, sql);
    }
  });

  it('finds what PostgreSQL checks only after the password', async () => {
    await primary.ask('CREATE DATABASE closed');
    await primary.ask('CREATE ROLE "a clerk" LOGIN');
    const clients = [{ user: 'a clerk', database: 'closed' }];
    const why = async (): Promise<string> =>
      (await withConnection(primary.options.local, 5_000, never, (one) => readLoginRules(one, clients)))
        .map((one) => one.whyClosed ?? (one.isLimited ? 'limited' : ''))
        .join();
    assert.equal(await why(), '');
    // Each of these takes precedence over the one before it.
    for (const [sql, expected] of [
      ['ALTER DATABASE closed CONNECTION LIMIT 5', 'limited'],
      ['REVOKE CONNECT ON DATABASE closed FROM PUBLIC', 'role-lacks-connect'],
      ['ALTER DATABASE closed CONNECTION LIMIT 0', 'database-has-limit-0'],
      ['ALTER ROLE "a clerk" CONNECTION LIMIT 0', 'role-has-limit-0'],
      [`ALTER ROLE "a clerk" VALID UNTIL '2020-01-01'`, 'password-has-expired'],
      ['ALTER ROLE "a clerk" NOLOGIN', 'role-has-nologin'],
      ['ALTER DATABASE closed ALLOW_CONNECTIONS false', 'database-allows-nobody'],
      ['ALTER ROLE "a clerk" RENAME TO other', 'role-is-missing'],
    ] as const) {
      await primary.ask(sql);
      assert.equal(await why(), expected);
    }
  });

  it('comes from the running PgBouncer, with the names that PostgreSQL would see', async () => {
    const { port } = primary.upstream;
    const server = await startPgBouncer({
      databases: `alias = host=127.0.0.1 port=${port} dbname=postgres user=owner\nelse = host=127.0.0.9\n* = host=127.0.0.1 port=${port}`,
      settings: `server_tls_sslmode = prefer\nserver_tls_ca_file = ${certificates.ca}`,
    });
    try {
      await withRule(primary, 'host all all all trust', async () => {
        await primary.ask('CREATE ROLE owner LOGIN');
        for (const database of ['alias', 'the shop']) await (await server.connect(database)).end();
      });
      const ways = await server.bouncer.ways('127.0.0.1', 1, never);
      const tls = { mode: 'prefer', ca: certificates.ca, cert: '', key: '' };
      assert.deepEqual(ways, [
        { port, tls, client: { user: 'owner', database: 'postgres' }, isServed: true },
        { port, tls, client: { user: 'postgres', database: 'the shop' }, isServed: true },
      ]);
      assert.deepEqual(await server.bouncer.ways('127.0.0.9', 1, never), [{ port: 5432, tls }]);
    } finally {
      await server.stop();
    }
  });
});

it('the checkup finds a listen_addresses that would shut out the other hosts after a restart', async () => {
  const errors = async () => (await checkServer(standby.options.local, true, never)).server.configErrors;
  await standby.ask(`ALTER SYSTEM SET listen_addresses = 'localhost, ::1'`);
  assert.match(JSON.stringify(await errors()), /would be 'localhost, ::1'","prevents":"serving"/);
  await standby.ask(`ALTER SYSTEM SET listen_addresses = 'localhost, 10.0.0.2'`);
  assert.deepEqual(await errors(), []);
});

describe('settings that the data rules out', () => {
  it('taking a setting out is refused if the value that remains is too low', async () => {
    const configurator = new PostgresConfigurator(primary.options);
    primary.configure('max_replication_slots = 0');
    await configurator.apply({ revision: 1, settings: { max_replication_slots: '16' }, hba: [] }, never);
    await assert.rejects(
      configurator.check({ revision: 2, settings: {}, hba: [] }, [], never),
      /max_replication_slots = 0 is too low/,
    );
    await configurator.apply({ revision: 2, settings: {}, hba: [] }, never);
  });

  it('a change is refused, and the checkup finds a file that has it', async () => {
    await primary.ask(`SELECT pg_create_physical_replication_slot('other')`);
    const wanted = { revision: 1, settings: { max_replication_slots: '1' }, hba: [] };
    await assert.rejects(
      new PostgresConfigurator(primary.options).check(wanted, [], never),
      /max_replication_slots = 1 is too low, because there are replication slots: 2/,
    );
    primary.configure('max_replication_slots = 1');
    const { server } = await checkServer(primary.options.local, true, never);
    assert.match(JSON.stringify(server.configErrors), /is too low.*"prevents":"start"/);
  });
});
