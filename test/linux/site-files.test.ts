import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { hostReport } from '../../src/adapters/etcd/stores/hosts/host-reports.js';
import { withSiteCopy } from '../../src/adapters/pgbouncer/loading/site-copy.js';
import {
  expiryProblems,
  missingSiteCertificates,
  siteFileProblems,
} from '../../src/checks/certificate-ends.js';
import { siteCertificateSteps } from '../../src/cli/setup/site-certificate.js';
import { afterShutdown } from '../../src/domain/operations/upkeep.js';
import { foreign } from '../../src/domain/problems/problem.js';
import { certificateEnds } from '../../src/operations/upkeep/certificate-ends.js';
import { copySiteCertificate, siteWish } from '../../src/setup/certificates/site-certificate.js';
import { places } from '../../src/setup/places.js';
import type { Access, System } from '../../src/setup/system.js';
import { holderOf, type VipState } from '../../src/setup/vip/state.js';
import { readServerChain } from '../../src/util/crypto/server-chain.js';
import { Company, type Issued } from '../support/company.js';
import { assertFound } from '../support/found.js';

export const needsRealTime = 'openssl dates the certificates';

const DAY = 86_400_000;
const { signal } = new AbortController();

class Disk {
  readonly files = new Map<string, string>();
  readonly modes = new Map<string, number>();
  read = (path: string): Promise<string | undefined> => Promise.resolve(this.files.get(path));
  removeFile = (path: string): Promise<void> => Promise.resolve(void this.files.delete(path));
  write = (path: string, content: string | Buffer, { mode }: Access): Promise<boolean> => {
    const isNew = this.files.get(path) !== content;
    this.files.set(path, String(content));
    this.modes.set(path, mode);
    return Promise.resolve(isNew);
  };
}

