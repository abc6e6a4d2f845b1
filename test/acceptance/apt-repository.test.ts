import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, it } from 'node:test';
import { Publisher } from './publisher.js';

const scratch = mkdtempSync(join(tmpdir(), 'pgcm-repository-'));
const newFolder = (): string => mkdtempSync(join(scratch, 'folder-'));
const publisher = new Publisher('our key', 'other key');
after(() => {
  publisher.end();
  rmSync(scratch, { recursive: true });
});

function deb(version: string, architecture = 'amd64', description = 'für den Test', name = 'pgcm'): string {
  const root = newFolder();
  mkdirSync(join(root, 'DEBIAN'), { mode: 0o755 });
  const fields = `Version: ${version}\nArchitecture: ${architecture}\nDescription: ${description}\n`;
  writeFileSync(join(root, 'DEBIAN/control'), `Package: ${name}\nMaintainer: nobody\n${fields}`);
  execFileSync('dpkg-deb', ['--build', root]);
  return `${root}.deb`;
}

/** A private apt that trusts the present key of the repository. @returns a function that runs a shell command with it */
function clientOf(folder: string, architecture = 'amd64'): (command: string) => string {
  const cwd = newFolder();
  for (const name of ['etc/apt', 'var/lib/apt/lists/partial', 'var/cache/apt'])
    mkdirSync(join(cwd, name), { recursive: true });
  copyFileSync(join(folder, 'pgcm.asc'), join(cwd, 'key.asc'));
  writeFileSync(
    join(cwd, 'etc/apt/sources.list'),
    `deb [signed-by=${cwd}/key.asc] copy:${folder} stable main\n`,
  );
  const settings = `Dir "${cwd}"; APT::Architecture "${architecture}"; APT::Sandbox::User "root";\n`;
  writeFileSync(join(cwd, 'apt.conf'), settings);
  const env = { ...process.env, APT_CONFIG: join(cwd, 'apt.conf'), LC_ALL: 'C' };
  return (command) => execFileSync('sh', ['-c', command], { cwd, env, encoding: 'utf8', stdio: 'pipe' });
}

const UPDATE = 'apt-get -qq update --error-on=any';
const DOWNLOAD = 'apt-get -qq download pgcm && ls *.deb';

it('apt gets the newest package for its architecture', () => {
  const folder = newFolder();
  publisher.publish(folder, 'our key', deb('1+9'), deb('1+8', 'arm64'));
  publisher.publish(folder, 'our key', deb('1+10'));
  assert.equal(clientOf(folder)(`${UPDATE} && ${DOWNLOAD}`), 'pgcm_1+10_amd64.deb\n');
  assert.equal(clientOf(folder, 'arm64')(`${UPDATE} && ${DOWNLOAD}`), 'pgcm_1+8_arm64.deb\n');
});

it('the earlier index stays valid until the new one is signed, also if a version was built again', () => {
  const folder = newFolder();
  const index = join(folder, 'dists/stable/InRelease');
  publisher.publish(folder, 'our key', deb('1'));
  const earlier = readFileSync(index);
  publisher.publish(folder, 'our key', deb('1', 'amd64', 'other bytes'), deb('2'));
  writeFileSync(index, earlier);
  assert.equal(clientOf(folder)(`${UPDATE} && ${DOWNLOAD}`), 'pgcm_1_amd64.deb\n');
});

it('apt refuses a changed package, and another key', () => {
  const folder = newFolder();
  publisher.publish(folder, 'our key', deb('1'));
  const [first, second] = [clientOf(folder), clientOf(folder)];
  copyFileSync(deb('2'), join(folder, 'pool/pgcm_1_amd64.deb'));
  assert.throws(() => first(`${UPDATE} && ${DOWNLOAD}`), /Hash Sum mismatch|unexpected size/);
  publisher.publish(folder, 'other key', deb('3'));
  assert.throws(() => second(UPDATE), /is not signed/);
});

