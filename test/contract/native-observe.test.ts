import assert from 'node:assert/strict';
import { execFile, spawn, type ChildProcess } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import type { Client } from 'pg';
import { keys } from '../../src/adapters/etcd/stores/keys.js';
import { nodeApi } from '../../src/adapters/grpc/client.js';
import type { Gap } from '../../src/cli/inspect/members.js';
import type { ObservationApi } from '../../src/domain/observation/api.js';
import type { ListedClient } from '../../src/domain/observation/clients.js';
import { Certificates as Pem } from '../../src/util/crypto/certificates.js';
import { programFile } from '../../src/util/files/package-root.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { BINARIES } from './binaries.js';
import { makeCertificates, type CertificateFiles, type Certificates } from './certificates.js';
import { connect as connectEtcd, forever } from './etcd-support.js';
import type { CommandResult, NativeMember } from './native-member.js';
import { operatedCluster, type OperatedCluster } from './native-operated.js';
import { startPgBouncer, type PgBouncerServer } from './pgbouncer-server.js';
import { clientOf } from './postgres-client.js';
import { PseudoTerminal } from './pseudo-terminal.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

interface Listing {
  readonly complete: boolean;
  readonly missing: readonly Gap[];
  readonly clients: readonly ListedClient[];
  readonly entries: readonly Readonly<Record<'at' | 'member' | 'source' | 'text', string>>[];
}

