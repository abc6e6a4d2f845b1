/** The makers' servers are mocks: a web server on loopback for etcd, and signed apt archives in folders for PgBouncer. */
import assert from 'node:assert/strict';
import { execFile, execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, before, beforeEach, describe, it } from 'node:test';
import { promisify } from 'node:util';
import { gzipSync } from 'node:zlib';
import { repository } from '../../playground/paths.js';
import { knownHoles, versionTable } from '../../src/domain/checks/versions.js';

const scratch = mkdtempSync(join(tmpdir(), 'pgcm-sources-'));
const newFolder = (): string => mkdtempSync(join(scratch, 'folder-'));
const sha256 = (content: Buffer | string): string => createHash('sha256').update(content).digest('hex');

function write(path: string, content: Buffer | string): void {
  mkdirSync(dirname(path), { recursive: true, mode: 0o755 });
  writeFileSync(path, content);
}

let cache = '';
beforeEach(() => {
  cache = newFolder();
});
after(() => rmSync(scratch, { recursive: true }));

/** The build is synchronous, so it runs in another process than its mock. */
const build = (script: string, request: object): Promise<{ stdout: string; stderr: string }> =>
  promisify(execFile)(process.execPath, ['--input-type=module', '--eval', script, JSON.stringify(request)], {
    cwd: repository,
    env: { ...process.env, XDG_CACHE_HOME: cache },
  });

const warningsIn = (stderr: string): number => stderr.match(/warning: .* known hole/g)?.length ?? 0;

describe('the etcd of the package', () => {
  const served = new Map<string, Buffer | string>();
  let requests: string[] = [];
  const server = createServer(({ url = '' }, response) => {
    requests.push(url);
    response.writeHead(served.has(url) ? 200 : 404).end(served.get(url));
  });
  before(() => once(server.listen(0, '127.0.0.1'), 'listening'));
  after(() => server.close());

  const fixed = knownHoles('etcd', '3.5.30')[0]?.fixed ?? assert.fail();
  const later = fixed.replace(/\d+$/, (patch) => String(Number(patch) + 1));
  beforeEach(() => {
    served.clear();
    requests = [];
    release(fixed);
  });

  /** Its program is a text file with the name of the release. */
  function release(version: string): void {
    const lines = ['darwin-amd64', 'linux-amd64', 'linux-arm64'].map((platform) => {
      const [name, folder] = [`etcd-v${version}-${platform}`, newFolder()];
      write(join(folder, name, 'etcd'), name);
      const archive = execFileSync('tar', ['-cz', '-C', folder, name]);
      served.set(`/v${version}/${name}.tar.gz`, archive);
      return `${sha256(archive)}  ${name}.tar.gz\n`;
    });
    served.set(`/v${version}/SHA256SUMS`, lines.join(''));
  }

  /** It chooses twice, as for a .deb and an RPM. */
  const CHOOSE = `import { readFileSync, writeFileSync } from 'node:fs';
    import { chooseEtcd } from './scripts/package/etcd.mjs';
    import { Problem } from './scripts/lib/problem.mjs';
    const { debian, home, ...request } = JSON.parse(process.argv[1]);
    const ofDebian = () => {
      if (debian === undefined) throw new Problem('no mirror');
      const unpack = (folder) => ['etcd', 'depends'].forEach((name) => writeFileSync(folder + '/' + name, debian));
      return { version: debian, unpack };
    };
    chooseEtcd({ ...request, looksForUpdate: true }, ofDebian);
    const etcd = chooseEtcd({ ...request, looksForUpdate: false }, ofDebian);
    etcd.addTo(home);
    process.stdout.write(etcd.version ? readFileSync(home + '/etcd/etcd') : etcd.recommends.join());`;

  const choose = (more: object = {}): ReturnType<typeof build> =>
    build(CHOOSE, {
      architecture: 'amd64',
      debian: '3.5.30-2',
      mirror: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
      home: newFolder(),
      ...more,
    });

  it("is Debian's if that has no known hole, and the makers are not asked", async () => {
    assert.equal((await choose({ debian: `${fixed}-1`, isForPublishing: true })).stdout, `${fixed}-1`);
    assert.deepEqual(requests, []);
  });

  it("is otherwise the makers' newest for the architecture, which stays in use while their server fails", async () => {
    release(later);
    const request = { architecture: 'arm64', isForPublishing: true };
    assert.equal((await choose(request)).stdout, `etcd-v${later}-linux-arm64`);
    served.clear();
    const { stdout, stderr } = await choose(request);
    assert.deepEqual([stdout, warningsIn(stderr)], [`etcd-v${later}-linux-arm64`, 0]);
  });

  it("is Debian's, with one warning, if the download has a wrong digest", async () => {
    served.set(`/v${fixed}/etcd-v${fixed}-linux-amd64.tar.gz`, 'other bytes');
    const { stdout, stderr } = await choose();
    assert.deepEqual([stdout, warningsIn(stderr)], ['3.5.30-2', 1]);
    assert.match(stderr, /does not have the digest/);
    assert.deepEqual(readdirSync(join(cache, 'pgcm/etcd/amd64')), ['3.5.30-2']);
  });

  it('is not published with a known hole', async () => {
    await assert.rejects(choose({ mirror: undefined, isForPublishing: true }), /known hole.*not published/);
    assert.deepEqual(requests, []);
  });

  it('is left out if there is no source, unless the package is for publishing', async () => {
    const offline = { debian: undefined, mirror: undefined };
    assert.equal((await choose(offline)).stdout, 'etcd-server');
    await assert.rejects(choose({ ...offline, isForPublishing: true }), /could not be downloaded/);
  });
});

