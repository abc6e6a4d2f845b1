import assert from 'node:assert/strict';
import { copyFile, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { hostname, tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, afterEach, before, describe, it } from 'node:test';
import { hasCode, type ErrorCode } from '../../src/domain/errors.js';
import { events } from '../../src/domain/events.js';
import type { NodeApi } from '../../src/domain/cluster/node-api.js';
import type { ApiAccess } from '../../src/adapters/grpc/access.js';
import { nodeApi, type ClientIdentity } from '../../src/adapters/grpc/client.js';
import { Certificates } from '../../src/util/crypto/certificates.js';
import { checkupWith } from '../fakes/checkup.js';
import { FakeLog } from '../fakes/log.js';
import { FakeNode, mandate } from '../fakes/node.js';
import { eventually } from '../support/eventually.js';
import { serve, type Served } from './api-server.js';
import { makeCertificates, type CertificateFiles, type Certificates as Ca } from './certificates.js';

const never = new AbortController().signal;
const token = 'correct-horse-battery-staple';
const order = { timeout: 100, expiry: 1_000 };

describe('access to the failover API', () => {
  const node = new FakeNode();
  const ending: (() => Promise<void> | void)[] = [];
  afterEach(async () => {
    for (const end of ending.splice(0).reverse()) await end();
  });

  async function start(access: ApiAccess): Promise<Served> {
    const served = await serve(node, '127.0.0.1:0', access);
    ending.push(() => served.stop());
    return served;
  }

  function client({ endpoint }: Served, identity: ClientIdentity): NodeApi {
    const api = nodeApi(endpoint, identity);
    ending.push(() => api.close());
    return api;
  }

  const refused = (code: ErrorCode, text: RegExp) => (error: unknown) =>
    hasCode(error, code) && text.test(error.message);

  describe('with a token', () => {
    it('rejects a missing or wrong token, and tells the caller how to fix it', async () => {
      const served = await start({ token });
      const good = client(served, { token });
      await good.pause(order, mandate, never);
      assert.equal((await good.healthCheck(2_000, never)).node, 'pg01');
      const calls = node.calls.length;
      const without = client(served, {});
      const wrong = client(served, { token: `${token}r` });
      const needed = `this call needs a token: copy the token file \\(option api-token-file\\) from ${hostname()} to 127.0.0.1`;
      const differs = `127.0.0.1 and ${hostname()} need the same token`;
      for (const [api, text] of [
        [without, needed],
        [wrong, differs],
      ] as const) {
        const isRefused = refused('unauthenticated', new RegExp(text));
        await assert.rejects(api.healthCheck(2_000, never), isRefused);
        await assert.rejects(api.inspect(2_000, never), isRefused);
        await assert.rejects(api.probe(0, 2_000, never), isRefused);
        await assert.rejects(api.pause(order, mandate, never), isRefused);
        await assert.rejects(api.migrate(undefined, undefined, 2_000, never), isRefused);
      }
      assert.equal(node.calls.length, calls);
      for (const line of served.log.lines) assert.doesNotMatch(JSON.stringify(line), /correct-horse/);
    });
  });

  describe('with certificates', () => {
    let ca: Ca;
    let strangers: Ca;
    let folder: string;
    const clientOnly = 'extendedKeyUsage=clientAuth';

    before(async () => {
      [ca, strangers] = await Promise.all([makeCertificates(), makeCertificates()]);
      folder = await mkdtemp(join(tmpdir(), 'pgcm-access-'));
    });
    after(async () => {
      await Promise.all([ca.remove(), strangers.remove(), rm(folder, { recursive: true })]);
    });

    const open = (files: CertificateFiles): Promise<Certificates> =>
      Certificates.open('api-tls-*', files, new FakeLog(), 20);
    const own = (): Promise<Certificates> => open({ ca: ca.ca, cert: ca.serverCert, key: ca.serverKey });
    const startTls = async (operators: string[], readers: string[], more: ApiAccess = {}): Promise<Served> =>
      start({ ...more, tls: { certificates: await own(), operators, readers } });
    const signed = async (served: Served, name: string, extensions = clientOnly): Promise<NodeApi> =>
      client(served, { tls: await open(await ca.sign(name, extensions)) });

    it('allows a caller whose certificate contains a name or an address that api-operators lists', async () => {
      const served = await startTls(['dba01', 'dba02.example.com', '10.0.0.7'], []);
      const san = (names: string): string => `${clientOnly}\nsubjectAltName=${names}`;
      for (const api of [
        await signed(served, 'dba01'),
        await signed(served, 'x', san('DNS:dba02.example.com')),
        await signed(served, 'y', san('DNS:other,IP:10.0.0.7')),
      ]) {
        await api.pause(order, mandate, never);
      }
      const calls = node.calls.length;
      for (const [name, names] of [
        ['app01', 'DNS:app01'],
        ['dba', 'DNS:*.example.com'],
        // An injection attempt: this URI contains text that looks like an allowed DNS name.
        ['app02', '@names\n[names]\nURI.1=http://x/, DNS:dba02.example.com, DNS:y'],
      ] as const) {
        const api = await signed(served, name, san(names));
        await assert.rejects(
          api.pause(order, mandate, never),
          refused(
            'forbidden',
            new RegExp(`"${name}"\\. On ${hostname()}, neither api-operators nor api-readers lists`),
          ),
        );
        await assert.rejects(api.inspect(2_000, never), refused('forbidden', /api-readers/));
      }
      assert.equal(node.calls.length, calls);
    });

    it('if api-operators is *, any name is allowed, but callers still need a certificate signed by the CA', async () => {
      const served = await startTls(['*'], []);
      await (await signed(served, 'anybody')).unmigrate(undefined, 5_000, never);
      const { clientCert: cert, clientKey: key } = strangers;
      const stranger = client(served, { tls: await open({ ca: ca.ca, cert, key }) });
      await assert.rejects(stranger.unmigrate(undefined, 5_000, never), refused('unavailable', /./));
      await assert.rejects(
        client(served, {}).unmigrate(undefined, 5_000, never),
        refused('unavailable', /./),
      );
    });

    it("callers in api-readers do not see the SQL of a lock's holder either", async () => {
      const served = await startTls(['dba01'], ['monitor']);
      const { found } = node;
      const open = found.postgres?.transactions[0] ?? assert.fail();
      const blockers = [{ ...open, kind: 'transaction', gid: '', waiters: [1] }] as const;
      node.found = { ...found, checkup: checkupWith({ blockers }) };
      const queryFor = async (name: string): Promise<string | undefined> =>
        (await (await signed(served, name)).inspect(5_000, never)).checkup?.server?.blockers[0]?.query.sql;
      try {
        assert.deepEqual([await queryFor('monitor'), await queryFor('dba01')], ['', 'SELECT 1']);
      } finally {
        node.found = found;
      }
    });

    it('callers in api-readers can only read the state, and do not see the SQL of transactions', async () => {
      const served = await startTls(['dba01'], ['monitor']);
      const [reader, operator] = [await signed(served, 'monitor'), await signed(served, 'dba01')];
      assert.equal((await reader.healthCheck(5_000, never)).node, 'pg01');
      const seen = (await reader.inspect(5_000, never)).postgres?.transactions;
      assert.deepEqual(
        seen?.map(({ pid, query }) => [pid, query.sql]),
        [[4711, '']],
      );
      const whole = (await operator.inspect(5_000, never)).postgres?.transactions;
      assert.deepEqual(
        whole?.map(({ query }) => query.sql),
        ['SELECT 1'],
      );
      const calls = node.calls.length;
      const isRefused = refused(
        'forbidden',
        /certificate "monitor" does not allow the call \w+: add this name to api-operators/,
      );
      const primary = {
        name: 'pg02',
        address: (await operator.migrate(undefined, mandate, 5_000, never)).address,
      };
      for (const act of [
        reader.pause(order, mandate, never),
        reader.resume(undefined, 100, mandate, never),
        reader.migrate(undefined, mandate, 5_000, never),
        reader.unmigrate(mandate, 5_000, never),
        reader.checkpoint(mandate, 5_000, never),
        reader.terminate({ olderThan: 1 }, mandate, 5_000, never),
        reader.endSessions({ pids: [7], idleFor: 10, timeout: 40 }, mandate, never),
        reader.rejoin({ primary, timeout: 5_000 }, mandate, never),
        reader.probe(0, 5_000, never),
      ]) {
        await assert.rejects(act, isRefused);
      }
      assert.equal(node.calls.length, calls + 1);
    });

    it('callers need both a certificate and a token if both are configured', async () => {
      const served = await startTls(['dba01'], [], { token });
      const tls = await open(await ca.sign('dba01', clientOnly));
      await client(served, { tls, token }).unmigrate(undefined, 5_000, never);
      await assert.rejects(
        client(served, { tls }).unmigrate(undefined, 5_000, never),
        refused('unauthenticated', /token/),
      );
    });

    it('reloads changed certificate files without interrupting calls in progress', async () => {
      const files = { ca: join(folder, 'ca'), cert: join(folder, 'cert'), key: join(folder, 'key') };
      const put = async (from: Ca): Promise<void> => {
        await copyFile(from.ca, files.ca);
        await copyFile(from.serverCert, files.cert);
        await copyFile(from.serverKey, files.key);
      };
      await put(ca);
      const log = new FakeLog();
      const certificates = await Certificates.open('api-tls-*', files, log, 20);
      const stop = new AbortController();
      const watching = certificates.run(stop.signal);
      ending.push(() => (stop.abort(), watching));
      const served = await start({ tls: { certificates, operators: ['*'], readers: [] } });

      const old = client(served, { tls: await own() });
      node.hangs = true;
      const underWay = old.healthCheck(3_000, never);
      await eventually(() => node.asked > 0);
      // Simulate a half-written key file. The old certificates must stay in use.
      await writeFile(files.key, 'half');
      await eventually(() => log.of(events.certificatesError).length === 1);
      await client(served, { tls: await own() }).unmigrate(undefined, 5_000, never);
      await put(strangers);
      await eventually(() => log.of(events.certificatesLoaded).length === 1);
      assert.equal((await underWay).node, 'pg01');
      node.hangs = false;
      const { ca: authority, clientCert: cert, clientKey: key } = strangers;
      await client(served, { tls: await open({ ca: authority, cert, key }) }).unmigrate(
        undefined,
        5_000,
        never,
      );
      await assert.rejects(old.unmigrate(undefined, 5_000, never), refused('unavailable', /./));
    });
  });

  it('logs each call that changes something, with the name of the caller', async () => {
    const ca = await makeCertificates();
    const files = { ca: ca.ca, cert: ca.serverCert, key: ca.serverKey };
    const certificates = await Certificates.open('api-tls-*', files, new FakeLog());
    const tls = { certificates, operators: ['server'], readers: [] };
    for (const [access, identity, caller] of [
      [{ token }, { token }, 'token'],
      [{ tls }, { tls: certificates }, 'server'],
      [{}, {}, 'anybody'],
    ] as const) {
      const served = await start(access);
      const api = client(served, identity);
      await api.inspect(5_000, never);
      await api.unmigrate(mandate, 5_000, never);
      await api.migrate(undefined, undefined, 5_000, never);
      node.failure = undefined;
      const lines = served.log.of(events.serverChange);
      assert.deepEqual(
        lines.map(({ rpc, caller: by, switchover }) => [rpc, by, switchover]),
        [
          ['unmigrate', caller, mandate.switchover],
          ['migrate', caller, undefined],
        ],
      );
      assert.match(String(lines[0]?.['peer']), /^127\.0\.0\.1:\d+$/);
    }
    await ca.remove();
  });
});
