import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { Client } from 'pg';
import { RuleCopy } from '../../src/daemons/proxy/rules.js';
import { PgBouncer } from '../../src/adapters/pgbouncer/console.js';
import { newKey, selfSigned } from '../../src/setup/certificates/certificates.js';
import { admissionBy, ownInterfaces, type BouncerUsers } from '../../src/adapters/pgbouncer/hba.js';
import { askingIn, askSiteRules } from '../../src/adapters/postgres/roles/site-rules.js';
import { withHashedMethod } from '../../src/cli/rules/arrange.js';
import { usersIn } from '../../src/domain/routing/client-names.js';
import { covers, overlaps } from '../../src/util/rules/compare.js';
import { acceptsPassword, deciders, matches } from '../../src/util/rules/evaluate.js';
import { readRule } from '../../src/util/rules/parse.js';
import { factsOf } from '../../src/util/rules/site-rules.js';
import { forAll, type Draw } from '../support/property.js';
import { openLines, rulesWithRequiredTls, withRequiredTls } from '../../src/setup/programs/required-tls.js';
import { CREATE_RULES_FUNCTION } from '../../src/adapters/postgres/roles/rules-function.js';
import {
  PLAIN_CLIENTS,
  refusedByBouncer,
  refusedByPostgres,
} from '../../src/setup/update/refused-clients.js';
import { eventually } from '../support/eventually.js';
import { pgbouncerProgram } from './binaries.js';
import { giveToServer } from './pgbouncer-server.js';
import { socketFrom } from './postgres-client.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';
import { freePort, serverFolder, ServerProcess } from './server-process.js';

const { signal } = new AbortController();
const roles = ['ann', 'bob', 'Odd, "one"', 'all'];
const databases = ['shop', 'ann', 'staff'];
/** PgBouncer connects from 127.0.0.1. These two addresses stand for other hosts. */
const [near, far] = ['127.0.2.2', '127.0.3.3'];

interface Login {
  readonly role: string;
  readonly database: string;
  readonly from: string;
  readonly tls: boolean;
  readonly password?: string;
}

const all: readonly Login[] = roles.flatMap((role) =>
  databases.flatMap((database) => [near, far].map((from) => ({ role, database, from, tls: false }))),
);

const adminLogin = { user: 'pgbouncer', password: 'admin', database: 'pgbouncer', timeout: 10_000 };

/** A rule of which both PostgreSQL and PgBouncer can tell the outcome. */
function randomRule(draw: Draw): string {
  const list = (...entries: string[]): string =>
    draw
      .shuffled(entries)
      .slice(0, draw.one(1, 1, 2))
      .join(draw.one(',', ', '));
  return [
    draw.one('host', 'host', 'host', 'hostssl', 'hostnossl', 'hostnogssenc', 'hostgssenc'),
    list(
      'all',
      'all',
      'all',
      '"all"',
      'shop',
      '"ann"',
      'staff',
      'sameuser',
      'samerole',
      'replication',
      '"/^s"',
    ),
    list(
      'all',
      'all',
      'all',
      '"all"',
      'ann',
      'bob',
      '+staff',
      '+seniors',
      '+ann',
      '"+staff"',
      '"Odd, ""one"""',
      '/^a',
      '@names',
    ),
    draw.one(
      'all',
      'all',
      '0.0.0.0/0',
      '::/0',
      `${near}/32`,
      '127.0.3.77/24',
      '127.0.2.0 255.255.254.0',
      '127.0.0.3 255.0.0.255',
      'samenet',
    ),
    draw.one('reject', 'reject', 'scram-sha-256', 'md5', 'password'),
  ].join(draw.one(' ', '\t'));
}

function clientOf(port: number, { role, database, from, tls, password = 'secret' }: Login): Client {
  const ssl = tls && { rejectUnauthorized: false };
  const client = new Client({
    host: '127.0.0.1',
    port,
    user: role,
    password: () => password,
    database,
    ssl,
    stream: () => socketFrom(from),
  });
  return client.on('error', () => undefined);
}

async function admits(port: number, login: Login): Promise<boolean> {
  const client = clientOf(port, login);
  try {
    await client.connect();
    await client.query('select 1');
    return true;
  } catch {
    return false;
  } finally {
    await client.end();
  }
}

