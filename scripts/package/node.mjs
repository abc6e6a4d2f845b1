// pgcm needs Node.js 20 or later, but Debian 12 and Ubuntu 24.04 have only Node.js 18. So pgcm's Debian package
// includes its own Node.js. This file chooses it.
import { Problem } from '../lib/problem.mjs';
import { say } from '../lib/say.mjs';
import { ownArchitecture } from './architectures.mjs';
import { condaNode } from './conda-node.mjs';
import { localNode } from './local-node.mjs';
import { officialNode } from './official-node.mjs';

/**
 * @typedef {object} NodeSource
 * @property {string} description completes the sentence "the package ..."
 * @property {string} [version] such as 24.16.0. Missing if the package depends on Debian's Node.js, which apt updates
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
 * @property {boolean} looksForUpdate whether to replace an earlier download from conda-forge with the newest version
 * @property {string} [mirror] the URL of the official releases. Without it, they are not considered
 * @property {Date} [now]
 */

/** @returns {string | undefined} the `mirror` of a request */
export function nodeMirror(environment) {
  const mirror = environment.PGCM_NODE_MIRROR || 'https://nodejs.org/dist';
  return mirror === 'off' ? undefined : mirror.replace(/\/+$/, '');
}

/**
 * Warns if the chosen Node.js has no security support.
 * @param {NodeRequest} request
 * @returns {NodeSource}
 * @throws Problem if no suitable Node.js is available
 */
export function chooseNode(request) {
  const { mustBeSupported, now = new Date() } = request;
  const node = findNode(request, now);
  const warning = node.version && supportWarning(node.version, now);
  if (warning) say(warning);
  if (mustBeSupported && (warning || node.version === undefined))
    throw new Problem('no package was built, because it would not contain a Node.js with security support');
  return node;
}

/**
 * Prefers conda-forge's Node.js, because the tests use it. Next is the running Node.js if it has security support, then
 * the official release, and last the running Node.js without support.
 */
function findNode(request, now) {
  const { architecture, isLocal } = request;
  const localFits = architecture === ownArchitecture && process.platform === 'linux';
  const localSuffices = localFits && supportWarning(process.versions.node, now) === undefined;
  const downloads = localSuffices ? [condaNode] : [condaNode, officialNode];
  for (const download of isLocal ? [] : downloads) {
    try {
      const node = download(request);
      if (node !== undefined) return node;
    } catch (error) {
      if (!(error instanceof Problem)) throw error;
      for (const line of error.lines) say(line);
    }
  }
  if (localFits) return localNode(process.execPath);
  throw new Problem([
    `cannot build a package for Linux on ${architecture} with ${process.execPath}, because this Node.js is for ${process.platform} on ${ownArchitecture}.`,
    `Build the package on a Debian machine with ${architecture}. Or ${isLocal ? 'leave out --local-node' : `install micromamba, which downloads Node.js for ${architecture}`}.`,
  ]);
}

/**
 * @param {string} version of Node.js
 * @param {Date} now
 * @returns a warning if that version gets no security fixes any more
 */
export function supportWarning(version, now) {
  const major = Number.parseInt(version, 10);
  const end = endOfSupport(major);
  if (now.toISOString().slice(0, 10) <= end) return undefined;
  return `warning: Node.js ${major} has had no security support since ${end}. Build the newest pgcm with micromamba, or with a newer Node.js and --local-node`;
}

/** By the release schedule of Node.js. Since version 26, there is one a year, and each gets long-term support. */
function endOfSupport(major) {
  if (major >= 26) return `${2003 + major}-04-30`;
  return major % 2 === 0 ? `${2016 + major / 2}-04-30` : `${2014 + (major - 1) / 2}-06-01`;
}
