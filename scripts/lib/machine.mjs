// Checks that this machine can run the commands of this project, and uses sudo to rerun commands that need root.
// Installs nothing.
import { spawnSync } from 'node:child_process';
import { accessSync, constants, readFileSync } from 'node:fs';
import { constants as os } from 'node:os';
import { delimiter, join } from 'node:path';
import { checks, tools } from '../../playground/preflight.mjs';
import { inRepository } from './checkout.mjs';
import { Problem } from './problem.mjs';

/** @throws Problem if this Node.js is older than the minimum version in package.json (`engines`) */
export function requireNode() {
  const { engines } = JSON.parse(readFileSync(inRepository('package.json'), 'utf8'));
  const oldest = engines.node.replace('>=', '');
  const [wantMajor, wantMinor = 0] = oldest.split('.').map(Number);
  const [major, minor] = process.versions.node.split('.').map(Number);
  if (major > wantMajor || (major === wantMajor && minor >= wantMinor)) return;
  throw new Problem(`Node.js ${oldest} or newer is needed, but this is Node.js ${process.versions.node}.`);
}

/** @throws Problem with one line for each thing that is missing on this machine */
export function requireMachine() {
  const problems = checks();
  if (problems.length === 0) return;
  const packages = [
    ...new Set(
      tools
        .filter(({ name }) => problems.some((line) => line.includes(`program ${name} `)))
        .map((tool) => tool.package),
    ),
  ];
  const offer =
    packages.length === 0
      ? []
      : [
          `To install all missing programs, run: apt-get install -y --no-install-recommends ${packages.join(' ')}`,
        ];
  throw new Problem([...problems, ...offer]);
}

/**
 * The environment variables that the command under sudo needs. All other variables are removed, as sudo does by
 * default.
 */
const kept =
  /^(PATH|TERM|CI|FORCE_COLOR|NO_COLOR|NODE_ENV|NODE_EXTRA_CA_CERTS|SSL_CERT_FILE|(https?|no)_proxy|(HTTPS?|NO)_PROXY|npm_execpath|npm_config_(cafile|registry|.*proxy)|PGCM_.*)$/;

/**
 * If this process is not root, reruns the current command under sudo.
 * @returns the exit status of that run, or undefined if this process is already root or sudo is not installed
 */
export function againAsRoot(args) {
  if (process.getuid() === 0 || !inPath('sudo')) return undefined;
  const environment = Object.entries(process.env)
    .filter(([name]) => kept.test(name))
    .map(([name, value]) => `${name}=${value}`);
  // Call Node by its full path: root's PATH may contain another version of Node, or no Node at all.
  const command = [process.execPath, inRepository('scripts', 'run.mjs'), ...args];
  const result = spawnSync('sudo', ['env', ...environment, ...command], { stdio: 'inherit' });
  if (result.error !== undefined) throw new Problem(`cannot start sudo: ${result.error.message}`);
  return result.status ?? 128 + (os.signals[result.signal] ?? 0);
}

function inPath(name) {
  return (process.env.PATH ?? '').split(delimiter).some((folder) => {
    try {
      accessSync(join(folder, name), constants.X_OK);
      return true;
    } catch {
      return false;
    }
  });
}
