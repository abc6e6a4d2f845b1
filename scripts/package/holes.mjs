// Keeps programs with published security holes out of the packages. The table of versions says which ones have any.
import { createRequire } from 'node:module';
import { compiled } from '../lib/checkout.mjs';
import { Problem } from '../lib/problem.mjs';
import { say } from '../lib/say.mjs';

/** It is loaded late, because a fresh checkout is compiled only after this file has been imported. */
export const versions = () => createRequire(import.meta.url)(compiled('src/domain/checks/versions'));

/**
 * @param {'pgbouncer' | 'etcd'} program
 * @param {string} version that of a Debian package
 * @param {string} [changelog] that package's, which names what it has patched
 * @returns {string | undefined} a sentence about the worst hole
 */
export function holeIn(program, version, changelog) {
  const [release = '0'] = /\d+\.\d+(\.\d+)?/.exec(version) ?? [];
  const [hole] = versions().knownHoles(program, release, changelog);
  const { name } = versions().versionTable[program];
  return hole && `${name} ${release} has a known hole: it ${hole.why}. ${hole.fixed} has the fix`;
}

/**
 * @template T
 * @typedef {object} Source
 * @property {string} name for messages
 * @property {() => { hole: string | undefined, take: () => T }} offer says what it has, without building it
 */

/**
 * Takes the first source that works and has no known hole, or else the first that works. It asks no later one.
 * @template T
 * @param {Source<T>[]} sources
 * @param {string} ifNone the first line of the error
 * @returns {T}
 * @throws Problem if no source works
 */
export function takeSafest(sources, ifNone) {
  const failures = [];
  const attempt = (name, action) => {
    try {
      return action();
    } catch (error) {
      // An error with a system call is one of the file system, such as a home folder that is read-only.
      if (!(error instanceof Problem) && error.syscall === undefined) throw error;
      failures.push(`${name} has failed:`, ...error.message.split('\n'));
      return undefined;
    }
  };
  function* offers() {
    const unsafe = [];
    for (const { name, offer } of sources) {
      const found = attempt(name, offer);
      if (found?.hole !== undefined) unsafe.push({ name, ...found });
      else if (found !== undefined) yield { name, ...found };
    }
    yield* unsafe;
  }
  for (const { name, take } of offers()) {
    const taken = attempt(name, take);
    if (taken === undefined) continue;
    for (const line of failures) say(line);
    return taken;
  }
  throw new Problem([ifNone, ...failures]);
}

/** One command builds several packages with the same program. */
const reported = new Set();

/**
 * @param {string | undefined} hole from holeIn()
 * @param {boolean} isForPublishing
 * @throws Problem if a package with a hole would be published
 */
export function reportHole(hole, isForPublishing) {
  if (hole === undefined) return;
  const cure = "Build again with access to Debian and to its makers' server: see docs/developers/builds.md";
  if (isForPublishing) throw new Problem([`${hole}. So it is not published`, cure]);
  if (!reported.has(hole)) say(`warning: ${hole}. ${cure}`);
  reported.add(hole);
}