it('a mistake is named, and nothing is written', () => {
  const folder = join(scratch, 'unwritten');
  const mistakes: readonly (readonly [readonly string[], number, RegExp])[] = [
    [[], 2, /needs both --repository FOLDER and --key KEY/],
    [['--key', 'missing'], 1, /cannot sign the repository with the key 'missing'/],
    [['--key', 'key'], 1, /Choose one of these keys/],
    [['--key', 'our key', deb('1'), 'missing.deb'], 1, /missing\.deb/],
  ];
  for (const [args, exit, message] of mistakes) {
    const { status, stderr } = publisher.attempt('--repository', folder, ...args);
    assert.match(stderr, message);
    assert.deepEqual([status, existsSync(folder)], [exit, false]);
  }
});

it('only a host that asks for the newest PgBouncer gets it', () => {
  const folder = newFolder();
  const versions = ['1.24.1-0+1~bpo12+2', '1.26.1-0+1~newest+2'];
  publisher.publish(folder, 'our key', ...versions.map((one) => deb(one, 'amd64', 'a pooler', 'pgbouncer')));
  const client = clientOf(folder);
  const policy = `${UPDATE} && apt-cache policy pgbouncer`;
  assert.match(client(policy), /Candidate: 1\.24/);
  assert.match(
    client(`sed -i 's/$/ pgbouncer-newest/' etc/apt/sources.list && ${policy}`),
    /Candidate: 1\.26/,
  );
});

/** Runs the command of gpg that the build has printed. */
function followAdvice(stderr: string): void {
  const [, args = ''] = /To renew it, run: gpg (.*)/.exec(stderr) ?? assert.fail(stderr);
  publisher.gpg(...args.split(' '));
}

it('a weak key is refused, and one that expires soon gets a warning, each with a command that repairs it', () => {
  publisher.gpg('--quick-generate-key', 'brief', 'ed25519', 'sign', '2d');
  publisher.gpg('--cert-digest-algo=SHA1', '--quick-generate-key', 'dated', 'rsa2048', 'sign', 'never');
  const created = publisher.gpg(
    '--status-fd=1',
    '--quick-generate-key',
    'parent',
    'ed25519',
    'cert',
    'never',
  );
  publisher.gpg('--quick-add-key', /KEY_CREATED P (\w+)/.exec(created)?.[1] ?? '', 'ed25519', 'sign', '3d');
  for (const [key, exit, reason] of [
    ['brief', 0, /warning: .*within 2 days/],
    ['parent', 0, /warning: .*within 3 days/],
    ['dated', 1, /SHA-1/],
  ] as const) {
    const folder = newFolder();
    const build = () => publisher.attempt('--repository', folder, '--key', key, deb('1'));
    const { status, stderr } = build();
    assert.equal(status, exit, stderr);
    assert.match(stderr, reason);
    if (exit === 0) clientOf(folder)(UPDATE);
    followAdvice(stderr);
    const renewed = build();
    assert.equal(renewed.status, 0, renewed.stderr);
    assert.doesNotMatch(renewed.stderr, reason);
  }
});

it('an expired key is refused', () => {
  publisher.gpg(
    '--faked-system-time=20200101T000000',
    '--quick-generate-key',
    'past',
    'ed25519',
    'sign',
    '2d',
  );
  const { status, stderr } = publisher.attempt('--repository', newFolder(), '--key', 'past', deb('1'));
  assert.equal(status, 1);
  assert.match(stderr, /cannot sign the repository with the key 'past'/);
});

it('a host with the old key gets the renewed one as a later version of a package', () => {
  const folder = newFolder();
  publisher.gpg('--quick-generate-key', 'ageing', 'ed25519', 'sign', '90d');
  const { stderr } = publisher.attempt('--repository', folder, '--key', 'ageing', deb('1'));
  const client = clientOf(folder);
  const download = `rm -f *.deb; ${UPDATE} && apt-get -qq download pgcm-archive-keyring && dpkg-deb -f *.deb Version`;
  const earlier = client(download).trim();
  followAdvice(stderr);
  publisher.publish(folder, 'ageing', deb('1'));
  client(`dpkg --compare-versions ${client(download).trim()} gt ${earlier}`);
  const delivered = client('dpkg-deb --extract *.deb files && cat files/usr/share/keyrings/*');
  assert.equal(delivered, readFileSync(join(folder, 'pgcm.asc'), 'utf8'));
  assert.notEqual(delivered, client('cat key.asc'));
});
