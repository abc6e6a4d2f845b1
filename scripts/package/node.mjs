// No supported release of Debian or Ubuntu has Node.js 26. So pgcm's Debian package includes its own Node.js. This file
// chooses it.
import { Problem } from '../lib/problem.mjs';
import { say } from '../lib/say.mjs';
import { condaNode } from './conda-node.mjs';
import { localNode } from './local-node.mjs';
import { mirrorIn } from './makers.mjs';
import { officialNode } from './official-node.mjs';

/**
 * @typedef {object} NodeSource
 * @property {string} description completes the sentence "the package ..."
 * @property {string} version such as 26.1.0
 * @property {Date} [builtAt] of the newest part, if libraries such as OpenSSL can change without a new version of Node.js
 * @property {(target: string) => {parts: import('./copyright.mjs').Part[], depends: string[]}} addTo creates `bin/node`
 * in the folder `target`. Returns what it has copied, and the Debian packages that the hosts need for it
 */

/**
 * @typedef {object} NodeRequest
 * @property {string} architecture
 * @property {boolean} isLocal whether only the running Node.js is considered
 * @property {boolean} mustBeSupported whether a Node.js without security support is an error
 * @property {string} version the major version to download
 * @property {string} cache the folder for downloads
 * @property {string} home the folder into which the Debian package will install Node.js
 * @property {boolean} looksForUpdate whether to download the newest version, although there is a usable one
 * @property {string} [mirror] the URL of the official releases. Without it, they are not considered
 * @property {Date} [now]
 */

/** @returns {string | undefined} the `mirror` of a request */
export function nodeMirror(environment) {
  return mirrorIn(environment, 'PGCM_NODE_MIRROR');
}

/**
 * Warns if the chosen Node.js has no security support.
 * @param {NodeRequest} request
 * @returns {NodeSource}
 * @throws Problem if no suitable Node.js is available
 */
export function chooseNode(request) {
  const { mustBeSupported, now = new Date() } = request;
  const node = findNode(request);
  const warning = supportWarning(node.version, now);
  if (warning) say(warning);
  if (mustBeSupported && warning)
    throw new Problem('no package was built, because it would not contain a Node.js with security support');
  return node;
}

/** The first source that has a Node.js for the hosts. A repository prefers downloads, because they bring security fixes. */
function findNode(request) {
  const { architecture, isLocal, looksForUpdate } = request;
  const others = looksForUpdate ? [officialNode, localNode] : [localNode, officialNode];
  for (const source of isLocal ? [localNode] : [condaNode, ...others]) {
    try {
      const node = source(request);
      if (node !== undefined) return node;
    } catch (error) {
      if (!(error instanceof Problem)) throw error;
      for (const line of error.lines) say(line);
    }
  }
  throw new Problem([
    `cannot build a package for Linux on ${architecture}, because its hosts could not run ${process.execPath}, and no other Node.js was downloaded.`,
    `Build the package on a Debian machine with ${architecture} and Node.js from nodejs.org. Or ${isLocal ? 'leave out --local-node' : `install micromamba, which downloads Node.js for ${architecture}`}.`,
  ]);
}

/**
 * @param {string} version of Node.js
 * @param {Date} now
 * @returns a warning if that version gets no security fixes any more
 */
export function supportWarning(version, now) {
  const major = Number.parseInt(version, 10);
  // By the release schedule of Node.js: there is one major version a year, and each gets long-term support.
  const end = `${2003 + major}-04-30`;
  if (now.toISOString().slice(0, 10) <= end) return undefined;
  return `warning: Node.js ${major} has had no security support since ${end}. Build the newest pgcm with micromamba, or with a newer Node.js and --local-node`;
}
