// Builds a package of PgBouncer, keeps it in the user's cache, and puts it into dist/.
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
} from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { join } from 'node:path';
import { giveToOwner, inRepository, withLock } from '../../lib/checkout.mjs';
import { Problem } from '../../lib/problem.mjs';
import { say, timed } from '../../lib/say.mjs';
import { ownArchitecture } from '../architectures.mjs';
import { Archive } from './archive.mjs';

/**
 * @typedef {object} Variant
 * @property {string} title for messages
 * @property {string} release the code name of the Debian release that it comes from
 * @property {string} suffix the end of its version, and so of the cache key. Increase its number after a change that
 * gives a different package
 * @property {string} file the start of its name in dist/
 * @property {string[]} programs the files of the build that the contract tests find in dist/pgbouncer
 * @property {string[]} withoutIt what to say if it cannot be built
 * @property {(origin: Archive, version: string, ownVersion: string, work: string) => string} build returns a folder with
 * pgbouncer.deb and the programs
 */

/**
 * Turns 1.24.1-1+deb13u3 into 1.24.1-0+1+deb13u3~bpo12+2. That sorts before every revision of Debian 13's package, so a
 * host with Debian 13 takes its own PgBouncer, even if its package lists are older than the backport.
 */
function ownVersionOf(version, { suffix }) {
  return `${version.replace(/-(?!.*-)/, '-0+')}${suffix}`;
}

/**
 * @param {Variant} variant
 * @param {object} request
 * @param {boolean} request.looksForUpdate whether to ask Debian for a newer version, although there is an earlier build
 * @param {string} [request.architecture] that of the hosts
 * @returns the path of the package
 * @throws Problem if there is no earlier build, and none can be made
 */
export function providePgbouncer(variant, { looksForUpdate, architecture = ownArchitecture }) {
  const cache = join(process.env.XDG_CACHE_HOME || join(homedir(), '.cache'), 'pgcm/pgbouncer', architecture);
  return withLock(
    () => say('waiting until another command has finished preparing this checkout'),
    () => publish(variant, architecture, chooseBuild(variant, architecture, cache, looksForUpdate)),
  );
}

function chooseBuild(variant, architecture, cache, looksForUpdate) {
  const earlier = (existsSync(cache) ? readdirSync(cache) : [])
    .filter((name) => name.endsWith(variant.suffix))
    .sort((one, other) => statSync(join(cache, other)).mtimeMs - statSync(join(cache, one)).mtimeMs)[0];
  if (earlier !== undefined && !looksForUpdate) return join(cache, earlier);
  try {
    return buildLatest(variant, architecture, cache);
  } catch (error) {
    // An error with a system call is one of the file system, such as a home folder that is read-only.
    if (!(error instanceof Problem) && error.syscall === undefined) throw error;
    const lines = [`${variant.title} could not be built:`, ...error.message.split('\n')];
    if (earlier === undefined) throw new Problem(lines);
    for (const line of lines) say(line);
    say(`using the earlier build ${earlier}, which may lack security updates`);
    return join(cache, earlier);
  }
}

function buildLatest(variant, architecture, cache) {
  mkdirSync(cache, { recursive: true });
  // The path of the cache may contain spaces, which PgBouncer's build cannot handle.
  const work = mkdtempSync(join(tmpdir(), 'pgcm-pgbouncer-'));
  try {
    const origin = new Archive(join(work, variant.release), variant.release, architecture);
    timed(`looking for the latest PgBouncer of Debian ${variant.release}`, () => origin.update(['deb']));
    const version = origin.newestVersion('pgbouncer');
    const ownVersion = ownVersionOf(version, variant);
    const finished = join(cache, ownVersion);
    if (existsSync(finished)) return finished;
    const result = timed(`${variant.title}, from ${version}`, () =>
      variant.build(origin, version, ownVersion, work),
    );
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

function publish(variant, architecture, build) {
  const deb = inRepository('dist', `${variant.file}_${architecture}.deb`);
  const programs = architecture === ownArchitecture ? variant.programs : [];
  mkdirSync(inRepository('dist/pgbouncer'), { recursive: true });
  const targets = {
    'pgbouncer.deb': deb,
    ...Object.fromEntries(programs.map((name) => [name, inRepository('dist/pgbouncer', name)])),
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