describe("a company's certificate for clients", () => {
  let company: Company;
  let root: Issued, upper: Issued, lower: Issued, first: Issued, second: Issued;
  before(() => {
    company = new Company();
    root = company.authority('root');
    upper = company.authority('upper', root);
    lower = company.authority('lower', upper, 60);
    [first, second] = [company.server('first', lower), company.server('second', lower)];
  });
  after(() => company.remove());

  const file = (name: string): string => join(company.folder, name);
  const chainOf = ({ cert }: Issued): string => cert + lower.cert + upper.cert;
  const put = (cert: string | Buffer, key: string | Buffer): { cert: string; key: string } => {
    writeFileSync(file('cert'), cert);
    writeFileSync(file('key'), key);
    return { cert: file('cert'), key: file('key') };
  };
  const read = async (
    cert: string | Buffer,
    key: string | Buffer,
    former?: string,
    now?: number,
  ): Promise<string> => (await readServerChain(put(cert, key), former, now)).chain;
  const renew = async (disk: Disk, files: Record<string, string>): Promise<string> => {
    const text = Object.entries(files)
      .map(([name, path]) => `client-tls-${name} = "${path}"\n`)
      .join('');
    writeFileSync(file('config.toml'), text);
    disk.files.set(file('config.toml'), text);
    let said = '';
    await copySiteCertificate(
      disk,
      await siteWish(disk, signal, file('config.toml')),
      (line) => (said += line),
    );
    return said;
  };

  it('reads the files as CAs deliver them', async () => {
    const whole = chainOf(first);
    for (const text of [
      upper.cert + lower.cert + first.cert,
      first.cert + upper.cert + lower.cert + lower.cert,
      second.cert + whole,
      `\uFEFF${whole.replaceAll('\n', '\r\n')}`,
      `${whole.replaceAll('-----BEGIN', 'Bag Attributes\nsubject=x\n-----BEGIN')}Kind regards`,
    ])
      assert.equal(await read(text, first.key, whole), whole);
    assert.equal(await read(first.key + whole, whole + first.key), whole);
    assert.equal(await read(company.openssl('x509 -in first.crt -outform DER'), first.key), first.cert);
  });

  it('refuses a renewed file wherever it is cut off', async () => {
    const whole = chainOf(second);
    const cuts = [...whole.matchAll(/^./gm)].flatMap(({ index }) => [index, index + 9]);
    for (const cut of cuts)
      await assert.rejects(read(whole.slice(0, cut), second.key, chainOf(first)), /cut off|does not contain/);
  });

  it('takes another CA only if its chain is known to be whole', async () => {
    const [sibling, other] = [company.authority('sibling', root), company.authority('other')];
    const [near, far] = [company.server('near', sibling), company.server('far', other)];
    await assert.rejects(
      read(near.cert, near.key, chainOf(first)),
      /no longer leads to "CN=root".*"CN=sibling"/,
    );
    await read(near.cert + sibling.cert, near.key, chainOf(first) + root.cert);
    await assert.rejects(read(far.cert, far.key, chainOf(first)), /no longer leads/);
    await read(far.cert + other.cert, far.key, chainOf(first));
    await read(chainOf(second), second.key, first.cert);
  });

  it('says why PgBouncer or its clients could not use the files', async () => {
    const [whole, { key }] = [chainOf(first), first];
    const weak = company.server('weak', root, { newKey: 'rsa:1024' });
    const person = company.server('person', root, { extensions: ['extendedKeyUsage=clientAuth'] });
    const bundle = company.openssl('pkcs12 -export -in first.crt -inkey first.key -passout pass:test');
    await assert.rejects(read(whole, second.key), /is not the private key/);
    await assert.rejects(read(whole, key.slice(0, 100)), /cut off/);
    await assert.rejects(
      read(whole, company.openssl('pkey -in first.key -aes256 -passout pass:test')),
      /encrypted/,
    );
    await assert.rejects(read(bundle, bundle), /PKCS #12/);
    await assert.rejects(read(first.cert + upper.cert + root.cert, key), /certificate of "CN=lower"/);
    await assert.rejects(read(whole, key, undefined, Date.now() - DAY), /not valid before/);
    await assert.rejects(read(whole, key, undefined, Date.now() + 70 * DAY), /"CN=lower" expired/);
    await assert.rejects(read(whole, key, undefined, Date.now() + 91 * DAY), /certificate expired/);
    await assert.rejects(read(weak.cert, weak.key), /key too small/);
    await assert.rejects(read(person.cert, person.key), /serverAuth/);
  });

  it('keeps the last good pair until both files are replaced', async () => {
    const disk = new Disk();
    await renew(disk, put(chainOf(first), first.key));
    assert.match(await renew(disk, put(chainOf(second), first.key)), /keeps/);
    assert.match(await renew(disk, put(chainOf(first), second.key)), /keeps/);
    assert.match(await renew(disk, { cert: file('gone'), key: file('gone') }), /keeps/);
    assert.match(await renew(disk, { cert: file('cert') }), /need each other/);
    assert.equal(disk.files.get(places.sitePair), first.key + chainOf(first));
    assert.match(await renew(disk, put(chainOf(second), second.key)), /new certificate/);
    assert.equal(await renew(disk, put(chainOf(second), second.key)), '');
    assert.equal(disk.files.get(places.sitePair), second.key + chainOf(second));
    assert.equal(disk.files.get(places.siteCert), chainOf(second));
    assert.equal(disk.modes.get(places.sitePair), 0o600);
  });

  it('keeps the last good pair if no handshake succeeds with the new one, and reports that', async () => {
    const disk = new Disk();
    await renew(disk, put(chainOf(first), first.key));
    const odd = company.server('odd', lower, { newKey: 'ec -pkeyopt ec_paramgen_curve:brainpoolP256r1' });
    assert.match(await renew(disk, put(chainOf(odd), odd.key)), /keeps.*trial handshake/);
    assert.equal(disk.files.get(places.sitePair), first.key + chainOf(first));
    assert.equal((await siteWish(disk, signal, file('config.toml'))).kind, 'unusable');
  });

  it('follows links that a renewal moves', async () => {
    const disk = new Disk();
    for (const { name, cert } of [first, second]) {
      for (const ending of ['crt', 'key']) {
        rmSync(file(`live.${ending}`), { force: true });
        symlinkSync(`${name}.${ending}`, file(`live.${ending}`));
      }
      await renew(disk, { cert: file('live.crt'), key: file('live.key') });
      assert.equal(disk.files.get(places.siteCert), cert);
    }
  });

  it('deletes the copy only when no PgBouncer needs it to start', async () => {
    const disk = new Disk();
    await renew(disk, put(chainOf(first), first.key));
    disk.files.set('/etc/pgbouncer/session.ini', `client_tls_key_file = ${places.sitePair}`);
    await renew(disk, {});
    await renew(disk, {});
    assert.deepEqual([disk.files.has(places.siteCert), disk.files.has(places.sitePair)], [false, true]);
    disk.files.set('/etc/pgbouncer/session.ini', '');
    await renew(disk, {});
    assert.equal(disk.files.has(places.sitePair), false);
  });

  it('changes nothing on a host without the options', async () => {
    const disk = new Disk();
    assert.equal(await renew(disk, {}), '');
    assert.equal(disk.modes.size, 0);
    assert.equal(withSiteCopy('[pgbouncer]\r\n', undefined), '[pgbouncer]\r\n');
  });

  it('checks the flags before the first step', async () => {
    const plan = async ({ cert, key }: { cert: string; key: string }): Promise<string> => {
      const config = { 'client-tls-cert': cert, 'client-tls-key': key };
      return (await siteCertificateSteps(config, new Disk() as unknown as System, signal))
        .map(({ what }) => what)
        .join();
    };
    assert.equal(await plan({ cert: '', key: '' }), '');
    assert.match(await plan(put(chainOf(first), first.key)), /db\.example\.com, from the CA "CN=root"/);
    await assert.rejects(plan(put(chainOf(first), second.key)), /not the private key/);
    await assert.rejects(plan({ cert: '/home/dba/db.crt', key: file('key') }), /cannot see \/home/);
  });

  it('reports the near end of the chain, and bad files', async () => {
    const disk = new Disk();
    await renew(disk, put(chainOf(first), first.key));
    const certificates = await certificateEnds(disk, undefined);
    const ends = certificates.map((one) => ({ ...one, host: 'pg01' }));
    assert.deepEqual(expiryProblems(ends, Date.now() + 29 * DAY), []);
    assertFound(expiryProblems(ends, Date.now() + 31 * DAY), [
      'certificate-expires',
      ['pg01'],
      { kind: 'clients' },
    ]);

    const good = { name: 'pg01', certificates, old: [], stage: '', problem: '', keys: [] };
    const bad = hostReport.parse(
      Buffer.from(hostReport.stored({ ...good, clientTlsProblem: 'cut off' }, undefined)),
      '',
    );
    assertFound(siteFileProblems([bad]), [
      'site-certificate-unusable',
      ['pg01'],
      { error: foreign('cut off') },
    ]);
    assert.deepEqual(siteFileProblems([good, afterShutdown(bad, { at: '', proxy: 'pg01' })]), []);
  });

  const quiet = { old: [], stage: '', problem: '', keys: [] };

  for (const [days, quietDays] of [
    [1, 0.75],
    [28, 21],
    [400, 370],
  ] as const)
    it(`reports the end of a certificate for ${days} days after ${quietDays}`, async () => {
      const disk = new Disk();
      disk.files.set(places.siteCert, company.server('brief', root, { days }).cert);
      const report = { ...quiet, name: 'pg01', certificates: await certificateEnds(disk, undefined) };
      const { certificates } = hostReport.parse(Buffer.from(hostReport.stored(report, undefined)), '');
      const ends = certificates.map((one) => ({ ...one, host: 'pg01' }));
      const counts = [-0.1, 0.1].map(
        (more) => expiryProblems(ends, Date.now() + (quietDays + more) * DAY).length,
      );
      assert.deepEqual(counts, [0, 1]);
    });

  it('reports a member that lacks it, as a problem if there is a virtual address', async () => {
    const found = async (hasVip: boolean, ...having: string[]): Promise<string> => {
      const hosts = ['pg01', 'pg02', 'app'].map((name) => ({
        ...quiet,
        name,
        certificates: having.includes(name) ? [{ kind: 'clients' as const, expires: '' }] : [],
      }));
      const all = await missingSiteCertificates(hosts, hosts.slice(0, 2), () => Promise.resolve(hasVip));
      return all.map((one) => `${one.weight} ${one.code} ${one.hosts.join()}`).join();
    };
    assert.equal(await found(true, 'pg01'), 'forbids site-certificate-missing pg02');
    assert.equal(await found(false, 'pg01'), 'notice site-certificate-missing pg02');
    assert.equal(await found(true, 'pg01', 'pg02'), '');
    assert.equal(await found(true, 'app'), '');
  });

  it('does not guess the holder of the virtual address from a shared certificate', () => {
    const names = 'subjectAltName=IP:10.0.0.1,IP:10.0.0.2';
    const certificate = new X509Certificate(
      company.openssl(`req -x509 -key first.key -subj /CN=all -addext ${names}`),
    );
    const among = (...numbers: number[]): string | undefined => {
      const members = numbers.map((n) => ({ name: `pg0${n}`, address: `10.0.0.${n}` }));
      return holderOf({ answer: { certificate }, members } as unknown as VipState);
    };
    assert.deepEqual([among(1, 2), among(2, 3)], [undefined, 'pg02']);
  });
});
