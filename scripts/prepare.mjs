// The npm script `prepare`: builds the program for `npm pack`, and for an installation from a git URL.
import { existsSync, mkdirSync, realpathSync, unlinkSync } from 'node:fs';
import { join } from 'node:path';
import { repository } from './lib/checkout.mjs';
import { Problem } from './lib/problem.mjs';
import { say } from './lib/say.mjs';
import { prepare } from './lib/setup.mjs';

const { env } = process;
const isGlobal = env.npm_config_global === 'true' || env.npm_config_location === 'global';
const isNpmsClone = /\/_cacache\/tmp\/git-clone\w+$/.test(repository);

/** npm also runs this script after it has installed the checkout's own dependencies. That needs no build. */
const installsDependencies =
  ['ci', 'install'].includes(env.npm_command) &&
  env.npm_config_local_prefix === repository &&
  (isNpmsClone || !isGlobal);

/**
 * To install the dependencies of its clone, `npm install --global git+URL` runs a second npm, which inherits --global.
 * That npm replaces the folder for pgcm with a link to the clone. The first npm would unpack pgcm through this link, delete
 * the clone, and report success.
 */
function restoreGlobalFolder() {
  const folder = join(env.npm_config_global_prefix, 'lib', 'node_modules', 'pgcm');
  if (!existsSync(folder) || realpathSync(folder) !== repository) return;
  unlinkSync(folder);
  mkdirSync(folder);
}

try {
  if (!installsDependencies) {
    if (isNpmsClone && isGlobal) restoreGlobalFolder();
    prepare(false);
  }
} catch (error) {
  if (!(error instanceof Problem)) throw error;
  for (const line of error.lines) say(line);
  process.exitCode = error.status;
}
