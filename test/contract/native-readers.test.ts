import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { appendFileSync, existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, it } from 'node:test';
import { Client } from 'pg';
import { programFile } from '../../src/util/files/package-root.js';
import { pgbouncerProgram } from './binaries.js';
import { makeCertificates } from './certificates.js';
import { NativeCluster } from './native-cluster.js';
import { NativeMember } from './native-member.js';
import { roles, until } from './native-mistakes.js';
import { startPgBouncer } from './pgbouncer-server.js';
import { becomeServerUser, freePort, ServerProcess } from './server-process.js';

becomeServerUser();

const REPLICAS = '{{#each Replicas}}{{#unless @first}},{{/unless}}{{Address}}{{/each}}';

describe('readers of a native cluster, with real proxies and verified TLS', () => {
  let cluster: NativeCluster;
  let cleanUp: (() => unknown)[] = [];
  afterEach(async () => {
    for (const step of cleanUp.reverse()) await step();
    cleanUp = [];
  });

  /** Starts a cluster and an application host. */
  async function start(count: number, fallback: string) {
    cluster = await NativeCluster.prepare();
    const certificates = await makeCertificates();
    cleanUp.push(
      () => cluster.remove(),
      () => certificates.remove(),
    );
    const names = Array.from({ length: count }, (_, n) => `IP:${cluster.addressOf(n)}`).join();
    const { ca, cert, key } = await certificates.sign('members', `subjectAltName=${names}`);
    execFileSync('chmod', ['600', key]);
    const settings = `server_tls_sslmode = verify-full\nserver_tls_ca_file = ${ca}\nserver_login_retry = 0.1`;
    const pooled = await startPgBouncer({ databases: '', version: 'new', settings });
    cleanUp.push(() => pooled.kill().then(() => pooled.stop()));
    const file = (name: string): string => join(pooled.folder, name);
    // Every `pgcm supervise` expects a PgBouncer beside it. Here, they all use that of the application host.
    const shared = {
      'proxy-socket': file('proxy.sock'),
      'pgbouncer-socket-dir': [pooled.folder],
      'pgbouncer-port': pooled.port,
    };
    const add = (): NativeMember =>
      cluster.addAs(
        (place) => new NativeMember({ ...place, settings: shared }),
        `pg0${cluster.members.length + 1}`,
      );
    const first = add();
    assert.equal((await first.pgcm('create')).status, 0);
    appendFileSync(
      join(first.data, 'postgresql.conf'),
      `ssl = on\nssl_cert_file = '${cert}'\nssl_key_file = '${key}'\n`,
    );
    while (cluster.members.length < count) add();
    for (const member of cluster.members) member.start();
    await cluster.isComplete();
    await first.ask(`CREATE ROLE visitor LOGIN PASSWORD 'visit'`);

    const port = await freePort();
    const entries = `* = host={{.Host}}\n{{#if Replicas}}\napp_ro = host=${REPLICAS} dbname=postgres\n{{/if}}`;
    writeFileSync(file('template'), `[databases]\n${entries}\n${pooled.settings}`);
    writeFileSync(file('users'), '"pgbouncer" "secret"\n"visitor" "visit"\n');
    writeFileSync(file('read-only.local.ini'), 'server_tls_sslmode = verify-ca\n');
    const options = {
      ...{ 'etcd-endpoints': cluster.etcd.endpoints, 'http-address': 'off' },
      ...{ 'pgbouncer-config-file': pooled.iniFile, 'pgbouncer-config-template-file': file('template') },
      ...shared,
      ...{ 'pgbouncer-read-only-port': port, 'replica-fallback': fallback, 'destroy-sockets': false },
    };
    const lines = Object.entries(options).map(([name, value]) => `${name} = ${JSON.stringify(value)}\n`);
    writeFileSync(file('pgcm.toml'), lines.join(''));
    const proxy = new ServerProcess(process.execPath, [
      programFile(),
      'proxy',
      '--config-file',
      file('pgcm.toml'),
    ]);
    cleanUp.push(() => proxy.end('SIGKILL'));
    await until(cluster, 'read-only.ini is written', () =>
      Promise.resolve(existsSync(file('read-only.ini'))),
    );
    const bouncer = new ServerProcess(pgbouncerProgram('new'), [file('read-only.ini')]);
    cleanUp.push(() => bouncer.end('SIGKILL'));

    const connect = async (at = port, database = 'postgres'): Promise<Client> => {
      const client = new Client({ host: '127.0.0.1', port: at, user: 'visitor', database });
      client.on('error', () => undefined);
      await client.connect();
      return client;
    };
    const works = async (at: number, database: string): Promise<boolean> => {
      const client = await connect(at, database);
      return (await client.query('SELECT 1').finally(() => client.end())).rowCount === 1;
    };
    await until(cluster, 'the endpoint works', () => works(port, 'postgres'));
    await until(cluster, 'app_ro works', () => works(pooled.port, 'app_ro'));
    return { connect };
  }

  /** Runs readers that never retry. One of them is nearly always inside a transaction. */
  async function read(connect: () => Promise<Client>) {
    const errors: string[] = [];
    let hosts = new Set<string>();
    const stop = new AbortController();
    const loops = [0.005, 0.005, 0.25].map(async (seconds) => {
      const client = await connect();
      const sql = `SELECT host(inet_server_addr()) AS host, pg_sleep(${seconds})`;
      try {
        while (!stop.signal.aborted)
          hosts.add((await client.query<{ host: string }>(sql)).rows[0]?.host ?? '');
      } catch (error) {
        errors.push(String(error));
      }
    });
    cleanUp.push(() => stop.abort());
    /** Waits until the readers use exactly the standbys, and checks that none has had an error. */
    const settle = async (): Promise<void> => {
      const standbys = cluster.others((await roles(cluster)).primary).map(({ address }) => address);
      await until(cluster, 'the readers use all standbys', async () => {
        hosts = new Set();
        await new Promise((resolve) => setTimeout(resolve, 500));
        return errors.length > 0 || [...hosts].sort().join() === standbys.sort().join();
      });
      assert.deepEqual(errors, [], cluster.story());
    };
    await settle();
    const end = async () => {
      stop.abort();
      await Promise.all(loops);
    };
    return { settle, end };
  }

  const drains = (member: NativeMember): number =>
    member.log.filter(({ msg }) => msg === 'the readers have left this standby').length;

  async function switchOver(target: NativeMember): Promise<void> {
    const before = drains(target);
    const apis = cluster.members.map(({ address }) => `${address}:8080`).join();
    const { status, stdout, stderr } = await target.pgcm(
      'failover',
      '--to',
      target.name,
      '--failover-api-endpoints',
      apis,
      // Other test files share the processors.
      '--health-check-timeout',
      '20s',
    );
    assert.equal(status, 0, stdout + stderr);
    assert.equal(drains(target), before + 1);
  }

  it('see no error in switchovers of three members', async () => {
    const readers = await read((await start(3, 'none')).connect);
    for (const role of ['standby', 'third'] as const) {
      await switchOver((await roles(cluster))[role]);
      await readers.settle();
    }
    await readers.end();
  });

  it('see no error in switchovers of two members, with the primary as their fallback', async () => {
    const readers = await read((await start(2, 'primary')).connect);
    for (let n = 0; n < 2; n += 1) {
      await switchOver((await roles(cluster)).standby);
      await readers.settle();
    }
    await readers.end();
  });

  it('see no error when pgcm restarts a standby', async () => {
    const { connect } = await start(3, 'primary');
    const { standby, third } = await roles(cluster);
    // Once the member with this limit is the primary, the third member needs a restart to go on replaying.
    await standby.ask('ALTER SYSTEM SET max_locks_per_transaction = 128');
    await standby.crash();
    standby.start();
    const readers = await read(connect);
    await switchOver(standby);
    await until(cluster, 'pgcm has restarted the third member', async () => {
      return (await third.ask('SHOW max_locks_per_transaction')) === '128';
    });
    await readers.settle();
    assert.ok(drains(third) > 0);
    await readers.end();
  });
});
