import assert from 'node:assert/strict';
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { describe, it } from 'node:test';
import { hasCode } from '../../src/domain/errors.js';
import { Certificates } from '../../src/util/crypto/certificates.js';
import { pemIn } from '../../src/util/crypto/pem.js';
import { FakeLog } from '../fakes/log.js';
import { load, temporaryFile } from '../support/config.js';
import { forAll } from '../support/property.js';
import { selfSigned } from '../support/self-signed.js';

const [own, other] = [selfSigned('own'), selfSigned('other')];

const open = (cert: string | Buffer, key: string | Buffer): Promise<Certificates> =>
  Certificates.open(
    'api-tls-*',
    { ca: '', cert: temporaryFile(cert), key: temporaryFile(key) },
    new FakeLog(),
  );

describe('a PEM file as people save it', () => {
  it('gives the same certificates and the same key in every layout', async () => {
    await forAll(100, (draw) => {
      const between = (): string => draw.one('', '\n', '\n\n', '\nsubject=Köln\n', ' # old\n');
      const blocks = draw.one([own.key, own.cert, other.cert], [own.cert, other.cert, own.key]);
      const text = blocks.map((block) => between() + block.trim()).join('') + between();
      const saved = text.replaceAll('\n', draw.one('\n', '\r\n', '\r', '\n    ', ' \n\t', ' '));
      const marked = `\uFEFF${saved}`;
      const bytes = draw.one(
        Buffer.from(saved, 'latin1'),
        Buffer.from(marked),
        Buffer.from(marked, 'utf16le'),
      );
      assert.deepEqual(pemIn(bytes, '/f', 'certificate'), {
        pem: Buffer.from(own.cert + other.cert),
        damage: undefined,
      });
      assert.equal(pemIn(bytes, '/f', 'private key').pem.toString(), own.key);
    });
  });

  it('is usable, or refused with its name, however it is damaged', async () => {
    await forAll(100, async (draw) => {
      const damaged = (text: string): string =>
        draw.bool() ? text : draw.damaged(text, ['-', 'A', '=', '\0', '>']);
      await open(damaged(own.cert), damaged(own.key)).catch((error: unknown) => {
        assert.ok(hasCode(error, 'usage'));
        assert.match(error.message, /^api-tls-\*: .*\/file\d+/);
      });
    });
  });

  it('names the file and the remedy if it is encrypted or cut off', async () => {
    for (const type of ['pkcs8', 'sec1'] as const) {
      const encrypted = createPrivateKey(own.key).export({
        type,
        format: 'pem',
        cipher: 'aes128',
        passphrase: 'x',
      });
      await assert.rejects(open(own.cert, encrypted), /file\d+: the private key is encrypted.*openssl pkey/);
    }
    await assert.rejects(
      open(own.cert.slice(0, 200), own.key),
      /file\d+: the certificate in line 1 is damaged or cut off/,
    );
    await assert.rejects(open(own.cert + other.cert.slice(0, 200), own.key), /in line 1\d is damaged/);
    await assert.rejects(
      open(own.cert, other.key),
      /file\d+ is not the private key of the certificate in .*file\d+/,
    );
  });

  it('accepts DER', async () => {
    assert.equal((await open(new X509Certificate(own.cert).raw, own.key)).cert?.toString(), own.cert);
  });

  it('accepts a chain that begins with the CA', async () => {
    assert.equal((await open(other.cert + own.cert, own.key)).cert?.toString(), own.cert + other.cert);
  });

  it('uses a list of CAs without a damaged entry, and warns', async () => {
    const text = own.cert + own.cert.slice(0, 200) + other.cert;
    assert.equal(pemIn(Buffer.from(text), '/f', 'certificate').pem.toString(), own.cert + other.cert);
    const flags = { 'etcd-tls-ca': temporaryFile(text), 'etcd-endpoints': 'https://a' };
    assert.match((await load({ command: 'history', flags })).warnings.join(), /^etcd-tls-ca: .*is damaged/);
  });
});
