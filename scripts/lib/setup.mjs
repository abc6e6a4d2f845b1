// Installs npm packages and Debian packages, and compiles the code. Each step is skipped if its inputs have not
// changed. So a second run is quick and needs no network.
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { filesBesideCode } from './build-id.mjs';
import {
  compiled,
  filesBelow,
  giveToOwner,
  hashOf,
  inRepository,
  repository,
  withLock,
} from './checkout.mjs';
import { Problem } from './problem.mjs';
import { say, timed } from './say.mjs';
import { isUnworded, setUnworded } from './unworded.mjs';

const sources = ['src', 'scripts', 'playground', 'bench', 'demo', 'test'];

/** Installs the npm packages and compiles the code. If `loud` is true, skipped steps are reported too. */
export function prepare(loud) {
  withLock(
    () => say('waiting until another command has finished preparing this checkout'),
    () => {
      dependencies(loud);
      build(loud);
    },
  );
}

/** Installs the npm packages that the lock file in `folder` names. */
export function dependencies(loud, folder = repository) {
  const stamp = join(folder, 'node_modules', '.pgcm-installed');
  // The file `stamp` marks a successful `npm ci`, and holds a hash of its inputs. The inputs include the Node version,
  // because native modules depend on it. A failed `npm ci` leaves no outdated stamp, because npm first empties
  // node_modules.
  const wanted = hashOf([join(folder, 'package.json'), join(folder, 'package-lock.json')], process.version);
  if (stampIs(stamp, wanted)) {
    if (loud) say('dependencies: unchanged');
    return;
  }
  timed('dependencies: npm ci', () => {
    // Without --include=dev, npm would skip the compiler if NODE_ENV is `production`.
    const flags = ['--include=dev', '--no-audit', '--no-fund', '--prefer-offline', '--loglevel=error'];
    // In `npm pack --dry-run` and `npm install --global`, this npm inherits the flags of the outer one.
    const own = ['--dry-run=false', '--global=false', '--location=project'];
    // No dependency needs a script, and the script `prepare` may be what is running this function.
    npm(['ci', ...flags, ...own, '--ignore-scripts'], folder);
    writeFileSync(stamp, wanted);
    giveToOwner(join(folder, 'node_modules'));
  });
}

function build(loud) {
  const stamp = inRepository('dist', '.pgcm-built');
  const ofBrowser = filesBelow(inRepository('src/web/browser'));
  const typescript = sources
    .flatMap((folder) => filesBelow(inRepository(folder)))
    .filter((file) => isTypeScript(file) && !ofBrowser.includes(file));
  const inputs = [
    ...['tsconfig.json', 'package-lock.json'].map((file) => inRepository(file)),
    ...['bundle.mjs', 'bundle-page.mjs', 'build-id.mjs'].map((file) => inRepository('scripts', 'lib', file)),
    inRepository('scripts', 'package', 'modules.mjs'),
    ...filesBesideCode(repository),
    ...typescript,
    ...ofBrowser,
  ];
  const wanted = hashOf(inputs, process.version + (isUnworded ? ' unworded' : ''));
  if (stampIs(stamp, wanted)) {
    if (loud) say('build: unchanged');
    return;
  }
  timed('build', () => {
    rmSync(stamp, { force: true });
    // tsc skips unchanged source files even if their output has been deleted. So force a full build if an output file
    // is missing.
    if (typescript.some((file) => !existsSync(outputOf(file)))) {
      rmSync(inRepository('dist', '.tsbuildinfo'), { force: true });
    }
    // tsc emits output even if there are type errors. So only the stamp file, written last, marks a build as
    // successful.
    for (const project of ['tsconfig.json', 'src/web/browser']) {
      const status = node([inRepository('node_modules', 'typescript', 'bin', 'tsc'), '-p', project]);
      if (status !== 0) throw new Problem(`the code does not compile: tsc exited with status ${status}`);
    }
    removeStale(typescript);
    setUnworded(isUnworded);
    const bundled = node([inRepository('scripts', 'lib', 'bundle.mjs')]);
    if (bundled !== 0)
      throw new Problem(`the code could not be bundled: rolldown exited with status ${bundled}`);
    writeFileSync(stamp, wanted);
    giveToOwner(inRepository('dist'));
  });
}

/**
 * Installs the Debian packages of the playground's hosts, unless they are in the cache.
 * @param environment additional environment variables, such as PGCM_RELEASE
 */
export function packages(environment) {
  const status = node([compiled('playground/main'), 'layer', 'ensure'], environment);
  if (status !== 0)
    throw new Problem(`the Debian packages of the playground could not be installed (status ${status})`);
}

/** Deletes compiled files whose source was deleted. Otherwise deleted tests would still run. */
function removeStale(typescript) {
  const wanted = new Set(typescript.map(outputOf));
  for (const folder of sources) {
    for (const file of filesBelow(inRepository('dist', folder))) {
      if (!wanted.has(file.replace(/\.map$/, ''))) rmSync(file);
    }
  }
}

function outputOf(file) {
  return compiled(file.slice(repository.length + 1).replace(/\.ts$/, ''));
}

function isTypeScript(file) {
  return file.endsWith('.ts');
}

function stampIs(file, wanted) {
  return existsSync(file) && readFileSync(file, 'utf8') === wanted;
}

export function npm(args, folder = repository) {
  const beside = join(dirname(process.execPath), 'npm');
  const script = process.env.npm_execpath;
  const [file, first] =
    script === undefined ? [existsSync(beside) ? beside : 'npm', []] : [process.execPath, [script]];
  const result = spawnSync(file, [...first, ...args], {
    cwd: folder,
    stdio: ['ignore', process.stderr, process.stderr],
  });
  if (result.error !== undefined) throw new Problem(`cannot start npm: ${result.error.message}`);
  if (result.status !== 0) throw new Problem(`npm ${args[0]} exited with status ${result.status}`);
}

/** Runs a Node program in the checkout. Its output goes to stderr. @returns its exit status */
function node(args, environment = {}) {
  const result = spawnSync(process.execPath, args, {
    cwd: repository,
    env: { ...process.env, ...environment },
    stdio: ['ignore', process.stderr, process.stderr],
  });
  if (result.error !== undefined) throw new Problem(`cannot start ${args[0]}: ${result.error.message}`);
  return result.status ?? `signal ${result.signal}`;
}
