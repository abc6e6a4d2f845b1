import assert from 'node:assert/strict';
import { appendFileSync, existsSync, statSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { checkServerIdentity, type PeerCertificate } from 'node:tls';
import { copySiteCertificate, siteWish } from '../../src/setup/certificates/site-certificate.js';
import { System } from '../../src/setup/system.js';
import { askBouncer } from '../../src/setup/vip/probe.js';
import { Company } from '../support/company.js';
import { eventually, stays } from '../support/eventually.js';
import { EndpointHost } from './endpoint-host.js';
import { startPostgres } from './postgres-server.js';

const [OLD, NEW] = ['127.0.0.1', '127.0.0.2'];

for (const version of ['new', 'old'] as const) {
  it(`the ${version} PgBouncer serves clients that trust only the company's CA, through renewals and bad files`, async (test) => {
    const { signal } = test;
    const company = new Company();
    const root = company.authority('root');
    const issuing = company.authority('issuing', root);
    const own = company.server('own', company.authority('cluster'));
    const first = company.server('first', issuing);
    const second = company.server('second', issuing, { newKey: 'rsa:2048' });
    const third = company.server('third', issuing);
    const postgres = await startPostgres({ addresses: [OLD, NEW] });
    const readers = { fallback: 'primary' } as const;
    const host = await EndpointHost.start(version, `* = host={{.Host}} port=${postgres.port}`, OLD, readers);
    const load = new AbortController();
    test.after(async () => {
      load.abort();
      await host.stop();
      await postgres.stop();
      company.remove();
    });
    const restartProxy = (): Promise<void> => host.stopProxy().then(() => host.startProxy());
    const allShow = (name: string) => async (): Promise<boolean> => {
      const ports = [host.pooled.port, ...Object.values(host.ports)];
      const answers = await Promise.all(ports.map((port) => askBouncer(OLD, port, 10_000, signal)));
      return answers.every((answer) => answer?.certificate?.subject === `CN=${name}`);
    };
    const [cert, key] = [join(company.folder, 'cert'), join(company.folder, 'key')];
    const deliver = (chain: string, secret: string): Promise<void> => {
      writeFileSync(cert, chain);
      writeFileSync(key, secret, { mode: 0o600 });
      return renew(host, signal);
    };

    host.write('own.pem', own.key + own.cert);
    const files = ['ca', 'cert', 'key'].map((one) => `client_tls_${one}_file = ${host.file('own.pem')}\n`);
    appendFileSync(host.file('template'), `client_tls_sslmode = allow\n${files.join('')}`);
    await restartProxy();
    await eventually(allShow('own'));
    host.write('config.toml', `client-tls-cert = "${cert}"\nclient-tls-key = "${key}"\n`);
    await deliver(issuing.cert + first.cert, first.key);
    await eventually(allShow('first'));

    // Each endpoint has a client that stays connected, and one that keeps reconnecting.
    const seen = new Set<string>();
    const errors: string[] = [];
    const work = async (name: 'pooled' | 'session' | 'read-only', until: AbortSignal): Promise<void> => {
      const verify = (_: string, shown: PeerCertificate): Error | undefined => {
        seen.add(`${name} ${String(shown.subject.CN)}`);
        return checkServerIdentity('db.example.com', shown);
      };
      const ssl = { ca: root.cert, checkServerIdentity: verify };
      try {
        const lasting = await host.connect(name, { ssl });
        while (!until.aborted) {
          const brief = await host.connect(name, { ssl });
          await Promise.all([lasting.query('SELECT 1'), brief.query('SELECT 1'), sleep(10)]);
          await brief.end();
        }
        await lasting.end();
      } catch (error) {
        errors.push(`${name}: ${String(error)}`);
      }
    };
    const untilMove = new AbortController();
    const pooled = work('pooled', load.signal);
    const others = [work('session', untilMove.signal), work('read-only', untilMove.signal)];

    await deliver(second.cert + issuing.cert, first.key);
    await deliver(second.cert, second.key);
    await restartProxy();
    await stays(allShow('first'), 1_500);
    await deliver(second.cert + issuing.cert, second.key);
    await eventually(() => seen.size === 6 || errors.length > 0);
    untilMove.abort();
    await Promise.all(others);

    host.request({});
    await eventually(() => host.state?.pause.kind === 'paused');
    await deliver(third.cert + issuing.cert, third.key);
    await stays(allShow('second'), 4_000);
    host.request({ phase: 'release', release: host.routes.put(NEW) });
    await eventually(allShow('third'));
    await eventually(() => seen.has('pooled third') || errors.length > 0);
    load.abort();
    await pooled;
    assert.deepEqual(errors, []);

    // As at a boot, PgBouncer starts before the proxy.
    await deliver('', '');
    await host.stopProxy();
    await host.pooled.kill();
    await host.pooled.start();
    assert.ok(await allShow('third')());
    await host.startProxy();

    host.write('config.toml', '');
    await renew(host, signal);
    assert.ok(existsSync(host.file('site-copy.pem')));
    await eventually(allShow('own'));
  });
}

/** Does what `pgcm renew` does, in the folder of this host. */
async function renew(host: EndpointHost, signal: AbortSignal): Promise<void> {
  const real = new System(signal);
  const here = (path: string): string => host.file(basename(path));
  const { uid, gid } = statSync(host.pooled.folder);
  const system: Pick<System, 'read' | 'write' | 'removeFile'> = {
    read: (path) => real.read(here(path)),
    write: (path, text, { mode }) => real.write(here(path), text, { mode, owner: `${uid}:${gid}` }),
    removeFile: (path) => real.removeFile(here(path)),
  };
  await copySiteCertificate(
    system,
    await siteWish(system, signal, host.file('config.toml')),
    () => undefined,
  );
}
