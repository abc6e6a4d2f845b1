import assert from 'node:assert/strict';
import { chownSync, copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer, type AddressInfo, type Server } from 'node:net';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { parseAddress } from '../../src/domain/address.js';
import { hasCode } from '../../src/domain/errors.js';
import { withConnection, type PostgresOptions } from '../../src/adapters/postgres/client/connection.js';
import type { PostgresTls } from '../../src/adapters/postgres/client/login.js';
import { PostgresRouteProbe } from '../../src/adapters/postgres/client/route-probe.js';
import { makeCertificates, type Certificates } from './certificates.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';
import { serverIdentity } from './server-process.js';

const address = parseAddress('127.0.0.1');
const PASSWORD = 'correct horse';
const clearText =
  /asks for the password of app in clear text.*did not send the password.*Set postgres-tls, or replace .*scram-sha-256/;
const soon = (): AbortSignal => AbortSignal.timeout(60_000);

const optionsOf = (port: number, tls?: PostgresTls): PostgresOptions => ({
  ...{ socketDir: address, port, user: 'app', database: 'postgres', password: PASSWORD, timeout: 20_000 },
  tls,
});

/** @returns whether the server reports an encrypted connection */
const isEncrypted = (options: PostgresOptions): Promise<unknown> =>
  withConnection(options, 20_000, soon(), async (connection) => {
    const [row] = await connection.query('SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()');
    return row?.['ssl'];
  });

describe('logging in to a PostgreSQL that asks for the password in clear text', () => {
  let postgres: PostgresServer;
  let ours: Certificates;
  let others: Certificates;
  const ca = (of: Certificates): Buffer => readFileSync(of.ca);

  before(async () => {
    [ours, others] = [await makeCertificates(), await makeCertificates()];
    postgres = await startPostgres({ addresses: ['127.0.0.1', '127.0.0.2'] });
    const identity = serverIdentity();
    for (const [from, name] of [
      [ours.serverCert, 'server.crt'],
      [ours.serverKey, 'server.key'],
    ] as const) {
      const file = join(postgres.data, name);
      copyFileSync(from, file);
      if (identity !== undefined) chownSync(file, identity.uid, identity.gid);
    }
    writeFileSync(
      join(postgres.data, 'pg_hba.conf'),
      'local all all trust\nhost all all 127.0.0.0/8 password\n',
    );
    const admin = await postgres.connect();
    await admin.query(`CREATE ROLE app LOGIN PASSWORD '${PASSWORD}'`);
    await admin.query('ALTER SYSTEM SET ssl = on');
    await admin.query('SELECT pg_reload_conf()');
    await admin.end();
  });
  after(async () => {
    await postgres.stop();
    await ours.remove();
    await others.remove();
  });

  it('over TCP, pgcm sends the password only with TLS, and checks the certificate as configured', async () => {
    const { port } = postgres;
    await assert.rejects(isEncrypted(optionsOf(port)), clearText);
    assert.equal(await isEncrypted(optionsOf(port, { mode: 'require', ca: undefined })), true);
    for (const mode of ['verify-ca', 'verify-full'] as const) {
      assert.equal(await isEncrypted(optionsOf(port, { mode, ca: ca(ours) })), true);
      await assert.rejects(
        isEncrypted(optionsOf(port, { mode, ca: ca(others) })),
        /TLS failed: .*Check postgres-tls/,
      );
    }
    // The certificate is valid only for 127.0.0.1.
    const elsewhere = { ...optionsOf(port), socketDir: '127.0.0.2' };
    assert.equal(await isEncrypted({ ...elsewhere, tls: { mode: 'verify-ca', ca: ca(ours) } }), true);
    const full = isEncrypted({ ...elsewhere, tls: { mode: 'verify-full', ca: ca(ours) } });
    await assert.rejects(full, /TLS failed: .*127\.0\.0\.2/);
  });

  it('pgcm logs in over the unix socket without TLS, because nobody can eavesdrop on a unix socket', async () => {
    assert.equal(await isEncrypted({ ...optionsOf(postgres.port), socketDir: postgres.folder }), false);
  });

  it('a health probe that cannot log in reports the reason, but still counts the server as alive', async () => {
    const probeOf = (tls?: PostgresTls): PostgresRouteProbe =>
      new PostgresRouteProbe({ ...optionsOf(postgres.port, tls), timeout: 20_000 });
    const plain = await probeOf().find(address, soon());
    assert.ok(plain.kind === 'accepts' && clearText.test(plain.trouble ?? ''), JSON.stringify(plain));
    await assert.rejects(probeOf().takesWrites(address, soon()), (error) => hasCode(error, 'refused'));
    const wrong = await probeOf({ mode: 'verify-full', ca: ca(others) }).find(address, soon());
    assert.ok(wrong.kind === 'accepts' && /postgres-tls-ca/.test(wrong.trouble ?? ''), JSON.stringify(wrong));
    const right = await probeOf({ mode: 'verify-full', ca: ca(ours) }).find(address, soon());
    assert.deepEqual(right, { kind: 'writes' });
  });
});

/** Raw server messages of the PostgreSQL wire protocol. */
const asksClearText = Buffer.from([0x52, 0, 0, 0, 8, 0, 0, 0, 3]);
const asksMd5 = Buffer.from([0x52, 0, 0, 0, 12, 0, 0, 0, 5, 1, 2, 3, 4]);
const hasNoTls = Buffer.from('N');

describe('a server that pretends to be PostgreSQL', () => {
  let server: Server;
  let port: number;
  /** The replies that this server sends, one for each message from the client. */
  let answers: readonly Buffer[];
  let got = '';

  before(async () => {
    server = createServer((socket) => {
      const left = [...answers];
      socket.on('error', () => undefined);
      socket.on('data', (chunk) => {
        got += chunk.toString('latin1');
        const answer = left.shift();
        if (answer !== undefined) socket.write(answer);
      });
    });
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    ({ port } = server.address() as AddressInfo);
  });
  after(() => server.close());

  for (const [how, given] of [
    ['asks for the password in clear text', [asksClearText]],
    [
      'first asks for the MD5 hash of the password, and then for the password itself',
      [asksMd5, asksClearText],
    ],
  ] as const) {
    it(`does not get the password in clear text if it ${how}`, async () => {
      answers = given;
      await assert.rejects(isEncrypted(optionsOf(port)), clearText);
      const probe = new PostgresRouteProbe({ ...optionsOf(port), timeout: 20_000 });
      assert.equal((await probe.find(address, soon())).kind, 'accepts');
      assert.doesNotMatch(got, /correct horse/);
    });
  }

  it('gets no password if pgcm requires TLS and the server refuses TLS', async () => {
    answers = [hasNoTls, asksClearText];
    const tls = { mode: 'require', ca: undefined } as const;
    await assert.rejects(isEncrypted(optionsOf(port, tls)), /TLS failed: .*does not support SSL/);
    assert.doesNotMatch(got, /correct horse/);
  });
});