for (const version of ['old', 'new'] as const) {
  describe(`the ${version} PgBouncer with the rules of its primary`, () => {
    const folder = serverFolder('rules');
    const path = (name: string): string => join(folder.path, name);
    const config = {
      'pgbouncer-hba-file': path('rules'),
      'pgbouncer-config-template-file': path('ini'),
      listen: [],
    };
    let postgres: PostgresServer;
    let admin: Client;
    let proxy: Client;
    let running: ServerProcess;
    let bouncer: PgBouncer;
    let port: number;
    let users: BouncerUsers;
    let copy = new RuleCopy(config);
    /** The proxy's statements. */
    const asked: string[] = [];
    const sessionOf = (client: Client) => ({
      query: async (text: string) => (await client.query<Record<string, string>>(text)).rows,
    });

    const write = (name: string, text: string): void => {
      writeFileSync(path(name), text);
      giveToServer(path(name), 0o600);
    };

    async function listUsers(): Promise<void> {
      const { rows } = await admin.query<{ line: string }>(
        `select format('"%s" "%s"', replace(rolname, '"', '""'), rolpassword) as line from pg_authid where rolpassword > ''`,
      );
      const lines = rows.map(({ line }) => `${line}\n`).join('');
      users = { admin: 'pgbouncer', roles: usersIn(lines) };
      write('users', `"pgbouncer" "admin"\n${lines}`);
    }

    /** One round of the proxy. */
    async function copyRules(change?: string): Promise<void> {
      const session = { query: (text: string) => (asked.push(text), sessionOf(proxy).query(text)) };
      const { error } = await copy.update('primary', session, users, signal, change);
      await bouncer.reload(signal);
      assert.doesNotMatch(running.output, /could not parse hba|does not match mask/);
      if (error !== undefined) throw error;
    }

    before(async () => {
      const key = newKey();
      write('key', key);
      write('cert', await selfSigned(key, signal));
      write('hba', 'local all all trust\nhost all pgcm_proxy 127.0.0.1/32 trust\n');
      const settings = {
        ssl: 'on',
        ssl_cert_file: path('cert'),
        ssl_key_file: path('key'),
        ssl_ca_file: path('cert'),
        hba_file: path('hba'),
      };
      postgres = await startPostgres({ settings });
      admin = await postgres.connect();
      for (const role of roles)
        await admin.query(`create role ${admin.escapeIdentifier(role)} login password 'secret'`);
      for (const name of databases) await admin.query(`create database ${name}`);
      await admin.query(`create role staff; create role seniors in role staff; grant seniors to bob;
        create role pgcm_proxy login; create schema pgcm; grant usage on schema pgcm to pgcm_proxy; ${CREATE_RULES_FUNCTION}`);
      proxy = new Client({
        host: '127.0.0.1',
        port: postgres.port,
        user: 'pgcm_proxy',
        database: 'postgres',
      });
      await proxy.connect();
      await listUsers();
      write('names', 'ann\r\nbob\r\n');
      write('rules', 'local pgbouncer all scram-sha-256\n');
      port = await freePort();
      const target = `host=127.0.0.1 port=${postgres.port}`;
      write('more', `till = ${target} dbname=shop\n`);
      write(
        'ini',
        `[databases]\n* = ${target}\nshop_ro = ${target} dbname=shop\n%include ${path('more')}\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = ${port}
unix_socket_dir = ${folder.path}\nauth_type = hba\nauth_hba_file = ${path('rules')}\nauth_file = ${path('users')}
admin_users = pgbouncer\npool_mode = transaction\nclient_tls_sslmode = allow\nclient_tls_ca_file = ${path('cert')}
client_tls_cert_file = ${path('cert')}\nclient_tls_key_file = ${path('key')}\n`,
      );
      running = new ServerProcess(pgbouncerProgram(version), [path('ini')]);
      bouncer = new PgBouncer({ socketDir: folder.path, port, ...adminLogin });
      await eventually(() => bouncer.databases(signal).then(() => true, () => false)); // oxfmt-ignore
    });
    after(async () => {
      await running.end('SIGKILL');
      await admin.end();
      await proxy.end();
      await postgres.stop();
      folder.remove();
    });

    /** PostgreSQL admits everybody from PgBouncer's address, so only PgBouncer can refuse a client. */
    async function useRules(rules: string, first = 'host all all 127.0.0.1/32 scram-sha-256'): Promise<void> {
      write('hba', `local all all trust\n${first}\n${rules}\n`);
      const loaded = async (): Promise<unknown> =>
        (await admin.query('select pg_conf_load_time()::text')).rows;
      const earlier = JSON.stringify(await loaded());
      await admin.query('select pg_reload_conf()');
      await eventually(async () => JSON.stringify(await loaded()) !== earlier);
      await copyRules();
    }

    async function admitted(to: number, logins: readonly Login[]): Promise<readonly Login[]> {
      const answers = await Promise.all(logins.map((login) => admits(to, login)));
      return logins.filter((_, at) => answers[at]);
    }

    const exact: Readonly<Record<string, string>> = {
      'addresses and masks':
        'host all ann 127.0.2.99/24 scram-sha-256\nhost all bob 127.0.3.0 255.255.255.0 md5',
      'a refusal before a permission': `host shop ann,bob 127.0.2.7/24 reject\nhost all all all scram-sha-256`,
      'nested groups': `host all +staff ${far}/32 reject\nhost shop,staff +staff all scram-sha-256`,
      'sameuser and samerole': `host sameuser all ${near}/32 scram-sha-256\nhost samerole all ${far}/32 password`,
      'a name with quotes': `host shop "Odd, ""one""" ${near}/32 scram-sha-256`,
      'samenet and samehost': 'host shop ann samenet scram-sha-256\nhost all bob samehost scram-sha-256',
      'rules for replication and GSSAPI':
        'host replication all all trust\nhostgssenc all all all trust\nhostnogssenc ann all all md5',
    };
    for (const [what, rules] of Object.entries(exact)) {
      it(`admits the same clients as PostgreSQL, with ${what}`, async () => {
        await useRules(rules);
        const direct = await admitted(postgres.port, all);
        assert.ok(direct.length > 0 && direct.length < all.length, `${direct.length} logins`);
        assert.deepEqual(await admitted(port, all), direct);
      });
    }

    const ann = { role: 'ann', database: 'shop', from: near, tls: false };

    it('and the evaluator decide each login as PostgreSQL does, for random lists', async () => {
      const logins = all.flatMap((login) => [login, { ...login, tls: true }]);
      const outcomes = new Set<number>();
      await forAll(Number(process.env['PGCM_RULE_LISTS'] ?? 8), async (draw) => {
        const last = draw.one([], ['host all all all md5'], ['hostssl all all all scram-sha-256']);
        const texts = [randomRule(draw), ...draw.many(8, () => randomRule(draw)), ...last];
        await useRules(texts.join('\n'));
        const direct = await admitted(postgres.port, logins);
        outcomes.add(direct.length);
        const site = await askSiteRules(askingIn(sessionOf(admin)));
        const facts = { ...factsOf(site), interfaces: ownInterfaces() };
        const typed = texts.map((text) => readRule(text.replace('@names', 'ann,bob')));
        const asLogin = ({ role, database, from, tls }: Login) => ({
          user: role,
          database,
          address: from,
          usesTls: tls,
        });
        for (const rules of [site.rules, typed] as (typeof site.rules)[]) {
          const predicted = logins.filter((login) => {
            const [only, ...others] = deciders(rules, asLogin(login), facts);
            assert.deepEqual(others, []);
            return only !== undefined && acceptsPassword(only);
          });
          assert.deepEqual(predicted, direct, texts.join('\n'));
        }
        assert.deepEqual(await admitted(port, logins), direct, texts.join('\n'));
        const matched = typed.map(
          (rule) => new Set(logins.filter((one) => matches(rule, asLogin(one), facts))),
        );
        for (const [i, one] of typed.entries())
          for (const [j, other] of typed.entries()) {
            const [mine = new Set(), theirs = new Set()] = [matched[i], matched[j]];
            if (covers(one, other)) assert.ok(mine.isSupersetOf(theirs), `${one.text} covers ${other.text}`);
            if (overlaps(one, other) === false)
              assert.ok(mine.isDisjointFrom(theirs), `${one.text} misses ${other.text}`);
          }
      });
      assert.ok(outcomes.size > 2);
    });

    it('logs in to PostgreSQL with the method that pgcm config puts for password', async () => {
      // The pool of this role and database must have no connection yet.
      const login = { ...ann, database: 'template1' };
      await useRules('', withHashedMethod('host all all all password'));
      assert.deepEqual([await admits(port, login), await admits(postgres.port, login)], [true, true]);
    });

    it('refuses a role that has left the list of users, also with an empty password', async () => {
      await admin.query(`create role leaver login password 'secret'`);
      await listUsers();
      await useRules('host all all all scram-sha-256');
      const logins = [near, '127.0.0.1'].map((from) => ({ ...ann, role: 'leaver', from }));
      assert.deepEqual(await admitted(port, logins), logins);
      await admin.query('alter role leaver password null');
      await listUsers();
      await copyRules();
      for (const login of logins) {
        const client = clientOf(port, { ...login, password: '' });
        await assert.rejects(
          client.connect().finally(() => client.end()),
          /login rejected|no authentication method/,
        );
      }
    });

    it('fetches the rules only after a reload, and follows a group meanwhile', async () => {
      await useRules('host all +staff all reject\nhost all all all md5');
      await copyRules();
      write('hba', `host all ann all reject\n${readFileSync(path('hba'), 'utf8')}`);
      asked.length = 0;
      await copyRules();
      assert.equal(asked.length, 1);
      const logins = [ann, { ...ann, role: 'all' }];
      assert.deepEqual(await admitted(port, logins), logins);
      await admin.query('grant staff to "all"');
      await copyRules();
      assert.deepEqual(await admitted(port, logins), [ann]);
      await admin.query('revoke staff from "all"');
    });

    /** PostgreSQL shows the time of a file in whole seconds. */
    const editUnloaded = (text: string): Promise<unknown> =>
      eventually(async () => {
        write('hba', text);
        const isLater = `select change > pg_conf_load_time() as later from pg_stat_file(current_setting('hba_file'))`;
        return (await admin.query<{ later: boolean }>(isLater)).rows[0]?.later === true;
      });

    it('keeps the loaded rules after a restart of the proxy, while the file has a later edit', async () => {
      await useRules('host all all all md5');
      const loaded = readFileSync(path('hba'), 'utf8');
      await editUnloaded(`host all ann all reject\n${loaded}`);
      copy = new RuleCopy(config);
      await assert.rejects(copyRules(), { code: 'unavailable' });
      assert.deepEqual([await admits(port, ann), await admits(postgres.port, ann)], [true, true]);
      write('hba', loaded);
      await copyRules();
    });

    it('ignores an edit without a reload after an announcement, and follows its undoing if it had no other rules', async () => {
      await useRules('host all all all md5');
      const loaded = readFileSync(path('hba'), 'utf8');
      for (const edit of ['nonsense', 'host all ann all reject']) {
        await editUnloaded(`${edit}\n${loaded}`);
        await copyRules(edit);
        assert.ok(await admits(port, ann));
      }
      write('rules', 'local pgbouncer all scram-sha-256\n');
      copy = new RuleCopy(config);
      await copyRules();
      assert.equal(await admits(port, ann), false);
      write('hba', loaded);
      await copyRules();
      assert.ok(await admits(port, ann));
    });

    it('copies the rules of a reload that has failed on postgresql.conf', async () => {
      await useRules('host all all all md5');
      const { rows } = await admin.query<{ config_file: string }>('show config_file');
      const file = rows[0]?.config_file ?? assert.fail();
      const settings = readFileSync(file, 'utf8');
      try {
        writeFileSync(file, `${settings}\nno such = = setting\n`);
        write('hba', `host all ann all reject\n${readFileSync(path('hba'), 'utf8')}`);
        await admin.query('select pg_reload_conf()');
        await eventually(async () => !(await admits(postgres.port, ann)));
        await copyRules('announced');
        assert.equal(await admits(port, ann), false);
      } finally {
        writeFileSync(file, settings);
      }
    });

    it('copies the rules from a primary of the last release', async () => {
      await admin.query('drop function pgcm.access_rules()');
      try {
        await useRules(`host sameuser all ${near}/32 md5\nhost shop +staff all md5`);
        const direct = await admitted(postgres.port, all);
        assert.equal(direct.length, 3);
        assert.deepEqual(await admitted(port, all), direct);
      } finally {
        await admin.query(CREATE_RULES_FUNCTION);
      }
    });

    it('demands TLS where PostgreSQL does', async () => {
      await useRules('hostssl all all all scram-sha-256');
      assert.deepEqual([await admits(port, ann), await admits(port, { ...ann, tls: true })], [false, true]);
    });

    it('refuses the clients that need more than a password, or whose host name it cannot check', async () => {
      for (const rule of [
        'host all ann all ident',
        'hostssl all ann all scram-sha-256 clientcert=verify-ca',
        'host all ann .example.invalid reject',
      ]) {
        await useRules(`${rule}\nhost all all all scram-sha-256`);
        const logins = [{ ...ann, tls: true }, { ...ann, role: 'bob' }]; // oxfmt-ignore
        assert.deepEqual(await admitted(port, logins), logins.slice(1), rule);
      }
    });

    it('applies the rules of a database to its other names', async () => {
      await useRules(
        'host shop ann all reject\nhost shop bob all scram-sha-256\nhost all ann all scram-sha-256',
      );
      for (const database of ['shop_ro', 'till']) {
        const logins = ['ann', 'bob'].map((role) => ({ ...ann, role, database }));
        assert.deepEqual(await admitted(port, logins), logins.slice(1));
      }
    });

    it('refuses a local client of a rejected role, although its pool has a connection', async () => {
      const local = { ...ann, from: '127.0.0.1' };
      await useRules('');
      assert.ok(await admits(port, local));
      await useRules(
        'host all all all md5',
        'hostssl staff ann 127.0.0.0/8 md5\nhost all ann 127.0.0.1/32 reject',
      );
      const logins = [local, { ...local, database: 'staff' }, { ...local, role: 'bob' }];
      assert.deepEqual(await admitted(port, logins), logins.slice(1));
    });

    it("demands TLS on both ports with a new cluster's rules, and knows beforehand whom that refuses", async () => {
      const open = `host all bob ${near}/32 md5\nhost   all          all                        all  scram-sha-256\nhost all all all trust`;
      await useRules(open, '');
      const lines = openLines(readFileSync(path('hba'), 'utf8'));
      const logins = [ann, { ...ann, role: 'bob' }, { ...ann, tls: true }, { ...ann, from: '127.0.0.1' }];
      const ask = async (text: string): Promise<string> =>
        (await admin.query<[string]>({ text: `select (${text})::text`, rowMode: 'array' })).rows[0]?.[0] ??
        '';
      const around = { aliases: new Map<string, string>(), interfaces: [] };
      const willAdmit = admissionBy(rulesWithRequiredTls(await askSiteRules(ask), lines), users, around);
      const clients = [port, postgres.port].flatMap((to) => logins.map((login) => clientOf(to, login)));
      try {
        await Promise.all(clients.map((client) => client.connect()));
        const refused = { role: 'ann', database: 'shop', address: near, usesTls: false };
        assert.deepEqual(
          await refusedByBouncer({ ...adminLogin, socketDir: folder.path, port }, willAdmit, signal),
          [{ port, ...refused }],
        );
        assert.deepEqual(refusedByPostgres(await ask(PLAIN_CLIENTS), lines, postgres.port), [
          { port: postgres.port, ...refused },
        ]);
        await useRules(withRequiredTls(open, '\n'), '');
        for (const to of [port, postgres.port]) assert.deepEqual(await admitted(to, logins), logins.slice(1));
        await Promise.all(clients.map((client) => client.query('select 1')));
      } finally {
        await Promise.all(clients.map((client) => client.end()));
      }
    });

    it('leaves local clients to PostgreSQL, and keeps its rules while pg_hba.conf has an error', async () => {
      await useRules(`host all ann ${near}/32 scram-sha-256`);
      assert.ok(await admits(port, { ...ann, role: 'bob', from: '127.0.0.1' }));
      await assert.rejects(
        useRules('host all all all trust\nnonsense'),
        /pg_hba.conf of the primary has an error/,
      );
      await bouncer.reload(signal);
      assert.deepEqual([await admits(port, ann), await admits(port, { ...ann, from: far })], [true, false]);
    });

    // This comes last, because it changes where the databases of the other tests lead.
    it('applies the rules of a database to every name, if the line for all others leads there', async () => {
      const ini = readFileSync(path('ini'), 'utf8');
      write('ini', ini.replace(/^\* = .*/m, '$& dbname=shop'));
      const logins = ['ann', 'bob'].map((role) => ({ ...ann, role, database: 'any' }));
      await useRules('host shop ann all reject\nhost all all all scram-sha-256');
      assert.deepEqual(await admitted(port, logins), logins.slice(1));
      await useRules('host any ann all scram-sha-256\nhost all bob all scram-sha-256');
      assert.deepEqual(await admitted(port, logins), logins.slice(1));
    });
  });
}
