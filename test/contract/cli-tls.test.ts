import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import * as grpc from '@grpc/grpc-js';
import { loadSync } from '@grpc/proto-loader';
import { programFile } from '../../src/util/files/package-root.js';
import { eventually } from '../support/eventually.js';
import { makeCertificates, type Certificates } from './certificates.js';
import { EtcdServers } from './etcd-server.js';

/** A running pgcm process, and its log. */
class Pgcm {
  readonly child;
  log = '';
  status: number | undefined;

  constructor(...args: string[]) {
    this.child = spawn(process.execPath, [programFile(), ...args, '--log-format', 'json'], {
      stdio: ['ignore', 'ignore', 'pipe'],
      env: { PATH: '/usr/sbin:/usr/bin:/sbin:/bin' },
    });
    this.child.stderr.setEncoding('utf8').on('data', (chunk: string) => (this.log += chunk));
    this.child.once('close', (status) => (this.status = status ?? -1));
  }

  async ended(): Promise<number> {
    await eventually(() => this.status !== undefined, {
      limit: 60_000,
      what: `pgcm has exited. When the test began to wait, the log was:\n${this.log}`,
    });
    return this.status ?? -1;
  }

  async says(pattern: RegExp): Promise<void> {
    await eventually(() => pattern.test(this.log), {
      limit: 30_000,
      what: `the log of pgcm matches ${pattern.source}. When the test began to wait, the log was:\n${this.log}`,
    });
  }

  async stop(): Promise<void> {
    this.child.kill('SIGTERM');
    await this.ended();
  }
}

describe('the TLS options and --api-insecure', () => {
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-cli-tls-'));
  const running: Pgcm[] = [];
  let ours: Certificates;
  let strangers: Certificates;
  let etcd: EtcdServers;
  let etcdFlags: string[];

  const start = (...args: string[]): Pgcm => {
    const pgcm = new Pgcm(...args);
    running.push(pgcm);
    return pgcm;
  };
  const api = (of: Certificates): string[] => [
    ...['--api-tls-ca', of.ca, '--api-tls-cert', of.serverCert, '--api-tls-key', of.serverKey],
  ];

  before(async () => {
    [ours, strangers] = [await makeCertificates(), await makeCertificates()];
    etcd = await EtcdServers.start({ members: 1, tls: ours });
    etcdFlags = [
      ...['--etcd-endpoints', etcd.endpoints.join(',')],
      ...['--etcd-tls-ca', ours.ca, '--etcd-tls-cert', ours.clientCert, '--etcd-tls-key', ours.clientKey],
    ];
  });
  after(async () => {
    for (const pgcm of running) await pgcm.stop();
    await etcd.stop();
    await ours.remove();
    await strangers.remove();
    rmSync(folder, { recursive: true });
  });

  it('proxy reads the address of the primary from etcd, over TLS and with a client certificate', async () => {
    await etcd.etcdctl(['put', '/master', '10.77.0.12']);
    const [template, ini] = [join(folder, 'template'), join(folder, 'pgbouncer.ini')];
    writeFileSync(template, '[databases]\napp = host={{.Host}}\n');
    start(
      'proxy',
      ...etcdFlags,
      ...['--pgbouncer-config-template-file', template, '--pgbouncer-config-file', ini],
      ...['--pgbouncer-socket-dir', folder, '--proxy-socket', join(folder, 'proxy.sock')],
      ...['--http-address', 'off'],
    );
    // No PgBouncer is running. The proxy writes pgbouncer.ini anyway.
    await eventually(
      () => {
        try {
          return readFileSync(ini, 'utf8') === '[databases]\napp = host=10.77.0.12\n';
        } catch {
          return false;
        }
      },
      { limit: 30_000, what: 'pgbouncer.ini contains the address of the primary' },
    );
  });

  it('proxy does not start with an invalid template, and says where the mistake is', async () => {
    const template = join(folder, 'bad-template');
    writeFileSync(template, '[databases]\napp = host={{.Host}\n');
    const bad = start('proxy', ...etcdFlags, '--pgbouncer-config-template-file', template);
    assert.equal(await bad.ended(), 2, bad.log);
    assert.match(bad.log, /bad-template:2:14: /);
    const missing = start('proxy', ...etcdFlags, '--pgbouncer-config-template-file', join(folder, 'none'));
    assert.equal(await missing.ended(), 2, missing.log);
    assert.match(
      missing.log,
      /none: cannot be read: no such file or directory; check pgbouncer-config-template-file/,
    );
  });

  it('`pgcm failover` can call `pgcm supervise` only if their certificates come from the same CA', async () => {
    const supervise = start(
      'supervise',
      ...etcdFlags,
      ...api(ours),
      '--bind-address',
      '127.0.0.1:0',
      '--api-operators',
      'server',
      '--http-address',
      'off',
    );
    await supervise.says(/"server.listen"/);
    const port = /"port":(\d+)/.exec(supervise.log)?.[1] ?? '';
    // `pgcm failover` starts with a health check of `pgcm supervise`. The default timeout of 2 s can be too short
    // while other tests keep the CPUs busy.
    const patient = ['--health-check-timeout', '10s'];
    const failover = (...flags: string[]): Pgcm =>
      start('failover', ...etcdFlags, ...flags, ...patient, '--failover-api-endpoints', `127.0.0.1:${port}`);
    const trusted = failover(...api(ours));
    // Pacemaker and PgBouncer are not running, so `pgcm failover` refuses (status 3). It learns of both problems from
    // supervise, which proves that the call over TLS worked.
    assert.equal(await trusted.ended(), 3, trusted.log);
    assert.match(trusted.log, /127\.0\.0\.1:\d+: pacemaker: /);
    assert.match(trusted.log, /127\.0\.0\.1:\d+: pgbouncer: /);
    assert.doesNotMatch(trusted.log, /: etcd: /, 'supervise should have reached etcd over TLS');
    for (const flags of [api(strangers), []]) {
      const refused = failover(...flags);
      assert.equal(await refused.ended(), 3, refused.log);
      assert.doesNotMatch(refused.log, /: pacemaker: /);
    }
  });

  it('with api-insecure, supervise accepts a client that uses neither a token nor TLS', async () => {
    const address = ['--bind-address', '0.0.0.0:0', '--http-address', 'off'];
    const refused = start('supervise', ...etcdFlags, ...address);
    assert.equal(await refused.ended(), 2, refused.log);
    assert.match(refused.log, /^ {4}api-insecure = true$/m);

    const supervise = start('supervise', ...etcdFlags, ...address, '--api-insecure');
    await supervise.says(/"server.insecure"/);
    const call = originalClient(/"port":(\d+)/.exec(supervise.log)?.[1] ?? '');
    assert.equal((await call('health_check')).code, grpc.status.OK);
    const pause = { timeout: 1, expiry: 25 };
    for (const [rpc, request] of [
      ['pause', pause],
      ['migrate', {}],
    ] as const) {
      const { code, details } = await call(rpc, request);
      assert.equal(
        code,
        grpc.status.ABORTED,
        `${rpc} must be refused while nobody holds the failover lock: ${details}`,
      );
    }
    // Take the failover lock by writing an etcd key with an empty value. pgsql-cluster-manager (the predecessor of
    // pgcm) takes the lock in the same way.
    await etcd.etcdctl(['put', '/master/694d8d3a5f2c1a07', '']);
    // PgBouncer and Pacemaker are not running. The test only checks that supervise tries to reach them.
    for (const [rpc, request, asked] of [
      ['pause', pause, /\.s\.PGSQL\.6432/],
      ['resume', {}, /\.s\.PGSQL\.6432/],
      ['migrate', {}, /crm|cib/],
      ['unmigrate', {}, /crm|cib/],
    ] as const) {
      const { code, details } = await call(rpc, request);
      assert.notEqual(code, grpc.status.ABORTED, details);
      assert.match(details, asked, rpc);
    }
  });
});

