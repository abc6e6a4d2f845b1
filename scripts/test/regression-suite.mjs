// Provides PostgreSQL's regression suite from Debian's source package, and prints the path of a tar file with it.
// Arguments: Debian's code name, and the version of its package postgresql-NN. With an earlier build, it needs no network.
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { Problem } from '../lib/problem.mjs';
import { say } from '../lib/say.mjs';
import { ownArchitecture } from '../package/architectures.mjs';
import { Archive } from '../package/pgbouncer/archive.mjs';
import { unpackTools } from '../package/pgbouncer/compile.mjs';
import { run } from '../package/run.mjs';

/**
 * @param {string} release
 * @param {string} version
 * @param {string} work an empty folder
 * @returns {string} the folder of the suite, with the library of its C functions, which no binary package has
 */
function build(release, version, work) {
  const major = Number.parseInt(version, 10);
  const debian = new Archive(join(work, 'postgresql'), release, ownArchitecture);
  debian.update(['deb', 'deb-src']);
  const { upstream } = debian.downloadSource(`postgresql-${major}`, version);
  const headers = debian.download(`postgresql-server-dev-${major}=${version}`);

  // Debian 12's compiler, and what it builds, run on every supported release.
  const debian12 = new Archive(join(work, 'compiler'), 'bookworm', ownArchitecture);
  debian12.update(['deb']);
  const root = join(work, 'tools');
  const packages = debian12.downloadWithDependencies(['gcc', 'libc6-dev', 'bzip2']);
  const tools = unpackTools([...packages, headers], root, ownArchitecture);

  const only = ['--strip-components=3', '--wildcards', '*/src/test/regress'];
  run('tar', ['-I', join(root, 'bin/bzip2'), '-xf', upstream, '--no-same-owner', ...only], {}, work);
  const suite = join(work, 'regress');
  const flags = ['-shared', '-fPIC', '-fwrapv', '-fno-strict-aliasing', '-D_GNU_SOURCE'];
  const include = join(root, `usr/include/postgresql/${major}/server`);
  run('gcc', [...flags, '-I', include, '-o', 'regress.so', 'regress.c'], tools, suite);
  return suite;
}

const [release, version] = process.argv.slice(2);
const cache = process.env.XDG_CACHE_HOME || join(homedir(), '.cache');
const file = join(cache, 'pgcm/regression-suite', ownArchitecture, `${version}.tar`);
const work = mkdtempSync(join(tmpdir(), 'pgcm-regression-'));
try {
  if (!existsSync(file)) {
    mkdirSync(dirname(file), { recursive: true });
    const unfinished = `${file}.${process.pid}`;
    run('tar', ['-cf', unfinished, '.'], {}, build(release, version, work));
    renameSync(unfinished, file);
  }
  process.stdout.write(`${file}\n`);
} catch (error) {
  if (!(error instanceof Problem)) throw error;
  say(`the regression suite of PostgreSQL ${version} could not be built:`);
  for (const line of error.lines) say(line);
  say(`If Debian has replaced that version, delete the folder hosts/${release} in the playground's cache.`);
  process.exitCode = error.status;
} finally {
  rmSync(work, { recursive: true, force: true });
}
