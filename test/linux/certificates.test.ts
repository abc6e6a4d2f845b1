import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { advanced, type CaChange, cancelled } from '../../src/domain/operations/upkeep.js';
import { followChange, newChange } from '../../src/setup/certificates/authority-change.js';
import { backdated } from '../../src/setup/certificates/backdate.js';
import {
  isRenewalDue,
  newAuthority,
  newKey,
  publicKeyOf,
  sign,
  type Authority,
} from '../../src/setup/certificates/certificates.js';
import {
  readAuthority,
  signLocalCertificate,
  signOwnCertificate,
} from '../../src/setup/certificates/identity.js';
import { places } from '../../src/setup/places.js';
import type { System } from '../../src/setup/system.js';
import { readOwnAuthority } from '../../src/operations/upkeep/own-authority.js';
import { authorityEnd } from '../../src/util/crypto/chains.js';

const never = new AbortController().signal;
const DAY = 86_400_000;
const subject = { commonName: 'host', addresses: ['10.0.0.1'] };
const folder = mkdtempSync(join(tmpdir(), 'pgcm-certificates-'));
after(() => rmSync(folder, { recursive: true }));

function file(name: string, content: string): string {
  writeFileSync(join(folder, name), content);
  return join(folder, name);
}

/** Whether OpenSSL accepts a server that sends this chain. */
function verifies(chain: string, trusted: string, at = Date.now()): boolean {
  const trust = [
    '-CAfile',
    file('trusted', trusted),
    '-no-CApath',
    '-no-CAstore',
    '-untrusted',
    file('chain', chain),
  ];
  const args = [
    'verify',
    ...trust,
    '-attime',
    String(Math.floor(at / 1_000)),
    '-purpose',
    'sslserver',
    join(folder, 'chain'),
  ];
  return spawnSync('openssl', args).status === 0;
}

/** A CA as a site makes it. */
function siteAuthority(name: string, ...args: string[]): Authority {
  const [cert, key] = [join(folder, `${name}.crt`), join(folder, `${name}.key`)];
  execFileSync(
    'openssl',
    ['req', '-x509', '-nodes', '-subj', `/CN=${name}`, '-out', cert, '-keyout', key, ...args],
    { stdio: 'pipe' },
  );
  return { cert: readFileSync(cert, 'utf8'), key: readFileSync(key, 'utf8') };
}

const EC = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:prime256v1'];

class Disk {
  readonly files = new Map<string, string>();
  read = (path: string) => Promise.resolve(this.files.get(path));
  write = (path: string, content: string | Buffer) =>
    Promise.resolve(Boolean(this.files.set(path, String(content))));

  async renew(first?: Authority): Promise<boolean> {
    const authority = first ?? (await readAuthority(this)) ?? assert.fail();
    return signOwnCertificate(
      this as unknown as System,
      authority,
      { name: 'pg01', address: '10.0.0.1' },
      never,
    );
  }

  get shown(): string {
    return this.files.get(places.postgresCert) ?? '';
  }

  get trusted(): string {
    return this.files.get(places.ca) ?? '';
  }
}