describe('pgcm clients, logs, psql and history in a native cluster', () => {
  let operated: OperatedCluster;
  let certificates: Certificates;
  let appHost: CertificateFiles;
  let bouncer: PgBouncerServer;
  let proxy: ChildProcess;
  let pg01: NativeMember;
  let pg02: NativeMember;
  const clients: Client[] = [];
  const tlsOf = ({ ca, cert, key }: CertificateFiles): Record<string, string> => ({
    'api-tls-ca': ca,
    'api-tls-cert': cert,
    'api-tls-key': key,
  });
  const appConfig = (): string => join(bouncer.folder, 'pgcm.toml');

  function pgcm(
    config: string,
    [command = '', ...args]: readonly string[],
    env = {},
    input = '',
  ): Promise<CommandResult> {
    const options = { env: { PATH: `${BINARIES}:/usr/bin:/bin`, ...env }, cwd: '/' };
    return new Promise((resolve) => {
      execFile(
        process.execPath,
        [programFile(), command, '--config-file', config, ...args],
        options,
        (error, stdout, stderr) => resolve({ status: Number(error?.code ?? 0), stdout, stderr }),
      ).stdin?.end(input);
    });
  }

  async function listing(...args: readonly string[]): Promise<Listing & { readonly status: number }> {
    const { status, stdout, stderr } = await pg01.pgcm(...args, '--json');
    return { ...(JSON.parse(stdout || assert.fail(stderr)) as Listing), status };
  }

  async function client(name: string, place = { host: '127.0.0.1', port: bouncer.port }): Promise<Client> {
    const one = clientOf({
      ...place,
      user: 'visitor',
      password: 'pw',
      database: 'postgres',
      application_name: name,
    });
    clients.push(one);
    await one.connect();
    return one;
  }

  before(async () => {
    certificates = await makeCertificates();
    appHost = await certificates.sign('pgcm-app-app1@0123', 'extendedKeyUsage=clientAuth');
    const ofMember = async (address: string): Promise<object> => ({
      ...tlsOf(await certificates.sign(address, `subjectAltName=IP:${address},DNS:database`)),
      ...{ 'api-operators': ['database'], 'api-readers': ['*'] },
    });
    operated = await operatedCluster('', ofMember, { members: 2 });
    [pg01, pg02] = [operated.cluster.member('pg01'), operated.cluster.member('pg02')];
    await pg01.ask(`CREATE ROLE visitor LOGIN PASSWORD 'pw'`);
    const entry = (host: string): string =>
      `postgres = host=${host} port=5432 user=visitor password=pw pool_size=2`;
    bouncer = await startPgBouncer({ databases: entry(pg01.address), settings: 'max_client_conn = 3000' });
    writeFileSync(`${bouncer.iniFile}.template`, `[databases]\n${entry('{{.Host}}')}\n${bouncer.settings}`);
    const settings = {
      ...tlsOf(appHost),
      ...{
        'cluster-manager': 'native',
        'proxy-id': 'app1',
        'etcd-endpoints': operated.cluster.etcd.endpoints,
      },
      ...{
        'pgbouncer-socket-dir': [bouncer.folder],
        'pgbouncer-port': bouncer.port,
        'pgbouncer-password': 'secret',
      },
      ...{
        'pgbouncer-config-file': bouncer.iniFile,
        'pgbouncer-config-template-file': `${bouncer.iniFile}.template`,
      },
      ...{ 'proxy-socket': join(bouncer.folder, 'proxy.sock'), 'http-address': 'off' },
    };
    writeFileSync(
      appConfig(),
      Object.entries(settings)
        .map(([name, value]) => `${name} = ${JSON.stringify(value)}\n`)
        .join(''),
      { mode: 0o600 },
    );
    proxy = spawn(process.execPath, [programFile(), 'proxy', '--config-file', appConfig()], {
      stdio: 'ignore',
      cwd: '/',
    });
    await eventually(async () => (await operated.cluster.etcd.get(`${keys.proxies}app1`)) !== undefined, {
      limit: 30_000,
    });
  });
  after(async () => {
    proxy.kill('SIGKILL');
    await Promise.all([bouncer.stop(), operated.remove(), certificates.remove()]);
  });

  it('lists pooled and direct clients, each with what it waits for', async () => {
    const direct = await client('direct', { host: pg01.address, port: 5432 });
    await direct.query('BEGIN; SELECT pg_advisory_xact_lock(1)');
    const [open, blocked, queued] = [await client('open'), await client('blocked'), await client('queued')];
    await client('resting');
    await open.query('BEGIN');
    const locking = blocked.query('SELECT pg_advisory_xact_lock(1)');
    await eventually(
      async () => (await pg01.ask('SELECT count(*)::int FROM pg_locks WHERE NOT granted')) === 1,
    );
    const waiting = queued.query('SELECT 1');
    const found = await listing('clients');
    assert.deepEqual([found.status, found.complete, found.missing], [0, true, []]);
    assert.deepEqual(
      found.clients
        .map((one) => [one.application, one.host, one.endpoint, one.role, one.state, one.wait])
        .sort(),
      [
        ['blocked', 'app1', 'pooled', 'visitor', 'active', 'Lock:advisory'],
        ['direct', 'pg01', 'direct', 'visitor', 'idle in transaction', ''],
        ['open', 'app1', 'pooled', 'visitor', 'idle in transaction', ''],
        ['queued', 'app1', 'pooled', 'visitor', 'waiting', 'pool'],
        ['resting', 'app1', 'pooled', 'visitor', 'idle', ''],
      ],
    );
    assert.deepEqual(
      (await listing('clients', 'wait=Lock*')).clients.map((one) => one.application),
      ['blocked'],
    );
    await Promise.all([direct.query('END'), open.query('END'), locking, waiting]);
  });

  it('brings a list of several messages, and puts none of it into etcd', async () => {
    for (let at = 0; at < 600; at += 1) await client(`many ${crypto.randomUUID()}${crypto.randomUUID()}`);
    assert.equal((await listing('clients', 'application=many *')).clients.length, 600);
    const etcd = connectEtcd(operated.cluster.etcd);
    const { kvs } = await etcd.getPrefix('/', forever).finally(() => etcd.close());
    assert.deepEqual(
      kvs.filter(({ value }) => value.includes('many ')),
      [],
    );
    assert.ok(
      kvs
        .filter(({ key }) => key.startsWith(keys.clientRequests))
        .every(({ value, lease }) => value.length < 200 && Boolean(lease)),
    );
    await Promise.all(clients.splice(-600).map((one) => one.end()));
  });

  it('shows the clients live', async () => {
    const terminal = new PseudoTerminal(['clients', '--watch', '--config-file', pg01.configFile], {
      columns: 140,
      rows: 20,
    });
    await terminal.shows(/resting/);
    await client('newcomer');
    await terminal.shows(/newcomer/);
    terminal.press('q');
    assert.equal(await terminal.ended, 0);
  });

  it('gives an application host neither clients nor logs', async () => {
    for (const command of ['clients', 'logs']) {
      const { status, stdout, stderr } = await pgcm(appConfig(), [command]);
      assert.deepEqual([status, stdout], [1, '']);
      assert.match(stderr, /database host/);
    }
    const api = nodeApi(`${pg01.address}:8080`, { tls: await Pem.open('api-tls-*', appHost, new FakeLog()) });
    const calls = api as ObservationApi;
    await assert.rejects(calls.readLogs({ since: 0, until: Date.now() }, 5_000, forever), {
      code: 'forbidden',
    });
    await assert.rejects(calls.listBackends(5_000, forever), { code: 'forbidden' });
    await assert.rejects(calls.collectClients({ api: api.endpoint, wait: 1 }, 5_000, forever), {
      code: 'forbidden',
    });
    api.close();
  });

  it("merges the members' logs, whose lines name the role, the database and the application", async () => {
    for (const [at, { address }] of [pg02, pg01, pg02].entries())
      await assert.rejects(
        (await client('shop', { host: address, port: 5432 })).query(`SELECT\nmark${at} -- \x1b[2J`),
      );
    const { entries } = await listing('logs');
    const marks = entries.filter(({ text }) => /ERROR: .*mark/.test(text));
    assert.deepEqual(
      marks.map((one) => `${one.member} ${/mark\d/.exec(one.text)?.[0]}`),
      ['pg02 mark0', 'pg01 mark1', 'pg02 mark2'],
    );
    assert.match(marks[0]?.text ?? '', /user=visitor,db=postgres,app=shop ERROR/);
    const { stdout } = await pg01.pgcm('logs', 'pg02');
    assert.match(stdout, /STATEMENT: {2}SELECT\n {4}mark0 -- \\u001b\[2J\n/);
    assert.doesNotMatch(stdout, /mark1/);
  });

  it('runs psql on the primary with its arguments, input and exit status, and names the primary elsewhere', async () => {
    const psql = (args: readonly string[], input = ''): Promise<CommandResult> =>
      pgcm(pg01.configFile, ['psql', ...args], { SUDO_USER: 'alice', SECRET: 'kept' }, input);
    const input = `SELECT current_user, current_database(), split_part(current_setting('application_name'), '@', 1);\n\\echo \`echo "-$SECRET-"\``;
    const done = await psql(['template1', '-At'], input);
    assert.deepEqual([done.status, done.stdout], [0, 'postgres|template1|psql alice\n--\n']);
    assert.equal((await psql(['-v', 'ON_ERROR_STOP=1'], 'SELECT 1/0')).status, 3);
    for (const config of [pg02.configFile, appConfig()]) {
      const { status, stdout, stderr } = await pgcm(config, ['psql', '-c', 'SELECT 1']);
      assert.deepEqual([status, stdout], [2, '']);
      assert.match(stderr, /pg01/);
    }
  });

  it('lets Ctrl-C cancel the statement, and not end psql', async () => {
    const terminal = new PseudoTerminal(
      ['psql', '--config-file', pg01.configFile, '-X'],
      { columns: 100, rows: 20 },
      { PATH: `${BINARIES}:/usr/bin:/bin`, TERM: 'dumb' },
    );
    const prints = (pattern: RegExp): Promise<void> =>
      eventually(() => pattern.test(terminal.output), { limit: 20_000 });
    await prints(/postgres=#/);
    terminal.press('SELECT pg_sleep(100);\n');
    await eventually(
      async () =>
        (await pg01.ask(`SELECT count(*)::int FROM pg_stat_activity WHERE wait_event = 'PgSleep'`)) === 1,
    );
    terminal.press('\x03');
    await prints(/canceling statement/);
    terminal.press('\\q\n');
    assert.equal(await terminal.ended, 0);
  });

  it('names who has asked for maintenance, a switchover and a scheduled one', async () => {
    const as = async (user: string, ...args: readonly string[]): Promise<string> => {
      const { status, stdout, stderr } = await pgcm(pg01.configFile, args, { SUDO_USER: user });
      assert.equal(status, 0, stdout + stderr);
      return stdout;
    };
    await Promise.all(clients.splice(0).map((one) => one.end()));
    await as('alice', 'maintenance', 'on');
    await as('bob', 'maintenance', 'off');
    await as('carol', 'failover');
    await operated.cluster.isComplete();
    await as('dave', 'failover', '--at', '+3s');
    await eventually(async () => /pg02 -> pg01\n.*\n.*dave@/.test(await as('', 'history')), {
      limit: 60_000,
      every: 500,
    });
    const history = await as('', 'history');
    for (const pattern of [
      /maintenance on\n.*alice@/,
      /maintenance off\n.*bob@/,
      /pg01 -> pg02\n.*\n.*carol@/,
    ])
      assert.match(history, pattern);
    await operated.cluster.isComplete();
  });

  it('names a proxy that does not answer and a member that is down, and still shows the rest', async () => {
    await client('last', { host: pg01.address, port: 5432 });
    proxy.kill('SIGSTOP');
    await pg02.stop();
    const found = await listing('clients');
    assert.deepEqual(
      [found.status, found.missing.map(({ host, code }) => `${host} ${code}`)],
      [1, ['pg02 silent', 'app1 silent']],
    );
    assert.ok(found.clients.some((one) => one.application === 'last'));
    const logs = await listing('logs');
    assert.deepEqual(
      [logs.status, logs.missing.filter(({ code }) => code === 'silent').map(({ host }) => host)],
      [1, ['pg02']],
    );
    assert.ok(logs.entries.some((one) => one.member === 'pg01'));
  });
});
