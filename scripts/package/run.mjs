import { spawnSync } from 'node:child_process';
import { Problem } from '../lib/problem.mjs';

/** How to install programs that a Debian machine might lack. */
const installation = {
  'apt-get': 'build on Debian or Ubuntu',
  gpg: 'apt install gnupg',
  rpmbuild: 'apt install rpm',
  readelf: 'apt install binutils',
};

export function isInstalled(program) {
  return spawnSync(program, ['--version'], { stdio: 'ignore', timeout: 30_000 }).status === 0;
}

/**
 * Runs a program, and waits until it exits. The variables in `environment` are added to the program's environment.
 * @param {string} [folder] the program's working directory
 * @returns the program's stdout
 */
export function run(program, args, environment = {}, folder = process.cwd()) {
  const result = spawnSync(program, args, {
    cwd: folder,
    timeout: 30 * 60_000,
    encoding: 'utf8',
    maxBuffer: 2 ** 26,
    env: { ...process.env, ...environment },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  if (result.error?.code === 'ENOENT') {
    throw new Problem(
      `building the package needs the program ${program}. To install it: ${installation[program] ?? 'apt install dpkg'}`,
    );
  }
  if (result.error !== undefined) throw new Problem(`cannot start ${program}: ${result.error.message}`);
  if (result.status !== 0) {
    const output = `${result.stdout}${result.stderr}`.trim();
    throw new Problem([`${program} exited with status ${result.status}:`, ...output.split('\n').slice(-5)]);
  }
  return result.stdout;
}
