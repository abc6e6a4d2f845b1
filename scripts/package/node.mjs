// pgcm needs Node.js 20 or later, but Debian 12 and Ubuntu 24.04 have only Node.js 18. So pgcm's Debian package
// includes its own Node.js. This file chooses it.
import { Problem } from '../lib/problem.mjs';
import { ownArchitecture } from './architectures.mjs';
import { condaNode } from './conda-node.mjs';
import { localNode } from './local-node.mjs';

/**
 * @typedef {object} NodeSource
 * @property {string} description completes the sentence "the package ..."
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