describe('the PgBouncer of the packages', () => {
  const home = newFolder();
  const gpg = (...args: readonly string[]): Buffer =>
    execFileSync('gpg', ['--homedir', home, '--batch', '--yes', '--passphrase=', ...args], { stdio: 'pipe' });
  const keyring = join(scratch, 'known.gpg');
  before(() => {
    for (const key of ['known', 'stranger']) gpg('--quick-generate-key', key, 'ed25519', 'sign', 'never');
    writeFileSync(keyring, gpg('--export', 'known'));
  });
  after(() => execFileSync('gpgconf', ['--homedir', home, '--kill', 'gpg-agent']));

  const fixed = knownHoles('pgbouncer', '1.26.1')[0]?.fixed ?? assert.fail();

  /** @returns the URL of an archive with one package */
  function archiveWith(version: string, { changelog = '', key = 'known', isAltered = false } = {}): string {
    const [root, folder] = [newFolder(), newFolder()];
    const control = `Package: pgbouncer\nVersion: ${version}\nArchitecture: amd64\nMaintainer: nobody\nDescription: mock\n`;
    write(join(root, 'DEBIAN/control'), control);
    write(join(root, 'usr/share/doc/pgbouncer/changelog.Debian.gz'), gzipSync(changelog));
    execFileSync('dpkg-deb', ['-Zgzip', '--build', root, join(folder, 'it.deb')]);
    const deb = readFileSync(join(folder, 'it.deb'));
    const index = `${control}Filename: it.deb\nSize: ${deb.length}\nSHA256: ${sha256(isAltered ? 'other' : deb)}\n`;
    const [suite, path] = [join(folder, 'dists/trixie-pgdg'), 'main/binary-amd64/Packages'];
    write(join(suite, path), index);
    write(
      join(suite, 'Release'),
      `Codename: trixie-pgdg\nDate: ${new Date().toUTCString()}\nSHA256:\n ${sha256(index)} ${index.length} ${path}\n`,
    );
    gpg('--local-user', key, '--output', join(suite, 'InRelease'), '--clearsign', join(suite, 'Release'));
    return `copy:${folder}`;
  }

  /** Each URL takes the place of one of the backport's origins. The package is copied instead of compiled. */
  const CHOOSE = `import { cpSync } from 'node:fs';
    import { basename } from 'node:path';
    import { Problem } from './scripts/lib/problem.mjs';
    import { reportHole } from './scripts/package/holes.mjs';
    import { backport } from './scripts/package/pgbouncer/backport.mjs';
    import * as origins from './scripts/package/pgbouncer/origins.mjs';
    import { chooseBuild } from './scripts/package/pgbouncer/provide.mjs';
    const { unstable, makers, stable, uncompilable, isForPublishing } = JSON.parse(process.argv[1]);
    const at = (url) => origins.postgresqlProject(url, () => ${JSON.stringify(keyring)});
    const mocks = backport.origins(at(makers)).flatMap((one) =>
      one === origins.debianUnstable ? at(unstable) : one === origins.debian13 ? at(stable) : one);
    const build = ({ deb, version }, _, work) => {
      if (version === uncompilable) throw new Problem('it does not compile');
      cpSync(deb, work + '/result/pgbouncer.deb');
      return work + '/result';
    };
    const folder = chooseBuild({ ...backport, build }, mocks, { architecture: 'amd64', looksForUpdate: true });
    reportHole(origins.holeInPackage(folder + '/pgbouncer.deb'), isForPublishing);
    process.stdout.write(basename(folder).replace('-0+', '-').replace(backport.suffix, ''));`;

  async function chosen(request: object): Promise<[version: string, warnings: number]> {
    const { stdout, stderr } = await build(CHOOSE, request);
    return [stdout, warningsIn(stderr)];
  }

  const usual = (): object => ({
    unstable: archiveWith('1.26.1-1'),
    makers: archiveWith(`${fixed}-1.pgdg13+1`),
    stable: archiveWith('1.24.1-1'),
  });

  it("is Debian's if that has no known hole, or has patched all of them", async () => {
    const cves = versionTable.pgbouncer.bad.flatMap(({ hole = [] }) => hole);
    for (const [version, changelog] of [
      [`${fixed}-1`, ''],
      ['1.26.1-2', cves.join(', ')],
    ] as const)
      assert.deepEqual(await chosen({ ...usual(), unstable: archiveWith(version, { changelog }) }), [
        version,
        0,
      ]);
  });

  it("is otherwise the makers', which stays in use while their server fails", async () => {
    const request = { ...usual(), isForPublishing: true };
    for (const one of [request, { ...request, makers: `copy:${newFolder()}` }])
      assert.deepEqual(await chosen(one), [`${fixed}-1.pgdg13+1`, 0]);
  });

  it("is not the makers' with another key, or with other bytes than they have signed", async () => {
    for (const fault of [{ key: 'stranger' }, { isAltered: true }]) {
      const makers = archiveWith(`${fixed}-1.pgdg13+1`, fault);
      assert.deepEqual(await chosen({ ...usual(), makers }), ['1.26.1-1', 1]);
    }
  });

  it("is Debian 13's if no later one compiles, and is not published with a known hole", async () => {
    const request = { ...usual(), makers: undefined, uncompilable: '1.26.1-1' };
    assert.deepEqual(await chosen(request), ['1.24.1-1', 1]);
    await assert.rejects(chosen({ ...request, isForPublishing: true }), /known hole.*not published/);
  });
});
