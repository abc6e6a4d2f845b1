import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { promisify } from 'node:util';
import { repository } from '../../playground/paths.js';
import { manualFiles } from '../../scripts/manual/files.js';

const scratch = mkdtempSync(join(tmpdir(), 'pgcm-npm-'));
const source = join(scratch, 'source');
after(() => rmSync(scratch, { recursive: true }));

/** The environment of a user's shell, without what `npm test` adds about this checkout. */
const env = Object.fromEntries(
  Object.entries(process.env).filter(
    ([name]) => !/^(npm_(?!config_(cafile|registry|.*proxy))|INIT_CWD$)/.test(name),
  ),
);

async function run(cwd: string, file: string, ...args: readonly string[]): Promise<string> {
  return (await promisify(execFile)(file, args, { cwd, env, timeout: 600_000 })).stdout;
}

const npm = (cwd: string, ...args: readonly string[]): Promise<string> =>
  run(cwd, 'npm', ...args, '--prefer-offline', '--no-audit', '--no-fund');

/** Commits the files of this checkout, with their uncommitted changes, to a new repository. */
before(async () => {
  const list = ['ls-files', '-z', '--cached', '--others', '--exclude-standard'];
  const names = (await run(repository, 'git', '-c', `safe.directory=${repository}`, ...list)).split('\0');
  for (const name of names.filter((one) => one !== '' && existsSync(join(repository, one))))
    cpSync(join(repository, name), join(source, name));
  await run(source, 'git', 'init', '--quiet');
  await run(source, 'git', 'add', '--all');
  await run(
    source,
    'git',
    '-c',
    'user.name=test',
    '-c',
    'user.email=test@example.org',
    'commit',
    '--quiet',
    '--message=pgcm',
  );
});

/** Copies an installation into the playground's root file system, which has the servers, and uses it there. */
async function movesThePrimary(prefix: string, program: string): Promise<void> {
  assert.equal(await run('/', join(prefix, program), '--version'), `${version()}\n`);
  const inside = `tar -xC /srv && chmod -R a+rX /srv && exec node dist/test/acceptance/npm-switchover-main.js /srv/${program}`;
  const layer = [process.execPath, join(repository, 'dist/playground/main.js'), 'layer', 'exec', '--'];
  const said = await run(prefix, 'sh', '-c', 'tar -c . | "$@"', 'sh', ...layer, 'sh', '-c', inside);
  assert.deepEqual(JSON.parse(said), { hasMoved: true, errors: 0, lost: 0 });
}

function version(): string {
  return (JSON.parse(readFileSync(join(repository, 'package.json'), 'utf8')) as { version: string }).version;
}

describe('the npm package', () => {
  const tarball = join(scratch, `pgcm-${version()}.tgz`);

  it('npm pack in a fresh clone gives the program, its files and the licences, and nothing else', async () => {
    const clone = join(scratch, 'clone');
    await run(scratch, 'git', 'clone', '--quiet', source, clone);
    const [packed] = JSON.parse(await npm(clone, 'pack', '--json', '--pack-destination', scratch)) as {
      files: readonly { path: string }[];
    }[];
    const paths = packed?.files.map(({ path }) => path) ?? [];
    const parts = new Set(paths.map((path) => /^(dist\/)?[^/]+/.exec(path)?.[0]));
    const expected =
      'CHANGELOG.md CONTRIBUTING.md LICENSE README.md SECURITY.md agent ansible dist/pgcm docs monitoring node_modules package.json proto systemd templates';
    assert.deepEqual([...parts].sort(), expected.split(' '));
    assert.deepEqual(
      paths.filter((path) => /^dist\/.*\.(ts|map)$/.test(path)),
      [],
    );
    for (const name of manualFiles(clone)) assert.ok(paths.includes(name), name);
    for (const name of ['web/index.html', 'web-collector.js', 'relay.js'])
      assert.ok(paths.includes(`dist/pgcm/${name}`), name);
    const licences = readFileSync(join(clone, 'dist/pgcm/LICENSES.txt'), 'utf8');
    for (const name of ['pg', 'pg-protocol', '@grpc/grpc-js', 'etcd3', 'preact', 'uplot'])
      assert.ok(licences.includes(`== ${name} `), name);

    rmSync(join(clone, 'dist'), { recursive: true });
    await npm(clone, 'ci');
    assert.equal(existsSync(join(clone, 'dist')), false, 'npm ci must not build');
    rmSync(clone, { recursive: true });
  });

  it('installs from that file without a network, and moves a primary', async () => {
    const prefix = join(scratch, 'from-file');
    await npm(scratch, 'install', '--global', '--offline', '--prefix', prefix, tarball);
    await movesThePrimary(prefix, 'bin/pgcm');
  });

  it('installs from a git URL over an earlier installation, and moves a primary', async () => {
    const prefix = join(scratch, 'from-file');
    rmSync(join(prefix, 'lib/node_modules/pgcm/dist/pgcm/libraries'), { recursive: true });
    await npm(scratch, 'install', '--global', '--prefix', prefix, `git+file://${source}`);
    assert.deepEqual(readdirSync(join(prefix, 'lib/node_modules')), ['pgcm']);
    await movesThePrimary(prefix, 'bin/pgcm');
  });

  it('installs from a git URL into a project', async () => {
    const project = join(scratch, 'project');
    mkdirSync(project);
    await npm(project, 'init', '--yes');
    await npm(project, 'install', `git+file://${source}`);
    assert.deepEqual(
      readdirSync(join(project, 'node_modules')).filter((name) => !name.startsWith('.')),
      ['pgcm'],
    );
    assert.match(await run('/', join(project, 'node_modules/.bin/pgcm'), 'show-config'), /etcd-endpoints/);
  });
});