/** The gRPC service of pgsql-cluster-manager, without the calls and fields that pgcm added. */
const ORIGINAL = `
  syntax = "proto3";
  package failover;
  service Failover {
    rpc health_check(Empty) returns (Answer) {}
    rpc pause(PauseRequest) returns (Answer) {}
    rpc resume(Empty) returns (Answer) {}
    rpc migrate(Empty) returns (Answer) {}
    rpc unmigrate(Empty) returns (Answer) {}
  }
  message Empty {}
  message Answer {}
  message PauseRequest {
    int32 timeout = 1;
    int32 expiry = 2;
  }`;

type Answer = Pick<grpc.StatusObject, 'code' | 'details'>;

/** A client that behaves like pgsql-cluster-manager: it sends no gRPC metadata, and therefore no token. */
function originalClient(port: string): (rpc: string, request?: object) => Promise<Answer> {
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-original-'));
  writeFileSync(join(folder, 'failover.proto'), ORIGINAL);
  const loaded = grpc.loadPackageDefinition(loadSync(join(folder, 'failover.proto'), { keepCase: true }));
  rmSync(folder, { recursive: true });
  const { Failover } = loaded['failover'] as { Failover: grpc.ServiceClientConstructor };
  type Method = (request: object, done: (error: grpc.ServiceError | null) => void) => void;
  return (rpc, request = {}) =>
    new Promise((resolve) => {
      const client = new Failover(`127.0.0.1:${port}`, grpc.credentials.createInsecure());
      (client[rpc] as Method).call(client, request, (error) => {
        client.close();
        resolve(error ?? { code: grpc.status.OK, details: '' });
      });
    });
}
