// Installs Node.js or PostgreSQL from conda-forge, if a test needs a version that Debian does not have.
import { compiled } from '../lib/checkout.mjs';
import { Problem } from '../lib/problem.mjs';
import { say } from '../lib/say.mjs';

/**
 * Installs the given major version of Node.js or PostgreSQL into a cache folder. Reuses an earlier installation.
 * @returns the installation prefix, or undefined if a download is needed but micromamba is missing
 * @throws Problem if the installation fails
 */
export async function fromCondaForge(name, version) {
  const { installFromCondaForge } = await import(compiled('playground/conda-forge'));
  const { signal } = new AbortController();
  try {
    return await installFromCondaForge(name, version, { environment: process.env, log: say, signal });
  } catch (error) {
    throw new Problem(error.message, error.exitStatus);
  }
}
