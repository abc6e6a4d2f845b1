// Debian 12 has PgBouncer 1.18, which cannot pool prepared statements. This file builds a backport: Debian 13's package,
// with the program compiled for Debian 12. So Debian remains the source of all security patches.
import { createHash } from 'node:crypto';
import {
  copyFileSync,
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { join } from 'node:path';
import { giveToOwner, inRepository, withLock } from '../../lib/checkout.mjs';
import { Problem } from '../../lib/problem.mjs';
import { say, timed } from '../../lib/say.mjs';
import { ownArchitecture } from '../architectures.mjs';
import { run } from '../run.mjs';
import { Archive } from './archive.mjs';
import { buildPackages, compile, librariesOf, unpackTools } from './compile.mjs';

/** Part of the version, and so of the cache key. Increase it after a change that gives a different package. */
const recipe = 2;

const suffix = `~bpo12+${recipe}`;

/**
 * Turns 1.24.1-1+deb13u3 into 1.24.1-0+1+deb13u3~bpo12+2. That sorts before every revision of Debian 13's package, so a
 * host with Debian 13 takes its own PgBouncer, even if its package lists are older than the backport.
 */
function backportVersion(version) {
  return `${version.replace(/-(?!.*-)/, '-0+')}${suffix}`;
}

const program = 'usr/sbin/pgbouncer';

/**
 * Puts the backport into dist/. For the contract tests, dist/pgbouncer gets the backport's program (`new`) and Debian
 * 12's own (`old`).
 * @param {object} request
 * @param {boolean} request.looksForUpdate whether to ask Debian for a newer version, although there is an earlier build
 * @returns the path of the package
 * @throws Problem if there is no earlier build, and none can be made
 */
export function providePgbouncer({ looksForUpdate }) {
  const cache = join(
    process.env.XDG_CACHE_HOME || join(homedir(), '.cache'),
    'pgcm/pgbouncer',
    ownArchitecture,
  );
  return withLock(
    () => say('waiting until another command has finished preparing this checkout'),
    () => publish(chooseBuild(cache, looksForUpdate)),
  );
}

function chooseBuild(cache, looksForUpdate) {
  const earlier = (existsSync(cache) ? readdirSync(cache) : [])
    .filter((name) => name.endsWith(suffix))
    .sort((one, other) => statSync(join(cache, other)).mtimeMs - statSync(join(cache, one)).mtimeMs)[0];
  if (earlier !== undefined && !looksForUpdate) return join(cache, earlier);
  try {
    return buildNewest(cache);
  } catch (error) {
    // An error with a system call is one of the file system, such as a home folder that is read-only.
    if (!(error instanceof Problem) && error.syscall === undefined) throw error;
    const lines = ['PgBouncer for Debian 12 could not be built:', ...error.message.split('\n')];
    if (earlier === undefined) throw new Problem(lines);
    for (const line of lines) say(line);
    say(`using the earlier build ${earlier}, which may lack security updates`);
    return join(cache, earlier);
  }
}

function buildNewest(cache) {
  mkdirSync(cache, { recursive: true });
  // The path of the cache may contain spaces, which PgBouncer's build cannot handle.
  const work = mkdtempSync(join(tmpdir(), 'pgcm-pgbouncer-'));
  try {
    const debian13 = new Archive(join(work, 'trixie'), 'trixie', ownArchitecture);
    timed("looking for Debian 13's newest PgBouncer", () => debian13.update(['deb']));
    const version = debian13.newestVersion('pgbouncer');
    const finished = join(cache, backportVersion(version));
    if (existsSync(finished)) return finished;
    const result = timed(`PgBouncer ${version} for Debian 12`, () => build(debian13, version, work));
    const copy = mkdtempSync(join(cache, 'unfinished-'));
    cpSync(result, copy, { recursive: true });
    // Another checkout may have finished the same build in the meantime.
    if (existsSync(finished)) rmSync(copy, { recursive: true });
    else renameSync(copy, finished);
    return finished;
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}

/** @returns a folder with the files pgbouncer.deb, new and old */
function build(debian13, version, work) {
  const debian12 = new Archive(join(work, 'bookworm'), 'bookworm', ownArchitecture);
  debian12.update(['deb']);
  debian13.update(['deb', 'deb-src']);
  const tools = unpackTools(
    debian12.downloadWithDependencies(buildPackages),
    join(work, 'tools'),
    ownArchitecture,
  );
  const compiled = compile(debian13.downloadSource('pgbouncer', version), join(work, 'source'), tools);

  const [old, root, result] = ['old', 'root', 'result'].map((name) => join(work, name));
  run('dpkg-deb', ['--raw-extract', debian12.download('pgbouncer'), old]);
  run('dpkg-deb', ['--raw-extract', debian13.download(`pgbouncer=${version}`), root]);
  // The backport takes its library dependencies from Debian 12's package. That is right only for the same libraries.
  const [needed, known] = [compiled, join(old, program)].map((file) => librariesOf(file, tools).join(' '));
  if (needed !== known) {
    throw new Problem(`the new program needs the libraries ${needed}, but Debian 12's needs ${known}`);
  }
  copyFileSync(compiled, join(root, program));
  const sum = createHash('md5').update(readFileSync(compiled)).digest('hex');
  edit(join(root, 'DEBIAN/md5sums'), (text) => text.replace(new RegExp(`^\\w+(?= +${program}$)`, 'm'), sum));
  edit(join(root, 'DEBIAN/control'), (text) =>
    backportControl(text, readFileSync(join(old, 'DEBIAN/control'), 'utf8')),
  );

  mkdirSync(result);
  run('dpkg-deb', ['--root-owner-group', '-Zxz', '--build', root, join(result, 'pgbouncer.deb')]);
  copyFileSync(compiled, join(result, 'new'));
  copyFileSync(join(old, program), join(result, 'old'));
  return result;
}

/** The control file of the backport, from the control files of Debian 13's and Debian 12's package. */
function backportControl(debian13, debian12) {
  const dependencies = (text) => /^Depends: (.*)$/m.exec(text)[1].split(', ');
  const isLibrary = (name) => name.startsWith('lib');
  const depends = [
    ...dependencies(debian13).filter((name) => !isLibrary(name)),
    ...dependencies(debian12).filter(isLibrary),
  ];
  const [maintainer] = /^Maintainer: .*$/m.exec(readFileSync(inRepository('package/control'), 'utf8'));
  return debian13
    .replace(/^Version: (.*)$/m, (_line, version) => `Version: ${backportVersion(version)}`)
    .replace(/^Maintainer: .*$/m, (line) => `${maintainer}\nOriginal-${line}`)
    .replace(/^Depends: .*$/m, `Depends: ${depends.join(', ')}`);
}

function edit(file, change) {
  writeFileSync(file, change(readFileSync(file, 'utf8')));
}

function publish(build) {
  const deb = inRepository('dist', `pgbouncer_bpo12_${ownArchitecture}.deb`);
  mkdirSync(inRepository('dist/pgbouncer'), { recursive: true });
  const targets = {
    'pgbouncer.deb': deb,
    new: inRepository('dist/pgbouncer/new'),
    old: inRepository('dist/pgbouncer/old'),
  };
  for (const [name, target] of Object.entries(targets)) {
    const source = join(build, name);
    if (existsSync(target) && readFileSync(target).equals(readFileSync(source))) continue;
    // A test may be running the old file.
    copyFileSync(source, `${target}.new`);
    renameSync(`${target}.new`, target);
    giveToOwner(inRepository('dist'));
  }
  return deb;
}