describe('a new certificate', () => {
  it('works although the clock was months ahead', async () => {
    const authority = await newAuthority(never);
    const cert = await sign(authority, publicKeyOf(newKey()), subject, never);
    assert.ok(verifies(cert, authority.cert, Date.now() - 360 * DAY));
    assert.ok(verifies(cert, authority.cert, Date.now() + 360 * DAY));
    assert.ok(!verifies(cert, authority.cert, Date.now() + 370 * DAY));
  });

  it('of an application host changes only for a new name, and can be trusted beside that of another', async () => {
    const disks = [new Disk(), new Disk()];
    for (const disk of disks) {
      const renews = (...names: string[]): Promise<boolean> =>
        signLocalCertificate(disk as unknown as System, never, names);
      assert.deepEqual(
        [await renews('172.17.0.1'), await renews('db'), await renews('172.17.0.1', 'db')],
        [true, true, false],
      );
    }
    const certs = disks.map(({ files }) => files.get(places.localCert) ?? '');
    assert.ok(certs.every((one) => verifies(one, certs.join(''))));
  });

  it('is backdated whatever key the CA has', async () => {
    for (const kind of [
      ['-newkey', 'rsa:2048'],
      ['-newkey', 'ed25519'],
      ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:secp384r1'],
    ]) {
      const authority = siteAuthority('site', ...kind);
      const cert = await sign(authority, publicKeyOf(newKey()), subject, never);
      assert.ok(verifies(cert, authority.cert), kind.join(' '));
      assert.ok(Date.parse(new X509Certificate(cert).validFrom) < Date.now() - 360 * DAY, kind.join(' '));
    }
  });

  it('is due after eight months', async () => {
    const cert = await sign(await newAuthority(never), publicKeyOf(newKey()), subject, never);
    assert.deepEqual(
      [-300, 0, 240, 250].map((days) => isRenewalDue(cert, Date.now() + days * DAY)),
      [false, false, false, true],
    );
  });

  it('replaces one from the future, and ends no earlier, because this clock may be the wrong one', async () => {
    const [authority, disk] = [await newAuthority(never), new Disk()];
    await disk.renew(authority);
    const distant = await sign(
      authority,
      publicKeyOf(newKey()),
      subject,
      never,
      siteAuthority('far', ...EC, '-days', '2000').cert,
    );
    disk.files.set(places.postgresCert, backdated(distant, authority.key, Date.now() + DAY));
    assert.ok(!verifies(disk.shown, authority.cert));
    assert.equal(await disk.renew(), true);
    assert.ok(
      verifies(disk.shown, authority.cert) && verifies(disk.shown, authority.cert, Date.now() + 1_990 * DAY),
    );
    assert.equal(await disk.renew(), false);
  });

  it('keeps the DNS name of the setup, and gets a corrected address', async () => {
    const [disk, authority] = [new Disk(), await newAuthority(never)];
    const host = { name: 'pg01', address: '10.0.0.99', dnsName: 'pg01.example.com' };
    await signOwnCertificate(disk as unknown as System, authority, host, never);
    assert.deepEqual([await disk.renew(), await disk.renew()], [true, false]);
    const cert = new X509Certificate(disk.shown);
    assert.ok(cert.checkHost('pg01.example.com') && cert.checkIP('10.0.0.1'));
  });

  it("is replaced if only the daemons' file is from an earlier time", async () => {
    const disk = new Disk();
    await disk.renew(await newAuthority(never));
    const earlier = disk.files.get(places.cert);
    disk.files.set(places.names, 'db.example.com\n');
    await disk.renew();
    disk.files.set(places.cert, earlier ?? assert.fail());
    assert.deepEqual([await disk.renew(), await disk.renew()], [true, false]);
    assert.equal(disk.files.get(places.cert), disk.shown);
  });

  it('gets the further names, once', async () => {
    const disk = new Disk();
    await disk.renew(await newAuthority(never));
    disk.files.set(places.names, 'db.example.com\n*.db.example.com\n10.9.9.9\n');
    assert.deepEqual([await disk.renew(), await disk.renew()], [true, false]);
    const cert = new X509Certificate(disk.shown);
    assert.ok(
      cert.checkHost('db.example.com') && cert.checkHost('a.db.example.com') && cert.checkIP('10.9.9.9'),
    );
  });
});

