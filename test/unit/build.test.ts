import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { after, it } from 'node:test';
import { promisify } from 'node:util';
import { explanations } from '../../src/cli/explain/catalogue.js';
import { packageFile } from '../../src/util/files/package-root.js';

const run = promisify(execFile);
const scratch = mkdtempSync(join(tmpdir(), 'pgcm-build-'));
after(() => rmSync(scratch, { recursive: true }));

for (const folder of ['pgcm', 'src']) {
  it(`a link to dist/${folder}/main.js works as the program`, async () => {
    const link = join(mkdtempSync(join(scratch, 'bin-')), 'pgcm');
    symlinkSync(packageFile('dist', folder, 'main.js'), link);
    const env = { PATH: [dirname(process.execPath), process.env['PATH']].join(delimiter) };
    const { stdout } = await run(link, ['show-config'], { env, cwd: '/' });
    assert.match(stdout, /etcd-endpoints/);
  });
}

/** The files of the program that Node.js loads together with this one. */
function loadedWith(file: string, found = new Set([file])): ReadonlySet<string> {
  const text = readFileSync(packageFile('dist', 'pgcm', file), 'utf8');
  for (const [, name = ''] of text.matchAll(/^import .*"(\..*)";$/gm)) {
    const next = join(dirname(file), name);
    if (!found.has(next)) loadedWith(next, found.add(next));
  }
  return found;
}

it('a command loads few files, and no library that it does not need', () => {
  const forCluster = ['@grpc-grpc-js', 'etcd3', 'long', 'protobufjs', 'zod'];
  for (const [file, most, libraries] of [
    ['main.js', 4, []],
    ['process.js', 5, []],
    ['status.js', 31, forCluster],
    ['failover.js', 30, forCluster],
  ] as const) {
    const files = [...loadedWith(file)];
    assert.deepEqual(files.flatMap((name) => /^libraries\/(.*)\.js/.exec(name)?.[1] ?? []).sort(), libraries);
    assert.ok(files.length <= most, files.join(' '));
  }
});

it('only pgcm explain loads the explanations of the findings', () => {
  const text = explanations.get('disk-full')?.risk ?? assert.fail();
  const hasTexts = (file: string): boolean =>
    [...loadedWith(file)].some((name) =>
      readFileSync(packageFile('dist', 'pgcm', name), 'utf8').includes(text),
    );
  const files = ['process.js', 'status.js', 'failover.js', 'supervise.js', 'proxy.js', 'explain.js'];
  assert.deepEqual(files.filter(hasTexts), ['explain.js']);
});

it('commands use the compile cache of the installation, to which no other user can write', async () => {
  const home = mkdtempSync(join(scratch, 'installed-'));
  for (const name of ['package.json', 'dist/pgcm'])
    cpSync(packageFile(name), join(home, name), { recursive: true });
  const cache = join(home, 'dist/compiled');
  const start = (file: string, ...args: string[]): Promise<{ readonly stderr: string }> =>
    run('sh', ['-c', 'umask 0; exec "$@"', 'sh', process.execPath, join(home, 'dist/pgcm', file), ...args], {
      env: { PATH: process.env['PATH'], NODE_DEBUG_NATIVE: 'COMPILE_CACHE' },
      maxBuffer: 2 ** 24,
    });
  const modes = (): readonly number[] => {
    const names = ['', ...readdirSync(cache, { recursive: true, encoding: 'utf8' })];
    return [...new Set(names.map((name) => statSync(join(cache, name)).mode & 0o777))].sort();
  };
  await start('main.js', '--help');
  assert.ok(!existsSync(cache));

  await start('compile.js');
  assert.match((await start('main.js', '--help')).stderr, /start\.js was accepted/);
  assert.deepEqual(modes(), [0o644, 0o755]);

  // As on another processor.
  for (const name of readdirSync(cache)) rmSync(join(cache, name), { recursive: true });
  await start('main.js', '--help');
  assert.deepEqual(modes(), [0o600, 0o755]);
});

/** Bundles a tiny program in a new folder that is no git checkout. @returns the id of the build */
async function idOf(changes: Readonly<Record<string, string>> = {}): Promise<string> {
  const checkout = mkdtempSync(join(scratch, 'checkout-'));
  const files = {
    'package.json': '{"type": "module"}',
    'dist/src/main.js': "import { word } from './word.js'; console.log(word);",
    'dist/src/daemons/supervise/web-collector.js': 'console.log(1);',
    'dist/src/relay.js': 'console.log(2);',
    'dist/src/compile.js': 'console.log(2);',
    'dist/src/word.js': "export const word = 'one';",
    'templates/pgbouncer.ini': 'one',
    ...changes,
  };
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(checkout, name)), { recursive: true });
    writeFileSync(join(checkout, name), text);
  }
  await run(process.execPath, [packageFile('scripts/lib/bundle.mjs'), checkout]);
  return (JSON.parse(readFileSync(join(checkout, 'dist/pgcm/build.json'), 'utf8')) as { id: string }).id;
}

it('the id of a build changes with the program, and with nothing else', async () => {
  const [id, again, otherDocs, otherCode, otherTemplate] = await Promise.all([
    idOf(),
    idOf(),
    idOf({ 'README.md': 'two' }),
    idOf({ 'dist/src/word.js': "export const word = 'two';" }),
    idOf({ 'templates/pgbouncer.ini': 'two' }),
  ]);
  assert.match(id, /^[0-9a-f]{12}$/);
  assert.deepEqual([again, otherDocs], [id, id]);
  assert.equal(new Set([id, otherCode, otherTemplate]).size, 3);
});
