import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { chmod } from 'node:fs/promises';
import { dirname } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { Certificates as Pem } from '../../src/util/crypto/certificates.js';
import { programFile } from '../../src/util/files/package-root.js';
import { FakeLog } from '../fakes/log.js';
import { FakeNode } from '../fakes/node.js';
import { serve, type Served } from './api-server.js';
import { makeCertificates, type CertificateFiles, type Certificates } from './certificates.js';
import { EtcdServers } from './etcd-server.js';
import { serverIdentity } from './server-process.js';

describe('pgcm failover on an application host', () => {
  const node = new FakeNode();
  let certificates: Certificates;
  let etcd: EtcdServers;
  let api: Served;
  before(async () => {
    [certificates, etcd] = [await makeCertificates(), await EtcdServers.start()];
    const { ca, serverCert: cert, serverKey: key } = certificates;
    const tls = {
      certificates: await Pem.open('api-tls-*', { ca, cert, key }, new FakeLog()),
      ...{ operators: ['pgcm-app-trusted'], readers: ['*'] },
    };
    api = await serve(node, '127.0.0.1:0', { tls });
    await chmod(dirname(ca), 0o755);
  });
  after(() => Promise.all([api.stop(), etcd.stop(), certificates.remove()]));

  const host = (name: string): Promise<CertificateFiles> =>
    certificates.sign(name, 'extendedKeyUsage=clientAuth');

  function failover(
    { ca, cert, key }: CertificateFiles,
    flags: readonly string[] = [],
    user = {},
  ): Promise<{ status: unknown; text: string }> {
    const args = [
      ...[programFile(), 'failover', ...flags, '--failover-api-endpoints', api.endpoint],
      ...[
        '--etcd-endpoints',
        etcd.endpoints.join(),
        '--api-tls-ca',
        ca,
        '--api-tls-cert',
        cert,
        '--api-tls-key',
        key,
      ],
    ];
    return new Promise((resolve) => {
      execFile(process.execPath, args, { ...user, env: {}, cwd: '/' }, (error, stdout, stderr) =>
        resolve({ status: error?.code ?? 0, text: stdout + stderr }),
      );
    });
  }

  it('says where to run it, before it checks or changes anything', async () => {
    const { status, text } = await failover(await host('pgcm-app-web@0123'), ['--force']);
    assert.equal(status, 3, text);
    assert.match(
      text,
      /forbids: this is an application host.*database hosts 127.0.0.1, run: sudo pgcm failover/,
    );
    assert.deepEqual([node.asked, node.calls], [0, []]);
  });

  it('runs the checks of a dry run, and adds a notice', async () => {
    const { text } = await failover(await host('pgcm-app-web@0123'), ['--dry-run']);
    assert.match(text, /notice: this is an application host/);
    assert.ok(node.asked > 0);
  });

  it('accepts an application host that is listed in api-operators', async () => {
    const { text } = await failover(await host('pgcm-app-trusted'), ['--dry-run']);
    assert.match(text, /A failover would/);
    assert.doesNotMatch(text, /application host/);
  });

  it('tells an ordinary user whether sudo would help', async () => {
    const [app, database] = [await host('pgcm-app-other'), await host('pgcm-database')];
    await Promise.all([app, database].map(({ key }) => chmod(key, 0)));
    const asUser = async (files: CertificateFiles, ...flags: string[]): Promise<string> => {
      const { status, text } = await failover(files, flags, serverIdentity());
      assert.equal(status, 2, text);
      return text;
    };
    assert.match(await asUser(app), /application host.*on a database host, run: sudo pgcm failover/);
    assert.match(await asUser(app, '--dry-run'), /run the same command with sudo/);
    assert.match(await asUser(database), /run the same command with sudo/);
  });
});