describe('a replacement of the CA', () => {
  async function follow(disk: Disk, change: CaChange): Promise<void> {
    await followChange(disk, change);
    await disk.renew();
  }

  async function replace(
    former: Authority,
    next: Authority,
  ): Promise<{ hosts: Disk[]; changes: CaChange[] }> {
    const hosts = [new Disk(), new Disk()];
    for (const host of hosts) await host.renew(former);
    const changes = [await newChange(former, next, never)];
    for (let change = changes[0] ?? assert.fail(); ; changes.push((change = advanced(change)))) {
      for (const host of hosts) {
        await follow(host, change);
        assert.equal(await host.renew(), false);
        for (const client of hosts)
          for (const server of hosts)
            assert.ok(verifies(server.files.get(places.cert) ?? '', client.trusted), change.phase);
      }
      if (change.phase === 'done') return { hosts, changes };
    }
  }

  it('lets any two hosts verify each other at every step, and ends the trust in the former CA', async () => {
    const [former, next] = [await newAuthority(never), await newAuthority(never)];
    const { hosts, changes } = await replace(former, next);
    const forged = await sign(former, publicKeyOf(newKey()), subject, never);
    for (const host of hosts) {
      assert.ok(!verifies(forged, host.trusted));
      assert.ok(verifies(host.shown, next.cert));
      assert.ok(verifies(host.shown, former.cert), 'a client that has only the former CA');
    }
    assert.doesNotMatch(
      JSON.stringify(changes),
      new RegExp((next.key.split('\n')[2] ?? '').replaceAll('+', '\\+')),
    );
    assert.equal(changes.at(-1)?.key, '');
  });

  it('leaves each host as it was when it is cancelled', async () => {
    const [former, host] = [await newAuthority(never), new Disk()];
    await host.renew(former);
    const [shown, change] = [host.shown, await newChange(former, await newAuthority(never), never)];
    await follow(host, change);
    await follow(host, cancelled(change, ''));
    assert.deepEqual([await readAuthority(host), host.shown], [former, shown]);
  });

  it('works with CAs of the site that may sign no further CA', async () => {
    const limit = ['-addext', 'basicConstraints=critical,CA:TRUE,pathlen:0', '-config', '/dev/null'];
    await replace(
      siteAuthority('old', ...EC, ...limit),
      siteAuthority('new', '-newkey', 'rsa:2048', ...limit),
    );
  });

  it('is not repeated with an earlier one that a restore of etcd has brought back', async () => {
    const [first, second, third] = [
      await newAuthority(never),
      await newAuthority(never),
      await newAuthority(never),
    ];
    const {
      hosts: [host = assert.fail()],
    } = await replace(second, third);
    const before = new Map(host.files);
    await follow(host, await newChange(first, second, never));
    assert.deepEqual(host.files, before);
  });

  it('refuses files that the hosts could not work with', async () => {
    const root = siteAuthority('root', ...EC, '-days', '90');
    const signed = ['-days', '90', '-CA', join(folder, 'root.crt'), '-CAkey', join(folder, 'root.key')];
    const middle = siteAuthority('middle', ...EC, ...signed);
    const leaf = siteAuthority(
      'leaf',
      ...EC,
      ...signed,
      '-config',
      '/dev/null',
      '-addext',
      'basicConstraints=CA:FALSE',
    );
    const read = ({ cert, key }: Authority) =>
      readOwnAuthority({ cert: file('given.crt', cert), key: file('given.key', key) }, never);
    await assert.rejects(read({ ...root, key: middle.key }), /is not the private key/);
    await assert.rejects(read(middle), /add the certificate of the CA above it: CN=root/);
    await assert.rejects(read({ ...leaf, cert: leaf.cert + root.cert }), /not the certificate of a CA/);
    const saved = await read({ cert: (root.cert + middle.cert).replaceAll('\n', '\r\n'), key: middle.key });
    assert.equal(saved.cert, middle.cert + root.cert);
  });

  const limited = [
    [
      'may sign only some names',
      /subtree violation/,
      ...EC,
      '-addext',
      'nameConstraints=critical,permitted;DNS:example.com',
    ],
    [
      'may sign only some addresses',
      /subtree violation/,
      ...EC,
      '-addext',
      'nameConstraints=permitted;IP:127.0.0.0/255.0.0.0',
    ],
    ['may sign only for servers', /purpose/, ...EC, '-addext', 'extendedKeyUsage=serverAuth'],
    ['may sign only for clients', /purpose/, ...EC, '-addext', 'extendedKeyUsage=clientAuth'],
    ['has a weak key', /too weak/, '-newkey', 'rsa:1024'],
    ['expires tomorrow', /another week/, ...EC, '-days', '1'],
  ] as const;
  for (const [what, reason, ...args] of limited) {
    it(`refuses a CA that ${what}, also above the one that signs`, async () => {
      const root = siteAuthority('root', '-days', '90', ...args);
      const signed = ['-CA', join(folder, 'root.crt'), '-CAkey', join(folder, 'root.key')];
      const middle = siteAuthority('middle', '-days', '90', ...EC, ...signed);
      for (const { cert, key } of [root, { ...middle, cert: middle.cert + root.cert }]) {
        const files = { cert: file('given.crt', cert), key: file('given.key', key) };
        await assert.rejects(readOwnAuthority(files, never), reason);
      }
    });
  }

  it('signs no certificate that the other hosts would refuse', async () => {
    const limits = 'nameConstraints=excluded;IP:10.0.0.0/255.0.0.0';
    const root = siteAuthority('root', ...EC, '-addext', limits);
    await assert.rejects(
      sign(root, publicKeyOf(newKey()), subject, never),
      /for 10\.0\.0\.1.*subtree violation/,
    );
  });
});

it('the end of the CA is that of the chain in use, whatever else the file trusts', async () => {
  const root = siteAuthority('root', ...EC, '-days', '20');
  const middle = siteAuthority(
    'middle',
    ...EC,
    '-days',
    '90',
    '-CA',
    join(folder, 'root.crt'),
    '-CAkey',
    join(folder, 'root.key'),
  );
  const other = siteAuthority('other', ...EC, '-days', '1');
  const cert = await sign(middle, publicKeyOf(newKey()), subject, never);
  assert.deepEqual(
    authorityEnd(cert, other.cert + middle.cert + root.cert),
    new Date(new X509Certificate(root.cert).validTo),
  );
  assert.equal(authorityEnd(cert, other.cert), undefined);
});
