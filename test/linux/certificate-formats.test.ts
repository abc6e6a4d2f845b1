import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { randomBytes, X509Certificate } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { storageAt } from '../../src/cli/backup/storage.js';
import { describeError } from '../../src/domain/errors.js';
import { readAuthority } from '../../src/operations/import/source/authority.js';
import { parseSource } from '../../src/operations/import/source/uri.js';
import { readOwnAuthority } from '../../src/operations/upkeep/own-authority.js';
import { Certificates } from '../../src/util/crypto/certificates.js';
import { certificatesOfPem } from '../../src/util/crypto/chains.js';
import { firstValue, membersOf } from '../../src/util/crypto/der.js';
import { pemIn, warningsOf } from '../../src/util/crypto/pem.js';
import { readServerChain, type ServerChain } from '../../src/util/crypto/server-chain.js';
import { FakeLog } from '../fakes/log.js';
import { Company, type Issued } from '../support/company.js';
import { noStorageFlags } from '../support/storage.js';

export const needsRealTime = 'openssl dates the certificates';

const { signal } = new AbortController();

type Piece = string | Buffer;

const joined = (...pieces: Piece[]): Buffer => Buffer.concat(pieces.map((one) => Buffer.from(one)));
const wide = (text: string): Buffer => Buffer.from(text, 'utf16le');
const subjectsOf = (pem: Piece | undefined): string =>
  certificatesOfPem(pem)
    .map(({ subject }) => subject.slice(3))
    .join();

