import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { Socket } from 'node:net';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { Client } from 'pg';
import { copyRules } from '../../src/daemons/proxy/rules.js';
import { PgBouncer } from '../../src/adapters/pgbouncer/console.js';
import { newKey, selfSigned } from '../../src/setup/certificates/certificates.js';
import { CREATE_RULES_FUNCTION } from '../../src/setup/takeover/client-rules.js';
import { eventually } from '../support/eventually.js';
import { pgbouncerProgram } from './binaries.js';
import { giveToServer } from './pgbouncer-server.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';
import { freePort, serverFolder, ServerProcess } from './server-process.js';

const { signal } = new AbortController();
const roles = ['ann', 'bob', 'Odd, "one"'];
const databases = ['shop', 'ann', 'staff'];
/** PgBouncer connects from 127.0.0.1. These two addresses stand for other hosts. */
const [near, far] = ['127.0.2.2', '127.0.3.3'];

interface Login {
  readonly role: string;
  readonly database: string;
  readonly from: string;
  readonly tls: boolean;
}

const all: readonly Login[] = roles.flatMap((role) =>
  databases.flatMap((database) => [near, far].map((from) => ({ role, database, from, tls: false }))),
);

async function admits(port: number, { role, database, from, tls }: Login): Promise<boolean> {
  const stream = (): Socket => {
    const socket = new Socket();
    const connect = socket.connect.bind(socket);
    return Object.assign(socket, { connect: () => connect({ host: '127.0.0.1', port, localAddress: from }) });
  };
  const ssl = tls && { rejectUnauthorized: false };
  const client = new Client({
    host: '127.0.0.1',
    port,
    user: role,
    password: 'secret',
    database,
    ssl,
    stream,
  });
  client.on('error', () => undefined);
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
  describe(`the ${version} PgBouncer of a server that was taken over`, () => {
    const folder = serverFolder('rules');
    const path = (name: string): string => join(folder.path, name);
    const config = {
      'pgbouncer-hba-file': path('rules'),
      'pgbouncer-config-template-file': path('ini'),
      listen: [],
    };
    let postgres: PostgresServer;
    let admin: Client;
    let running: ServerProcess;
    let bouncer: PgBouncer;
    let port: number;

    const write = (name: string, text: string): void => {
      writeFileSync(path(name), text);
      giveToServer(path(name), 0o600);
    };

    before(async () => {
      const key = newKey();
      write('key', key);
      write('cert', await selfSigned(key, signal));
      write('hba', 'local all all trust\n');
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
        create role pgcm_proxy; create schema pgcm; grant usage on schema pgcm to pgcm_proxy; ${CREATE_RULES_FUNCTION}`);
      const { rows } = await admin.query<{ line: string }>(
        `select format('"%s" "%s"', replace(rolname, '"', '""'), rolpassword) as line from pg_authid where rolpassword > ''`,
      );
      write('users', ['"pgbouncer" "admin"', ...rows.map(({ line }) => line), ''].join('\n'));
      write('rules', 'local pgbouncer all scram-sha-256\n');
      port = await freePort();
      const target = `host=127.0.0.1 port=${postgres.port}`;
      write(
        'ini',
        `[databases]\n* = ${target}\nshop_ro = ${target} dbname=shop\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = ${port}
unix_socket_dir = ${folder.path}\nauth_type = hba\nauth_hba_file = ${path('rules')}\nauth_file = ${path('users')}
admin_users = pgbouncer\npool_mode = transaction\nclient_tls_sslmode = allow\nclient_tls_ca_file = ${path('cert')}
client_tls_cert_file = ${path('cert')}\nclient_tls_key_file = ${path('key')}\n`,
      );
      running = new ServerProcess(pgbouncerProgram(version), [path('ini')]);
      const login = { user: 'pgbouncer', password: 'admin', database: 'pgbouncer', timeout: 10_000 };
      bouncer = new PgBouncer({ socketDir: folder.path, port, ...login });
      await eventually(() => bouncer.databases(signal).then(() => true, () => false)); // oxfmt-ignore
    });
    after(async () => {
      await running.end('SIGKILL');
      await admin.end();
      await postgres.stop();
      folder.remove();
    });

    /** PostgreSQL admits everybody from PgBouncer's address, so only PgBouncer can refuse a client. */
    async function useRules(rules: string): Promise<void> {
      write('hba', `local all all trust\nhost all all 127.0.0.1/32 scram-sha-256\n${rules}\n`);
      const loaded = async (): Promise<unknown> =>
        (await admin.query('select pg_conf_load_time()::text')).rows;
      const earlier = JSON.stringify(await loaded());
      await admin.query('select pg_reload_conf()');
      await eventually(async () => JSON.stringify(await loaded()) !== earlier);
      await admin.query('set role pgcm_proxy');
      const session = {
        query: async (text: string) => (await admin.query<Record<string, string>>(text)).rows,
      };
      await copyRules(config, session, signal).finally(() => admin.query('reset role'));
      await bouncer.reload(signal);
      assert.doesNotMatch(running.output, /could not parse hba|does not match mask/);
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
      const logins = ['ann', 'bob'].map((role) => ({ ...ann, role, database: 'shop_ro' }));
      assert.deepEqual(await admitted(port, logins), logins.slice(1));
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
  });
}
