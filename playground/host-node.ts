import { dirname } from 'node:path';
import { installFromCondaForge, type CondaRequest } from './conda-forge.js';
import { PlaygroundError } from './errors.js';
import { releaseOfThisRoot, type Release } from './release.js';

/**
 * The major version of Node.js on the playground's hosts and in pgcm's Debian package. With Node.js 20, clients wait
 * about a third longer in a switchover.
 */
export const nodeVersion = '24';

/**
 * The folder of the Node.js that the hosts use. It comes from conda-forge. Without micromamba, the hosts use the Node.js
 * of this process.
 */
export async function nodeForHosts(release: Release, request: CondaRequest): Promise<string> {
  const installed = await installFromCondaForge('nodejs', nodeVersion, request);
  if (installed !== undefined) return installed;
  const { variables } = process.config as { variables: { node_shared?: boolean } };
  if (release.name !== releaseOfThisRoot() && variables.node_shared === true) {
    throw new PlaygroundError(
      `Hosts on Debian ${release.name} cannot run ${process.execPath}, because this program needs libraries of this machine.` +
        ' Install micromamba, use Node.js from nodejs.org, or choose the Debian release of this machine.',
    );
  }
  return dirname(dirname(process.execPath));
}