describe('a file of certificates', () => {
  let company: Company;
  let root: Issued, issuing: Issued, own: Issued;
  before(() => {
    company = new Company();
    root = company.authority('root');
    issuing = company.authority('issuing', root);
    own = company.server('own', issuing);
  });
  after(() => company.remove());

  const put = (name: string, ...pieces: Piece[]): string => {
    writeFileSync(join(company.folder, name), joined(...pieces));
    return join(company.folder, name);
  };
  const read = (pieces: Piece[], key: Piece = own.key): Promise<ServerChain> =>
    readServerChain({ cert: put("the site's file", ...pieces), key: put('key', key) }, undefined);

  function formsOf({ name, cert }: Issued): Readonly<Record<string, Piece>> {
    const bundle = (form: string): Buffer =>
      company.openssl(`crl2pkcs7 -nocrl -certfile ${name}.crt -outform ${form}`);
    const { raw } = new X509Certificate(cert);
    const members = membersOf(firstValue(bundle('DER'))).map(({ bytes }) => bytes);
    return {
      DER: raw,
      'PKCS #7 in PEM': bundle('PEM'),
      'PKCS #7 in DER': bundle('DER'),
      'PKCS #7 in BER': joined(Buffer.of(0x30, 0x80), ...members, Buffer.of(0, 0)),
      'PKCS #7 labelled as a certificate': bundle('PEM').toString().replaceAll('PKCS7', 'CERTIFICATE'),
      'UTF-16': wide(`\uFEFF${cert.replaceAll('\n', '\r\n')}`),
      'UTF-16, big-endian': wide(`\uFEFF${cert}`).swap16(),
      'UTF-16 without a mark': wide(cert),
      'trust settings': company.openssl(`x509 -in ${name}.crt -addtrust serverAuth -setalias ${name}`),
      'the old label': cert.replaceAll('CERTIFICATE', 'X509 CERTIFICATE'),
      'a byte order mark': `\uFEFF${cert}`,
      'no line break': cert.trim(),
      'a description': joined(
        'Bag Attributes\n--- BEGIN OF CHAIN ---\n',
        company.openssl(`x509 -in ${name}.crt -text`),
      ),
    };
  }

  it('gives each certificate, in any two forms', () => {
    const others = Object.entries(formsOf(issuing));
    for (const [name, first] of Object.entries(formsOf(own)))
      for (const [next, second] of others) {
        const file = pemIn(joined(first, second), '/f', 'certificate');
        assert.deepEqual([subjectsOf(file.pem), warningsOf(file)], ['own,issuing', []], `${name}, ${next}`);
      }
  });

  it('gives the whole chain to clients, the API, an import, a storage and a new CA', async () => {
    const rootForms = formsOf(root);
    for (const name of ['DER', 'PKCS #7 in PEM', 'UTF-16', 'trust settings']) {
      const above = rootForms[name] ?? '';
      assert.equal((await read([own.cert, above, issuing.cert])).chain, own.cert + issuing.cert + root.cert);
      const files = { cert: put('ca', issuing.cert, above), key: put('ca-key', issuing.key) };
      const api = await Certificates.open('api-tls-*', { ca: files.cert, ...files }, new FakeLog());
      assert.equal(api.cert?.toString(), issuing.cert + root.cert);
      assert.equal((await readOwnAuthority(files, signal)).cert, issuing.cert + root.cert);
      const lists = [
        api.ca,
        await readAuthority(parseSource(`postgres://a@h?sslrootcert=${files.cert}`), signal),
        (await storageAt('/backups', { ...noStorageFlags, 'storage-ca-file': files.cert })).authority,
      ];
      assert.deepEqual(lists.map(subjectsOf), Array(3).fill('issuing,root'), name);
    }
  });

  it('never drops a certificate without a word, wherever it is cut off', () => {
    for (const [name, form] of Object.entries(formsOf(issuing))) {
      if (name === 'a description') continue;
      const bytes = Buffer.from(form);
      for (let size = 120; size < bytes.length; size += 37) {
        const file = pemIn(joined(own.cert, bytes.subarray(0, size)), '/f', 'certificate');
        assert.ok(subjectsOf(file.pem) === 'own,issuing' || file.damage !== undefined, `${name}, ${size}`);
      }
    }
  });

  it('does not trust a CA that is commented out, or lift a ban on one', () => {
    const commented = pemIn(joined(root.cert, issuing.cert.replace(/^/gm, '# ')), '/f', 'certificate');
    assert.equal(subjectsOf(commented.pem), 'root');
    const banned = company.openssl('x509 -in root.crt -addreject serverAuth');
    assert.deepEqual(pemIn(banned, '/f', 'certificate').pem, banned);
  });

  it('is refused if unknown data may be the issuer, and otherwise names what is left out', async () => {
    for (const data of [
      joined('PK\x03\x04\x01\x02\x05\x06', 'zipped'),
      randomBytes(300).toString('base64'),
    ]) {
      await assert.rejects(read([own.cert, data]), /the data in line \d+ is not PEM, DER or PKCS #7/);
      assert.match((await read([own.cert, issuing.cert, data])).warnings.join(), /is not PEM/);
    }
    const request = company.openssl('req -new -key own.key -subj /CN=own');
    const { warnings } = await read([own.cert, request, company.server('former', issuing).cert, own.cert]);
    assert.match(
      warnings.join(),
      /does not use the CERTIFICATE REQUEST in line \d+.*"CN=former" is no part of/,
    );
    assert.deepEqual(
      (await read([own.key, own.cert, company.openssl('ecparam -name prime256v1')])).warnings,
      [],
    );
  });

  it('gives the key in DER', async () => {
    assert.equal((await read([own.cert], company.openssl('pkey -in own.key -outform DER'))).key, own.key);
  });

  /** Runs the command at the end of a refusal. @returns the file that it writes */
  async function followAdvice(refused: Promise<unknown>): Promise<Buffer> {
    const message = await refused.then(() => assert.fail('it was accepted'), describeError);
    const command = /run: (.*)/.exec(message)?.[1] ?? assert.fail(message);
    execFileSync('sh', ['-c', `${command} -passin pass:test`], { cwd: company.folder, stdio: 'pipe' });
    return readFileSync(join(company.folder, 'NEW-FILE'));
  }

  it('advises a command that keeps the key and the chain of a .pfx file', async () => {
    for (const flags of ['', ' -legacy']) {
      const pfx = company.openssl(
        `pkcs12 -export -in own.crt -inkey own.key -certfile issuing.crt -passout pass:test${flags}`,
      );
      put('PFX-FILE', pfx);
      for (const pieces of [[pfx], [own.cert, pfx]]) {
        const converted = await followAdvice(read(pieces));
        assert.equal((await read([converted], converted)).chain, own.cert + issuing.cert);
      }
    }
  });

  it('refuses PEM whose lines were changed, and advises a command that converts it', async () => {
    for (const changed of [
      (pem: string) => pem.slice(1),
      (pem: string) => pem.replaceAll('--', '–'),
      (pem: string) => pem.replace(/-.*-/g, (line) => line.toLowerCase()),
      (pem: string) => pem.replace(/-.*-|\n/g, ''),
    ]) {
      put('PART', changed(issuing.cert));
      assert.equal(String(await followAdvice(read([own.cert, changed(issuing.cert)]))), issuing.cert);
      put('PART', changed(own.key));
      assert.equal(String(await followAdvice(read([own.cert], changed(own.key)))), own.key);
    }
    await assert.rejects(read([own.cert, issuing.cert.replace(/^/gm, '> ')]), /is damaged/);
  });

  it('advises a command that decrypts a key', async () => {
    for (const form of ['pkey -aes256', 'pkey -aes256 -traditional', 'pkcs8 -topk8 -outform DER']) {
      const key = company.openssl(`${form} -in own.key -passout pass:test`);
      assert.equal((await read([own.cert], await followAdvice(read([own.cert], key)))).key, own.key);
    }
  });

  const BRAINPOOL = 'ec -pkeyopt ec_paramgen_curve:brainpoolP256r1';

  it('passes the trial handshake with each usual key', async () => {
    for (const newKey of ['rsa:2048', 'rsa-pss', 'ed25519', 'ec -pkeyopt ec_paramgen_curve:secp384r1']) {
      const { cert, key } = company.server('usual', issuing, { newKey });
      assert.equal((await read([cert, issuing.cert], key)).chain, cert + issuing.cert);
    }
    const alone = company.openssl('req -x509 -key own.key -subj /CN=alone');
    assert.equal((await read([alone])).chain, alone.toString());
  });

  it('is refused if no handshake succeeds with it', async () => {
    for (const newKey of [BRAINPOOL, 'ec -pkeyopt ec_paramgen_curve:secp256k1']) {
      const { cert, key } = company.server('odd', issuing, { newKey });
      await assert.rejects(read([cert, issuing.cert], key), /trial handshake failed.*P-256/);
    }
    const sha1 = company.openssl(
      'req -x509 -key own.key -subj /CN=own -CA issuing.crt -CAkey issuing.key -sha1',
    );
    await assert.rejects(read([sha1, issuing.cert]), /too weak.*SHA-256/);
    const signedByServer = company.server('below', own);
    await assert.rejects(
      read([signedByServer.cert, own.cert, issuing.cert], signedByServer.key),
      /client rejects the chain/,
    );
  });

  it('is refused as a new CA if etcd cannot read it', async () => {
    const odd = company.server('odd', root, { newKey: BRAINPOOL, extensions: ['basicConstraints=CA:TRUE'] });
    const files = { cert: put('ca', odd.cert, root.cert), key: put('ca-key', odd.key) };
    await assert.rejects(readOwnAuthority(files, signal), /etcd cannot use the key of CN=odd/);
  });
});
