// pgcm needs Node.js 20 or later, but Debian 12 and Ubuntu 24.04 have only Node.js 18. So pgcm's Debian package
// includes its own Node.js. This file chooses it.
import { Problem } from '../lib/problem.mjs';
import { ownArchitecture } from './architectures.mjs';
import { condaNode } from './conda-node.mjs';
import { localNode } from './local-node.mjs';

/**
 * @typedef {object} NodeSource
 * @property {string} description completes the sentence "the package ..."
 * @property {string} [version] such as 24.16.0. Missing if the package depends on Debian's Node.js, which apt updates
 * @property {Date} [builtAt] of the newest part, if libraries such as OpenSSL can change without a new version of Node.js
 * @property {(target: string) => {parts: import('./copyright.mjs').Part[], depends: string[]}} addTo creates `bin/node`
 * in the folder `target`. Returns what it has copied, and the Debian packages that the hosts need for it
 */

/**
 * Prefers conda-forge's Node.js, because it is a known version, and runs on every supported Debian release.
 * @param request the request for condaNode(). With `isLocal`, conda-forge is not considered
 * @returns {NodeSource}
 * @throws Problem if no Node.js for this architecture is available
 */
export function chooseNode(request) {
  const { architecture, isLocal } = request;
  const fromConda = isLocal ? undefined : condaNode(request);
  if (fromConda !== undefined) return fromConda;
  if (architecture === ownArchitecture && process.platform === 'linux') return localNode(process.execPath);
  throw new Problem([
    `cannot build a package for Linux on ${architecture} with ${process.execPath}, because this Node.js is for ${process.platform} on ${ownArchitecture}.`,
    `Build the package on a Debian machine with ${architecture}. Or ${isLocal ? 'leave out --local-node, and ' : ''}install micromamba, which downloads Node.js for ${architecture}.`,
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
